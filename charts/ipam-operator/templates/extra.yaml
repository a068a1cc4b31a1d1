{{- if include "ipam-operator.literalObjects" . }}
{{- range .Values.extraObjects }}
---
{{ toYaml . }}
{{- end }}
{{- else if .Values.extraObjects }}
{{- /* The templates see the mode that is in effect, also if the values do not set one. */}}
{{- $values := mergeOverwrite (deepCopy .Values) (dict "config" (dict "mode" (include "ipam-operator.mode" .))) }}
{{- range .Values.extraObjects }}
---
{{ tpl (toYaml .) (set (omit $ "Values") "Values" $values) }}
{{- end }}
{{- end }}
