apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ipamctl-operator
  namespace: ipam-operator
rules:
  # Its mode and opt-outs. The ConfigMap has the name of its Deployment.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [ipam-operator]
    verbs: [get]
  # Its admin port, for status and doctor.
  - apiGroups: [""]
    resources: [pods/portforward]
    verbs: [get, create]
  # Only for history.
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
