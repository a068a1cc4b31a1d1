{{/* Warnings about values that are accepted, but probably do not do what was intended; one a line. */}}
{{- define "ipam-operator.warnings" -}}
{{- $config := include "ipam-operator.settings" . | fromYaml -}}
{{- if include "ipam-operator.imageIsOfOtherVersion" . }}
WARNING: the chart has version {{ .Chart.AppVersion }}, but the image {{ include "ipam-operator.image" . }} probably has another version of the program. Build the image of this chart, and upgrade with --reuse-values --set image.tag=TAG,image.digest= as in docs/upgrading.md.
{{- end }}
{{- if regexMatch "^(127\\.|\\[::1\\])" $config.server.listen }}
WARNING: config.server.listen is a loopback address, but the kubelet and Prometheus connect to the address of the pod. Unless a sidecar forwards their requests, the probes fail.
{{- end }}
{{- if and (gt (int .Values.replicaCount) 1) (not (dig "leaderElection" "enabled" true $config)) }}
WARNING: with config.leaderElection.enabled=false, all replicas act at once, and each has its own circuit breaker and rate limit. Set replicaCount=1.
{{- end }}
{{- range $key := list "namespaces" "nodes" "pools" }}
{{- range dig "optOut" $key list $config }}
{{- if not (regexMatch "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$" (toString . | trim)) }}
WARNING: config.optOut.{{ $key }} contains {{ quote . }}, which cannot be the name of an object. The operator releases nothing until this entry is corrected.
{{- end }}
{{- end }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
{{- $alerts := include "ipam-operator.alerts" . | splitList " " }}
{{- range concat .Values.prometheusRule.disabled (keys .Values.prometheusRule.severities | sortAlpha) }}
{{- if not (has . $alerts) }}
WARNING: prometheusRule: there is no alert {{ . }}; files/rules.yaml of the chart lists them.
{{- end }}
{{- end }}
{{- end }}
{{- if and (contains "{{" (toYaml .Values.extraObjects)) (not (include "ipam-operator.literalObjects" .)) }}
{{- if include "ipam-operator.upgrades251a9ad" . }}
WARNING: the previous chart created extraObjects as they are written, and this one has expanded the templates in them. To keep the text, set config.compatibility=251a9ad.
{{- end }}
{{- end }}
{{- end }}
