{{- if include "ipam-operator.monitors" (list . .Values.prometheusRule "PrometheusRule") }}
{{- $of := .Values.prometheusRule }}
{{- $thresholds := dict "IPAMPoolNearlyFull" "> 0.9" "IPAMCoolingFillsPool" "> 0.2" "IPAMLeaksHigh" "> 0.25" }}
{{- /* These queries span namespaces, but Alertmanager is often routed by that label. */}}
{{- $withoutNamespace := list "IPAMOperatorAbsent" "IPAMOperatorNoClusterSeries" "IPAMOperatorTwoLeaders" }}
{{- $rules := .Files.Get "files/rules.yaml" | fromYaml }}
{{- include "ipam-operator.checkRules" . }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "ipam-operator.fullname" . }}
  namespace: {{ default (include "ipam-operator.namespace" .) $of.namespace }}
  labels:
    {{- include "ipam-operator.labelsWith" (list . $of.additionalLabels) | nindent 4 }}
spec:
  groups:
    {{- range $group := $rules.groups }}
    - name: {{ $group.name }}
      rules:
        {{- range $rule := $group.rules }}
        {{- if not (has (default "" $rule.alert) $of.disabled) }}
        {{- $_ := set $rule "expr" (replace "job=\"ipam-operator\"" $of.selector $rule.expr) }}
        {{- if $rule.alert }}
        {{- with get (default dict $of.thresholds) $rule.alert }}
        {{- $_ := set $rule "expr" (replace (get $thresholds $rule.alert) (printf "> %v" .) $rule.expr) }}
        {{- end }}
        {{- $_ := set $rule.annotations "description" (include "ipam-operator.withNames" (list $ $rule.annotations.description)) }}
        {{- $_ := set $rule "for" (get (default dict $of.durations) $rule.alert | default $rule.for) }}
        {{- with include "ipam-operator.runbookUrl" $ }}
        {{- $_ := set $rule.annotations "runbook_url" (printf "%s#%s" . (lower $rule.alert)) }}
        {{- end }}
        {{- with $of.grafanaUrl }}
        {{- $to := "ipam-overview?" }}
        {{- if contains "$labels.ippool" $rule.annotations.summary }}
        {{- $to = "ipam-pool?var-ippool={{ $labels.ippool }}" }}
        {{- else if hasPrefix "IPAMOperator" $rule.alert }}
        {{- $to = "ipam-operator?" }}
        {{- end }}
        {{- $_ := set $rule.annotations "dashboard_url" (printf "%s/d/%s{{ with $labels.cluster }}&var-cluster={{ . }}{{ end }}" (trimSuffix "/" .) $to) }}
        {{- end }}
        {{- $_ := set $rule.labels "severity" (get $of.severities $rule.alert | default $rule.labels.severity) }}
        {{- if has $rule.alert $withoutNamespace }}
        {{- $_ := set $rule.labels "namespace" (include "ipam-operator.namespace" $) }}
        {{- end }}
        {{- $_ := set $rule "labels" (mergeOverwrite $rule.labels (default dict $of.alertLabels)) }}
        {{- end }}
        - {{- toYaml $rule | nindent 10 }}
        {{- end }}
        {{- end }}
    {{- end }}
{{- end }}
