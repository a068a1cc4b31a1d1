{{- define "ipam-operator.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- define "ipam-operator.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 63 | trimSuffix "-" }}
{{- else if contains (include "ipam-operator.name" .) .Release.Name -}}
{{- .Release.Name | trunc 63 | trimSuffix "-" }}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "ipam-operator.name" .) | trunc 63 | trimSuffix "-" }}
{{- end }}
{{- end }}

{{- define "ipam-operator.namespace" -}}
{{- default .Release.Namespace .Values.namespaceOverride }}
{{- end }}

{{/* ipamctl finds the operator by this label, so it must not follow .Chart.Name, which an alias changes. */}}
{{- define "ipam-operator.chart" -}}
{{- printf "ipam-operator-%s" .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "ipam-operator.selectorLabels" -}}
app.kubernetes.io/name: {{ include "ipam-operator.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "ipam-operator.labels" -}}
{{- include "ipam-operator.labelsWith" (list .) }}
{{- end }}

{{/* The labels of all objects, with further ones. The last value wins. Arguments: (list root map...). */}}
{{- define "ipam-operator.labelsWith" -}}
{{- $root := first . -}}
{{- $labels := include "ipam-operator.selectorLabels" $root | fromYaml -}}
{{- $chart := include "ipam-operator.chart" $root -}}
{{- $own := dict "app.kubernetes.io/version" $root.Chart.AppVersion "app.kubernetes.io/managed-by" $root.Release.Service "helm.sh/chart" $chart -}}
{{- range concat (list $own $root.Values.commonLabels) (rest .) -}}
{{- range $key, $value := . }}{{ $_ := set $labels $key $value }}{{ end -}}
{{- end -}}
{{- toYaml $labels }}
{{- end }}

{{- define "ipam-operator.serviceAccount" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "ipam-operator.fullname" .) .Values.serviceAccount.name }}
{{- else -}}
{{- default "default" .Values.serviceAccount.name }}
{{- end }}
{{- end }}

{{- define "ipam-operator.image" -}}
{{- $name := .Values.image.repository }}
{{- with default .Values.image.registry (.Values.global).imageRegistry }}
{{- /* A registry is often copied as a URL. */}}
{{- $name = printf "%s/%s" (regexReplaceAll "^[a-z]+://|/+$" (trim .) "") $name }}
{{- end }}
{{- if .Values.image.digest -}}
{{ $name }}@{{ .Values.image.digest }}
{{- else -}}
{{ $name }}:{{ default .Chart.AppVersion .Values.image.tag }}
{{- end }}
{{- end }}

{{/* The URL of the runbooks, if one is known. release/build sets the annotation. */}}
{{- define "ipam-operator.runbookUrl" -}}
{{- default (index .Chart.Annotations "ipam-operator/runbooks") .Values.prometheusRule.runbookUrl }}
{{- end }}

{{/* Where the pods of the chart may run, and with which image pull secrets. */}}
{{- define "ipam-operator.placement" -}}
{{- $secrets := .Values.imagePullSecrets -}}
{{- range (.Values.global).imagePullSecrets -}}
{{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) -}}
{{- end -}}
{{- with $secrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- with .Values.runtimeClassName }}
runtimeClassName: {{ . }}
{{- end }}
{{- with .Values.schedulerName }}
schedulerName: {{ . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- $affinity := deepCopy (default dict .Values.affinity) }}
{{- /* The scheduler ignores all default constraints of the Deployment on nodes without a zone. */}}
{{- if not (or .Values.topologySpreadConstraints (hasKey $affinity "podAntiAffinity")) }}
{{- $replicas := dict "matchLabels" (include "ipam-operator.selectorLabels" . | fromYaml) }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $replicas }}
{{- $preferred := list (dict "weight" 100 "podAffinityTerm" $term) }}
{{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" $preferred) }}
{{- end }}
{{- with $affinity }}
affinity:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* A probe, which may have only one handler. Arguments: (list defaults values). */}}
{{- define "ipam-operator.probe" -}}
{{- $defaults := index . 0 -}}
{{- $values := default dict (index . 1) -}}
{{- if or $values.exec $values.grpc $values.tcpSocket -}}
{{- $defaults = omit $defaults "httpGet" -}}
{{- end -}}
{{- toYaml (mergeOverwrite $defaults $values) -}}
{{- end }}

{{- define "ipam-operator.port" -}}
{{- $config := include "ipam-operator.settings" . | fromYaml -}}
{{- regexFind "[0-9]+$" $config.server.listen }}
{{- end }}

{{- define "ipam-operator.adminPort" -}}
{{- $config := include "ipam-operator.settings" . | fromYaml -}}
{{- dig "server" "adminListen" "127.0.0.1:9095" $config | regexFind "[0-9]+$" }}
{{- end }}

