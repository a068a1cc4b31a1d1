# Simulated by ipam-operator: this is not the state of any cluster.
# ipam-operator/objects: Pod=1
# An address whose namespace has no pod. It is a leak only if the dump is known to have all pods.
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Node, metadata: {name: alive}}
- {apiVersion: v1, kind: Namespace, metadata: {name: empty}}
- {apiVersion: v1, kind: Pod, metadata: {namespace: other, name: x}, spec: {nodeName: alive}, status: {podIP: 10.9.9.9}}
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata: {name: 10-0-0-0-30, resourceVersion: "5", uid: u}
  spec:
    affinity: host:alive
    allocations: [0, null, null, null]
    attributes:
    - {handle_id: h0, secondary: {namespace: empty, pod: p0, node: alive}}
    cidr: 10.0.0.0/30
    deleted: false
    sequenceNumber: 9
    sequenceNumberForAllocation: {"0": 7}
    strictAffinity: false
    unallocated: [1, 2, 3]
