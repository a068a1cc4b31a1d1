{{- if .Values.metrics.service.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ipam-operator.fullname" . }}
  namespace: {{ include "ipam-operator.namespace" . }}
  labels:
    {{- include "ipam-operator.labelsWith" (list . .Values.metrics.service.labels) | nindent 4 }}
  {{- with .Values.metrics.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  # Headless and with pods that are not ready, so that Prometheus scrapes every replica.
  clusterIP: None
  publishNotReadyAddresses: true
  {{- with .Values.metrics.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  {{- with .Values.metrics.service.ipFamilies }}
  ipFamilies: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "ipam-operator.selectorLabels" . | nindent 4 }}
  ports:
    - name: metrics
      port: {{ .Values.metrics.service.port }}
      targetPort: metrics
    {{- if .Values.adminPage.expose }}
    - name: admin
      port: {{ .Values.adminPage.port }}
      targetPort: admin
    {{- end }}
{{- end }}