{{/*
The values of the keys that take effect only after a restart; files/config.json lists these keys with
their defaults. A change of any other key must not restart the pods, because a restart resets all
grace periods.
*/}}
{{- define "ipam-operator.restartConfig" -}}
{{- $config := include "ipam-operator.settings" . | fromYaml -}}
{{- $values := dict -}}
{{- range $path, $default := (.Files.Get "files/config.json" | fromJson).restart -}}
{{- $names := splitList "." $path -}}
{{- $section := $config -}}
{{- range initial $names }}{{ $section = dig . dict $section }}{{ end -}}
{{- $_ := set $values $path (dig (last $names) $default $section) -}}
{{- end -}}
{{- toJson $values }}
{{- end }}

{{- define "ipam-operator.leaseName" -}}
{{- dig "leaderElection" "leaseName" "ipam-operator" (include "ipam-operator.given" . | fromJson) }}
{{- end }}

{{- define "ipam-operator.leaseNamespace" -}}
{{- default (include "ipam-operator.namespace" .) (dig "leaderElection" "leaseNamespace" "" (include "ipam-operator.given" . | fromJson)) }}
{{- end }}

{{/* The mode of the operator, which also decides its permissions. */}}
{{- define "ipam-operator.mode" -}}
{{- if include "ipam-operator.inheritsEnforce" . -}}
enforce
{{- else -}}
{{- default "audit" (include "ipam-operator.given" . | fromJson).mode -}}
{{- end -}}
{{- end }}

{{/* The configuration file. */}}
{{- define "ipam-operator.config" -}}
{{- set (include "ipam-operator.settings" . | fromYaml) "mode" (include "ipam-operator.mode" .) | toYaml -}}
{{- end }}

{{/*
`config`, with keys that follow from other values. The mode is left out, because finding it may take
requests to the cluster.
*/}}
{{- define "ipam-operator.settings" -}}
{{- $config := omit (include "ipam-operator.given" . | fromJson) "apiVersion" "kind" "mode" -}}
{{- /* An empty `config:` removes the defaults of the chart, and the operator's own do not suit a pod. */ -}}
{{- if not (dig "server" "listen" "" $config) -}}
{{- $config = merge $config (dict "log" (dict "format" "json") "server" (dict "listen" "[::]:9094")) -}}
{{- end -}}
{{- /* Without the permission, the operator would wait for the virtual machines for ever. */ -}}
{{- $rbac := .Values.rbac -}}
{{- if and $rbac.create (not $rbac.kubevirt) (not (contains `"kubevirt.io"` (toJson $rbac.extraRules))) -}}
{{- $config = merge $config (dict "gc" (dict "kubevirt" "off")) -}}
{{- end -}}
{{- $server := dict -}}
{{- if .Values.metrics.tls.secretName -}}
{{- $_ := set $server "tls" (dict "certFile" "/etc/ipam-operator-tls/tls.crt" "keyFile" "/etc/ipam-operator-tls/tls.key") -}}
{{- end -}}
{{- if .Values.adminPage.expose -}}
{{- if not (or (and .Values.networkPolicy.enabled (not .Values.hostNetwork)) .Values.adminPage.acknowledgeOpen) -}}
{{- fail "adminPage.expose makes pod names visible to the whole cluster. Restrict access with networkPolicy.enabled and networkPolicy.adminFrom, or accept the risk with adminPage.acknowledgeOpen. Note that network policies do not protect pods with hostNetwork" -}}
{{- end -}}
{{- $_ := set $server "adminListen" (printf "[::]:%d" (int .Values.adminPage.port)) -}}
{{- $_ := set $server "allowRemoteAdmin" true -}}
{{- end -}}
{{- mergeOverwrite (dict "apiVersion" "ipam-operator/v1" "kind" "OperatorConfig") $config (dict "server" $server) | toYaml -}}
{{- end }}

{{/* "yes" if an object for the Prometheus operator is created. Arguments: (list root values kind). */}}
{{- define "ipam-operator.monitors" -}}
{{- $root := index . 0 -}}
{{- $of := index . 1 -}}
{{- $served := $root.Capabilities.APIVersions.Has (printf "monitoring.coreos.com/v1/%s" (index . 2)) -}}
{{- if $of.enabled -}}
{{- if and (eq $of.renderMode "failIfMissing") (not $served) -}}
{{- fail (printf "the cluster does not serve monitoring.coreos.com/v1 %s. Install the Prometheus operator, or set renderMode to skipIfMissing" (index . 2)) -}}
{{- end -}}
{{- /* Without a cluster, as in a plain `helm template`, Helm knows no kind at all. */ -}}
{{- $knowsKinds := $root.Capabilities.APIVersions.Has "apps/v1/Deployment" -}}
{{- if or $served (not $knowsKinds) (eq $of.renderMode "alwaysRender") -}}yes{{- end -}}
{{- end -}}
{{- end }}

{{/* The names of all alerts, separated by spaces. */}}
{{- define "ipam-operator.alerts" -}}
{{- range (.Files.Get "files/rules.yaml" | fromYaml).groups -}}
{{- range .rules }}{{ with .alert }}{{ . }} {{ end }}{{ end -}}
{{- end -}}
{{- end }}

