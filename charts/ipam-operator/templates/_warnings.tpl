{{/* Warnings about values that are accepted, but probably do not do what was intended; one a line. */}}
{{- define "ipam-operator.warnings" -}}
{{- $config := include "ipam-operator.settings" . | fromYaml -}}
{{- if include "ipam-operator.imageIsOfOtherVersion" . }}
WARNING: the chart has version {{ .Chart.AppVersion }}, but the image {{ include "ipam-operator.image" . }} probably contains a different version of the operator. Build the image for this chart version. Then set image.tag and remove image.digest in your values file, and upgrade as described in docs/upgrading.md.
{{- end }}
{{- if regexMatch "^(127\\.|\\[::1\\])" $config.server.listen }}
WARNING: config.server.listen is a loopback address, but the kubelet and Prometheus connect to the pod's IP address. The probes will fail unless a sidecar forwards the requests.
{{- end }}
{{- if and (gt (int .Values.replicaCount) 1) (not (dig "leaderElection" "enabled" true $config)) }}
WARNING: with config.leaderElection.enabled=false, all replicas act at the same time, and each replica has its own circuit breaker and rate limit. Set replicaCount to 1.
{{- end }}
{{- range $key := list "namespaces" "nodes" "pools" }}
{{- range dig "optOut" $key list $config }}
{{- if not (regexMatch "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$" (toString . | trim)) }}
WARNING: config.optOut.{{ $key }} contains {{ quote . }}, which is not a valid object name. The operator will not release anything until you correct this entry.
{{- end }}
{{- end }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
{{- $alerts := include "ipam-operator.alerts" . | splitList " " }}
{{- range concat .Values.prometheusRule.disabled (keys .Values.prometheusRule.severities | sortAlpha) }}
{{- if not (has . $alerts) }}
WARNING: prometheusRule refers to the unknown alert {{ . }}. For the alert names, see files/rules.yaml in the chart.
{{- end }}
{{- end }}
{{- end }}
{{- if and (contains "{{" (toYaml .Values.extraObjects)) (not (include "ipam-operator.literalObjects" .)) }}
{{- if include "ipam-operator.upgrades251a9ad" . }}
WARNING: this chart expands Helm templates in extraObjects, but the previous chart did not. To keep the objects exactly as written, set config.compatibility to 251a9ad.
{{- end }}
{{- end }}
{{- end }}
