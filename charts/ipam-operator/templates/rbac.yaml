{{- if .Values.rbac.create }}
{{- $mode := include "ipam-operator.mode" . }}
{{- $repair := dig "gc" "indexRepair" "report" (include "ipam-operator.given" . | fromJson) }}
{{- $adopt := dig "gc" "adopt" false (include "ipam-operator.given" . | fromJson) }}
{{- $enforce := eq $mode "enforce" }}
{{- $repairs := and $enforce (eq $repair "repair") }}
{{- $adopts := and $enforce $adopt }}
{{- $groups := .Values.rbac.apiGroups }}
# Minimum permissions for the configured mode. A test checks that the operator uses each of them and
# needs no others.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "ipam-operator.fullname" . }}
  labels:
    {{- include "ipam-operator.labels" . | nindent 4 }}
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
  - apiGroups: {{ toJson $groups }}
    resources: [ipamblocks, blockaffinities]
    verbs: [list, watch, get{{ if $enforce }}, update, delete{{ end }}] # get: an audit reads suspect objects again
  - apiGroups: {{ toJson $groups }}
    resources: [ipamhandles]
    verbs: [list, get{{ if $enforce }}, update, delete{{ end }}]
  {{- if or $repairs $adopts }}
  - apiGroups: {{ toJson $groups }}
    resources: [blockaffinities, ipamhandles{{ if $adopts }}, ipamblocks{{ end }}]
    verbs: [create]
  {{- end }}
  - apiGroups: {{ toJson $groups }}
    resources: [ippools]
    verbs: [list, watch, get] # get: UIDs for events
  - apiGroups: {{ toJson $groups }}
    resources: [ipreservations, clusterinformations, kubecontrollersconfigurations]
    verbs: [list, watch]
  - apiGroups: {{ toJson $groups }}
    resources: [ipamconfigs, ipamconfigurations]
    verbs: [list, watch{{ if $enforce }}, get{{ end }}]
  {{- if .Values.rbac.kubevirt }}
  - apiGroups: [kubevirt.io]
    resources: [virtualmachines, virtualmachineinstances]
    verbs: [list, watch{{ if $enforce }}, get{{ end }}]
  {{- end }}
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create]
  {{- with .Values.rbac.extraRules }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "ipam-operator.fullname" . }}
  labels:
    {{- include "ipam-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "ipam-operator.fullname" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "ipam-operator.serviceAccount" . }}
    namespace: {{ include "ipam-operator.namespace" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "ipam-operator.fullname" . }}
  namespace: {{ include "ipam-operator.leaseNamespace" . }}
  labels:
    {{- include "ipam-operator.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ include "ipam-operator.leaseName" . | quote }}]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "ipam-operator.fullname" . }}
  namespace: {{ include "ipam-operator.leaseNamespace" . }}
  labels:
    {{- include "ipam-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "ipam-operator.fullname" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "ipam-operator.serviceAccount" . }}
    namespace: {{ include "ipam-operator.namespace" . }}
{{- end }}
