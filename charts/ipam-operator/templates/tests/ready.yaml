{{- if and .Values.tests.enabled .Values.metrics.service.enabled }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "ipam-operator.fullname" . | trunc 57 | trimSuffix "-" }}-ready
  namespace: {{ include "ipam-operator.namespace" . }}
  labels:
    app.kubernetes.io/component: helm-test
    app.kubernetes.io/instance: {{ .Release.Name }}
    helm.sh/chart: {{ include "ipam-operator.chart" . }}
    app.kubernetes.io/managed-by: {{ .Release.Service }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- include "ipam-operator.placement" . | trim | nindent 2 }}
  securityContext:
    {{- toYaml .Values.podSecurityContext | nindent 4 }}
  containers:
    - name: ready
      image: {{ include "ipam-operator.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args:
        - healthcheck
        {{- /* The Service is headless, so nothing translates its port to that of the container. */}}
        - --url={{ include "ipam-operator.scheme" . }}://{{ include "ipam-operator.fullname" . }}.{{ include "ipam-operator.namespace" . }}.svc:{{ include "ipam-operator.port" . }}/readyz
        {{- if eq (include "ipam-operator.scheme" .) "https" }}
        - --insecure
        {{- end }}
      securityContext:
        {{- toYaml .Values.securityContext | nindent 8 }}
      resources:
        {{- toYaml .Values.resources | nindent 8 }}
{{- end }}