{{/* Fails if values would silently disable alerts or have no effect. */}}
{{- define "ipam-operator.checkRules" -}}
{{- $root := . -}}
{{- $of := $root.Values.prometheusRule -}}
{{- range $alert, $_ := $of.durations -}}
{{- if not (include "ipam-operator.alerts" $root | splitList " " | has $alert) -}}
{{- fail (printf "prometheusRule refers to the unknown alert %s. For the alert names, see files/rules.yaml in the chart" $alert) -}}
{{- end -}}
{{- end -}}
{{- $labels := include "ipam-operator.labels" $root | fromYaml -}}
{{- range $name, $own := dict "serviceMonitor" $root.Values.metrics.service.labels "podMonitor" $root.Values.podLabels -}}
{{- $monitor := get $root.Values $name -}}
{{- $job := get (merge dict $own $labels) (default "" $monitor.jobLabel) -}}
{{- if and $monitor.enabled $monitor.jobLabel (ne $job "ipam-operator") (eq $of.selector "job=\"ipam-operator\"") -}}
{{- fail (printf "%s.jobLabel changes the job label, so the alerts would not match any metrics. To match the new label, set prometheusRule.selector" $name) -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* A text whose commands name the objects of this release. Arguments: (list root text). */}}
{{- define "ipam-operator.withNames" -}}
{{- $root := index . 0 -}}
{{- $default := "app.kubernetes.io/name=ipam-operator" -}}
{{- $label := printf "app.kubernetes.io/name=%s" (include "ipam-operator.name" $root) -}}
{{- $status := ternary "`ipamctl status`" (printf "`ipamctl status --selector %s`" $label) (eq $label $default) -}}
{{- index . 1
  | replace $default $label
  | replace "`ipamctl status`" $status
  | replace "-n ipam-operator " (printf "-n %s " (include "ipam-operator.namespace" $root)) }}
{{- end }}

{{/* The scrape settings of a ServiceMonitor or PodMonitor. Arguments: (list root values). */}}
{{- define "ipam-operator.endpoint" -}}
{{- $root := index . 0 -}}
{{- $of := index . 1 -}}
port: metrics
path: /metrics
interval: {{ $of.interval }}
scrapeTimeout: {{ $of.scrapeTimeout }}
honorLabels: {{ $of.honorLabels }}
scheme: {{ include "ipam-operator.scheme" $root }}
{{- if or $root.Values.metrics.tls.secretName $of.tlsConfig }}
tlsConfig:
  {{- toYaml (default (dict "insecureSkipVerify" true) $of.tlsConfig) | nindent 2 }}
{{- end }}
{{- $job := ternary list (list (dict "targetLabel" "job" "replacement" (include "ipam-operator.job" $root))) (not (empty $of.jobLabel)) }}
{{- with concat $job $of.relabelings }}
relabelings:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $of.metricRelabelings }}
metricRelabelings:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "ipam-operator.scheme" -}}
{{- $config := include "ipam-operator.settings" . | fromYaml -}}
{{- ternary "https" "http" (ne (dig "server" "tls" "certFile" "" $config) "") -}}
{{- end }}

{{/* A ServiceMonitor or PodMonitor. Arguments: (list root values kind endpoints-field). */}}
{{- define "ipam-operator.monitor" -}}
{{- $root := index . 0 -}}
{{- $of := index . 1 -}}
{{- $kind := index . 2 -}}
{{- if include "ipam-operator.monitors" (list $root $of $kind) -}}
apiVersion: monitoring.coreos.com/v1
kind: {{ $kind }}
metadata:
  name: {{ include "ipam-operator.fullname" $root }}
  namespace: {{ default (include "ipam-operator.namespace" $root) $of.namespace }}
  labels:
    {{- include "ipam-operator.labelsWith" (list $root $of.additionalLabels) | nindent 4 }}
  {{- with $of.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- range $field := list "jobLabel" "targetLabels" "podTargetLabels" }}
  {{- with get $of $field }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- with $of.sampleLimit }}
  sampleLimit: {{ . }}
  {{- end }}
  namespaceSelector:
    matchNames: [{{ include "ipam-operator.namespace" $root }}]
  selector:
    matchLabels:
      {{- include "ipam-operator.selectorLabels" $root | nindent 6 }}
  {{ index . 3 }}:
    {{- $endpoint := mergeOverwrite (include "ipam-operator.endpoint" (list $root $of) | fromYaml) (default dict $of.endpoint) }}
    {{- /* The Prometheus operator drops a monitor whose timeout exceeds its interval. */}}
    {{- $rules := $root.Files.Get "files/config.json" | fromJson }}
    {{- $interval := include "ipam-operator.seconds" (list $rules (toString $endpoint.interval)) | float64 }}
    {{- $timeout := include "ipam-operator.seconds" (list $rules (toString $endpoint.scrapeTimeout)) | float64 }}
    {{- if and $interval (gt $timeout $interval) }}
    {{- $_ := set $endpoint "scrapeTimeout" $endpoint.interval }}
    {{- end }}
    - {{- toYaml $endpoint | nindent 6 }}
{{- end -}}
{{- end }}
