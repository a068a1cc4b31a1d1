apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ipamctl-read
rules:
  - apiGroups: [crd.projectcalico.org, projectcalico.org]
    resources: [ipamblocks, ipamhandles, blockaffinities, ippools, ipreservations]
    verbs: [get, list, watch]
  - apiGroups: [crd.projectcalico.org, projectcalico.org]
    resources: [ipamconfigs, ipamconfigurations, clusterinformations, kubecontrollersconfigurations]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [pods, nodes, namespaces, services]
    verbs: [get, list, watch]
  - apiGroups: [kubevirt.io]
    resources: [virtualmachines, virtualmachineinstances]
    verbs: [get, list, watch]
  # Why pods wait, and which pools the CNI configurations name.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [calico-config]
    verbs: [get]
  - apiGroups: [operator.tigera.io]
    resources: [installations]
    resourceNames: [default]
    verbs: [get]
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [list]
  # What the installed Calico can do.
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    verbs: [get]
  # Whether the operator is installed, and has a leader.
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [list]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list]
  # Only for drain, split and collect: the workloads that use a pool.
  - apiGroups: [apps]
    resources: [daemonsets, replicasets, statefulsets]
    verbs: [list]
  - apiGroups: [batch]
    resources: [cronjobs, jobs]
    verbs: [list]
  - apiGroups: [""]
    resources: [replicationcontrollers]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ipamctl-write
rules:
  # release, adopt and repair; the pools for split.
  - apiGroups: [crd.projectcalico.org, projectcalico.org]
    resources: [ipamblocks, ipamhandles, blockaffinities, ippools]
    verbs: [create, update, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create]
  # configure
  - apiGroups: [crd.projectcalico.org, projectcalico.org]
    resources: [ipamconfigs, ipamconfigurations]
    verbs: [create, update]
  # lock and unlock
  - apiGroups: [crd.projectcalico.org, projectcalico.org]
    resources: [clusterinformations]
    verbs: [update]
