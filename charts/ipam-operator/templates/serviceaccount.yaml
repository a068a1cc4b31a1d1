{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "ipam-operator.serviceAccount" . }}
  namespace: {{ include "ipam-operator.namespace" . }}
  labels:
    {{- include "ipam-operator.labelsWith" (list . .Values.serviceAccount.labels) | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: {{ .Values.serviceAccount.automountServiceAccountToken }}
{{- end }}
