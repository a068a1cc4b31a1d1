---
# Source: ipam-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ipam-operator
  namespace: ops
  labels:
    app.kubernetes.io/instance: ipam-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ipam-operator
    app.kubernetes.io/version: 0.1.13
    helm.sh/chart: ipam-operator-0.1.13
automountServiceAccountToken: true

---
# Source: ipam-operator/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: ipam-operator
  namespace: ops
  labels:
    app.kubernetes.io/instance: ipam-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ipam-operator
    app.kubernetes.io/version: 0.1.13
    helm.sh/chart: ipam-operator-0.1.13
data:
  config.yaml: |
    apiVersion: ipam-operator/v1
    kind: OperatorConfig
    log:
      format: json
    mode: enforce
    server:
      listen: '[::]:9094'

---
# Source: ipam-operator/templates/rbac.yaml
# Minimum permissions for the configured mode. A test checks that the operator uses each of them and
# needs no others.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ipam-operator
  labels:
    app.kubernetes.io/instance: ipam-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ipam-operator
    app.kubernetes.io/version: 0.1.13
    helm.sh/chart: ipam-operator-0.1.13
rules:
  - apiGroups: [""]
    resources: [pods, nodes]
    verbs: [list, watch, get] # get: recheck before a release, and UIDs for events
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [calico-config]
    verbs: [get] # which IPAM the CNI configuration names
  - apiGroups: [operator.tigera.io]
    resources: [installations]
    resourceNames: [default]
    verbs: [get] # the same under the Tigera operator
  - apiGroups: ["crd.projectcalico.org","projectcalico.org"]
    resources: [ipamblocks, blockaffinities]
    verbs: [list, watch, get, update, delete] # get: an audit reads suspect objects again
  - apiGroups: ["crd.projectcalico.org","projectcalico.org"]
    resources: [ipamhandles]
    verbs: [list, get, update, delete]
  - apiGroups: ["crd.projectcalico.org","projectcalico.org"]
    resources: [ippools]
    verbs: [list, watch, get] # get: UIDs for events
  - apiGroups: ["crd.projectcalico.org","projectcalico.org"]
    resources: [ipreservations, clusterinformations, kubecontrollersconfigurations]
    verbs: [list, watch]
  - apiGroups: ["crd.projectcalico.org","projectcalico.org"]
    resources: [ipamconfigs, ipamconfigurations]
    verbs: [list, watch, get]
  - apiGroups: [kubevirt.io]
    resources: [virtualmachines, virtualmachineinstances]
    verbs: [list, watch, get]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create]

---
# Source: ipam-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: ipam-operator
  labels:
    app.kubernetes.io/instance: ipam-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ipam-operator
    app.kubernetes.io/version: 0.1.13
    helm.sh/chart: ipam-operator-0.1.13
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: ipam-operator
subjects:
  - kind: ServiceAccount
    name: ipam-operator
    namespace: ops

---
# Source: ipam-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ipam-operator
  namespace: ops
  labels:
    app.kubernetes.io/instance: ipam-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ipam-operator
    app.kubernetes.io/version: 0.1.13
    helm.sh/chart: ipam-operator-0.1.13
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: ["ipam-operator"]
    verbs: [get, update]

---
# Source: ipam-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ipam-operator
  namespace: ops
  labels:
    app.kubernetes.io/instance: ipam-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ipam-operator
    app.kubernetes.io/version: 0.1.13
    helm.sh/chart: ipam-operator-0.1.13
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: ipam-operator
subjects:
  - kind: ServiceAccount
    name: ipam-operator
    namespace: ops

---
# Source: ipam-operator/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: ipam-operator
  namespace: ops
  labels:
    app.kubernetes.io/instance: ipam-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ipam-operator
    app.kubernetes.io/version: 0.1.13
    helm.sh/chart: ipam-operator-0.1.13
spec:
  # Headless and with pods that are not ready, so that Prometheus scrapes every replica.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: ipam-operator
    app.kubernetes.io/instance: ipam-operator
  ports:
    - name: metrics
      port: 9094
      targetPort: metrics

