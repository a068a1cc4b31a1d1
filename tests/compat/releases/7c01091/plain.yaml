# A cluster whose verdicts no new rule changes: 10.0.0.0 is in use, 10.0.0.1 is leaked,
# 10.0.0.2 is cooling, and 10.0.0.15 is reserved.
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Node, metadata: {name: node-1}}
- {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
- apiVersion: v1
  kind: Pod
  metadata: {namespace: shop, name: running, creationTimestamp: "2026-11-01T08:00:00Z"}
  spec: {nodeName: node-1}
  status: {phase: Running, podIP: 10.0.0.0, podIPs: [{ip: 10.0.0.0}]}
- apiVersion: crd.projectcalico.org/v1
  kind: IPPool
  metadata: {name: default, resourceVersion: "1", uid: u1}
  spec: {cidr: 10.0.0.0/28, blockSize: 30, nodeSelector: all(), allowedUses: [Workload, Tunnel]}
- apiVersion: crd.projectcalico.org/v1
  kind: IPReservation
  metadata: {name: last, resourceVersion: "2", uid: u2}
  spec: {reservedCIDRs: [10.0.0.15/32]}
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata: {name: node-1-10-0-0-0-30, resourceVersion: "3", uid: u3}
  spec: {cidr: 10.0.0.0/30, deleted: "false", node: node-1, state: confirmed, type: host}
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata: {name: k8s-pod-network.a, resourceVersion: "4", uid: u4}
  spec: {handleID: k8s-pod-network.a, block: {10.0.0.0/30: 1}, deleted: false}
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata: {name: k8s-pod-network.b, resourceVersion: "5", uid: u5}
  spec: {handleID: k8s-pod-network.b, block: {10.0.0.0/30: 1}, deleted: false}
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata: {name: 10-0-0-0-30, resourceVersion: "6", uid: u6}
  spec:
    affinity: host:node-1
    allocations: [0, 1, 2, null]
    attributes:
    - {handle_id: k8s-pod-network.a, secondary: {namespace: shop, pod: running, node: node-1}}
    - {handle_id: k8s-pod-network.b, secondary: {namespace: shop, pod: deleted, node: node-1}}
    - {releasedAt: "2026-11-29T20:35:00Z"}
    cidr: 10.0.0.0/30
    deleted: false
    sequenceNumber: 9
    sequenceNumberForAllocation: {"0": 5, "1": 6, "2": 7}
    strictAffinity: false
    unallocated: [3]
