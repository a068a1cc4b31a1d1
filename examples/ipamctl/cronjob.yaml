apiVersion: v1
kind: ServiceAccount
metadata:
  name: ipam-doctor
  namespace: ipam-operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: ipam-doctor
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ipamctl-read}
subjects:
  - {kind: ServiceAccount, name: ipam-doctor, namespace: ipam-operator}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ipam-doctor
  namespace: ipam-operator
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: ipamctl-operator}
subjects:
  - {kind: ServiceAccount, name: ipam-doctor, namespace: ipam-operator}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: ipam-doctor
  namespace: ipam-operator
spec:
  schedule: "*/15 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # In a full pool, the pod gets no address. The Job must then fail, and not wait for ever.
      activeDeadlineSeconds: 300
      backoffLimit: 0
      template:
        metadata:
          # If your policies deny traffic by default, allow egress for this label.
          labels:
            app.kubernetes.io/name: ipam-doctor
        spec:
          # With true, the pod needs no address, and can tell why a pool is full.
          hostNetwork: false
          serviceAccountName: ipam-doctor
          restartPolicy: Never
          nodeSelector:
            kubernetes.io/os: linux
          securityContext:
            runAsNonRoot: true
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: doctor
              image: ipam-operator:0.1.13
              command: [/usr/local/bin/ipamctl]
              args: [doctor, --output, wide]
              resources:
                requests: {cpu: 50m, memory: 128Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