---
# Source: ipam-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ipam-operator
  namespace: ops
  labels:
    app.kubernetes.io/instance: ipam-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ipam-operator
    app.kubernetes.io/version: 0.1.13
    helm.sh/chart: ipam-operator-0.1.13
spec:
  replicas: 1
  revisionHistoryLimit: 10
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: ipam-operator
      app.kubernetes.io/instance: ipam-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: ipam-operator
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: ipam-operator
        app.kubernetes.io/version: 0.1.13
        helm.sh/chart: ipam-operator-0.1.13
      annotations:
        checksum/config: 8ab62b01ccc3f04a9a83a1a14e513eec65029dc956f7622fcd254c653c3c7c77
    spec:
      serviceAccountName: ipam-operator
      automountServiceAccountToken: true
      priorityClassName: system-cluster-critical
      nodeSelector:
        kubernetes.io/os: linux
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: kubernetes.io/arch
                operator: In
                values:
                - amd64
                - arm64
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/instance: ipam-operator
                  app.kubernetes.io/name: ipam-operator
              topologyKey: kubernetes.io/hostname
            weight: 100
      tolerations:
        - effect: NoSchedule
          key: node-role.kubernetes.io/control-plane
          operator: Exists
        - key: CriticalAddonsOnly
          operator: Exists
        - effect: NoExecute
          key: node.kubernetes.io/not-ready
          operator: Exists
          tolerationSeconds: 60
        - effect: NoExecute
          key: node.kubernetes.io/unreachable
          operator: Exists
          tolerationSeconds: 60
      terminationGracePeriodSeconds: 30
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: ipam-operator
              app.kubernetes.io/instance: ipam-operator
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: ipam-operator
              app.kubernetes.io/instance: ipam-operator
      containers:
        - name: ipam-operator
          image: "ipam-operator:0.1.13"
          imagePullPolicy: IfNotPresent
          args:
            - run
            - --config=/etc/ipam-operator/config.yaml
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
          ports:
            - name: metrics
              containerPort: 9094
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          startupProbe:
            failureThreshold: 30
            httpGet:
              path: /healthz
              port: metrics
              scheme: HTTP
            periodSeconds: 2
          livenessProbe:
            failureThreshold: 3
            httpGet:
              path: /healthz
              port: metrics
              scheme: HTTP
            periodSeconds: 10
          readinessProbe:
            failureThreshold: 2
            httpGet:
              path: /readyz
              port: metrics
              scheme: HTTP
            periodSeconds: 5
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 50m
              memory: 128Mi
          volumeMounts:
            # Mounts the directory, because a file mounted with subPath is not updated when the
            # ConfigMap changes.
            - name: config
              mountPath: /etc/ipam-operator
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: ipam-operator
---
# Source: ipam-operator/templates/tests/ready.yaml
apiVersion: v1
kind: Pod
metadata:
  name: ipam-operator-ready
  namespace: ops
  labels:
    app.kubernetes.io/component: helm-test
    app.kubernetes.io/instance: ipam-operator
    helm.sh/chart: ipam-operator-0.1.13
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  priorityClassName: system-cluster-critical
  nodeSelector:
    kubernetes.io/os: linux
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - matchExpressions:
          - key: kubernetes.io/arch
            operator: In
            values:
            - amd64
            - arm64
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - podAffinityTerm:
          labelSelector:
            matchLabels:
              app.kubernetes.io/instance: ipam-operator
              app.kubernetes.io/name: ipam-operator
          topologyKey: kubernetes.io/hostname
        weight: 100
  tolerations:
    - effect: NoSchedule
      key: node-role.kubernetes.io/control-plane
      operator: Exists
    - key: CriticalAddonsOnly
      operator: Exists
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 60
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 60
  securityContext:
    runAsNonRoot: true
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: ready
      image: "ipam-operator:0.1.13"
      imagePullPolicy: IfNotPresent
      args:
        - healthcheck
        - --url=http://ipam-operator.ops.svc:9094/readyz
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
      resources:
        limits:
          memory: 1Gi
        requests:
          cpu: 50m
          memory: 128Mi

