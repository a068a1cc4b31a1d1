{{- $probe := dict "scheme" (include "ipam-operator.scheme" . | upper) "port" "metrics" }}
{{- $startup := dict "httpGet" (merge (dict "path" "/healthz") $probe) "periodSeconds" 2 "failureThreshold" 30 }}
{{- $liveness := dict "httpGet" (merge (dict "path" "/healthz") $probe) "periodSeconds" 10 "failureThreshold" 3 }}
{{- $readiness := dict "httpGet" (merge (dict "path" "/readyz") $probe) "periodSeconds" 5 "failureThreshold" 2 }}
{{- $stopped := include "ipam-operator.stopped" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "ipam-operator.fullname" . }}
  namespace: {{ include "ipam-operator.namespace" . }}
  labels:
    {{- include "ipam-operator.labelsWith" (list . .Values.deploymentLabels) | nindent 4 }}
  {{- with merge (ternary (dict "ipam-operator/stopped" "true") dict (eq $stopped "yes")) (default dict .Values.deploymentAnnotations) }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  replicas: {{ if $stopped }}0{{ else }}{{ .Values.replicaCount }}{{ end }}
  revisionHistoryLimit: {{ .Values.revisionHistoryLimit }}
  strategy:
    {{- $strategy := .Values.strategy }}
    {{- /* Helm 3 does not wait for a pod that may be unavailable, and an additional pod needs a free address. The price of Recreate: an update waits for an old pod that is stuck in Terminating. */}}
    {{- if and (eq (int .Values.replicaCount) 1) (eq (toJson $strategy.rollingUpdate) `{"maxSurge":0,"maxUnavailable":1}`) }}
    {{- $strategy = dict "type" "Recreate" }}
    {{- end }}
    {{- if eq $strategy.type "Recreate" }}
    {{- $strategy = omit $strategy "rollingUpdate" }}
    {{- end }}
    {{- toYaml $strategy | nindent 4 }}
  selector:
    matchLabels:
      {{- include "ipam-operator.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ipam-operator.labelsWith" (list . .Values.podLabels) | nindent 8 }}
      annotations:
        checksum/config: {{ include "ipam-operator.restartConfig" . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "ipam-operator.serviceAccount" . }}
      automountServiceAccountToken: {{ .Values.serviceAccount.automountServiceAccountToken }}
      {{- include "ipam-operator.placement" . | trim | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      enableServiceLinks: {{ .Values.enableServiceLinks }}
      {{- if not (kindIs "invalid" .Values.hostUsers) }}
      hostUsers: {{ .Values.hostUsers }}
      {{- end }}
      {{- if .Values.hostNetwork }}
      hostNetwork: true
      dnsPolicy: {{ default "ClusterFirstWithHostNet" .Values.dnsPolicy }}
      {{- else if .Values.dnsPolicy }}
      dnsPolicy: {{ .Values.dnsPolicy }}
      {{- end }}
      {{- with .Values.dnsConfig }}
      dnsConfig:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.hostAliases }}
      hostAliases:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      topologySpreadConstraints:
        {{- if .Values.topologySpreadConstraints }}
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
        {{- else }}
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              {{- include "ipam-operator.selectorLabels" $ | nindent 14 }}
        {{- end }}
        {{- end }}
      {{- with .Values.extraInitContainers }}
      initContainers:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: ipam-operator
          image: {{ include "ipam-operator.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - run
            - --config=/etc/ipam-operator/config.yaml
            {{- with .Values.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: metrics
              containerPort: {{ include "ipam-operator.port" . }}
            {{- if .Values.adminPage.expose }}
            - name: admin
              containerPort: {{ .Values.adminPage.port }}
            {{- end }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          startupProbe:
            {{- include "ipam-operator.probe" (list $startup .Values.startupProbe) | nindent 12 }}
          livenessProbe:
            {{- include "ipam-operator.probe" (list $liveness .Values.livenessProbe) | nindent 12 }}
          readinessProbe:
            {{- include "ipam-operator.probe" (list $readiness .Values.readinessProbe) | nindent 12 }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            # Mounts the directory, because a file mounted with subPath is not updated when the
            # ConfigMap changes.
            - name: config
              mountPath: /etc/ipam-operator
              readOnly: true
            {{- if .Values.metrics.tls.secretName }}
            - name: tls
              mountPath: /etc/ipam-operator-tls
              readOnly: true
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ include "ipam-operator.fullname" . }}
        {{- with .Values.metrics.tls.secretName }}
        - name: tls
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
