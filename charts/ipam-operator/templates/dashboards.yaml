{{- if .Values.grafanaDashboard.enabled }}
{{- range $path, $file := .Files.Glob "files/dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ipam-operator.fullname" $ | trunc 40 | trimSuffix "-" }}-dashboard-{{ base $path | trimSuffix ".json" | trimPrefix "ipam-" }}
  namespace: {{ default (include "ipam-operator.namespace" $) $.Values.grafanaDashboard.namespace }}
  labels:
    {{- $of := $.Values.grafanaDashboard }}
    {{- include "ipam-operator.labelsWith" (list $ (dict $of.sidecarLabel (toString $of.sidecarLabelValue)) $of.extraLabels) | nindent 4 }}
  {{- with $.Values.grafanaDashboard.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{ base $path }}: |
    {{- $dashboard := $.Files.Get $path }}
    {{- with include "ipam-operator.runbookUrl" $ }}
    {{- $link := dict "type" "link" "title" "Runbooks" "url" . "icon" "doc" "targetBlank" true }}
    {{- $parsed := mustFromJson $dashboard }}
    {{- $dashboard = set $parsed "links" (append $parsed.links $link) | toPrettyJson }}
    {{- end }}
    {{- $dashboard | nindent 4 }}
{{- end }}
{{- end }}
