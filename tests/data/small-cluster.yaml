# One node and a full pool. 10.9.0.3 is leaked; the pods `a`, `b` and `c` use the other addresses.
apiVersion: v1
kind: List
items:
  - apiVersion: crd.projectcalico.org/v1
    kind: ClusterInformation
    metadata: {name: default}
    spec: {clusterGUID: small, datastoreReady: true}
  - apiVersion: crd.projectcalico.org/v1
    kind: IPPool
    metadata: {name: small}
    spec: {cidr: 10.9.0.0/30, blockSize: 30, nodeSelector: all()}
  - apiVersion: crd.projectcalico.org/v1
    kind: BlockAffinity
    metadata: {name: node-a-10-9-0-0-30}
    spec: {cidr: 10.9.0.0/30, node: node-a, state: confirmed, deleted: "false", type: host}
  - apiVersion: crd.projectcalico.org/v1
    kind: IPAMBlock
    metadata: {name: 10-9-0-0-30}
    spec:
      cidr: 10.9.0.0/30
      affinity: host:node-a
      allocations: [0, 1, 2, 3]
      unallocated: []
      attributes:
        - {handle_id: k8s-pod-network.a, secondary: {namespace: default, node: node-a, pod: a}}
        - {handle_id: k8s-pod-network.b, secondary: {namespace: default, node: node-a, pod: b}}
        - {handle_id: k8s-pod-network.c, secondary: {namespace: default, node: node-a, pod: c}}
        - {handle_id: k8s-pod-network.d, secondary: {namespace: default, node: node-a, pod: d}}
      sequenceNumber: 5
      sequenceNumberForAllocation: {"0": 1, "1": 2, "2": 3, "3": 4}
      strictAffinity: false
      deleted: false
  - apiVersion: crd.projectcalico.org/v1
    kind: IPAMHandle
    metadata: {name: k8s-pod-network.a}
    spec: {handleID: k8s-pod-network.a, block: {10.9.0.0/30: 1}, deleted: false}
  - apiVersion: crd.projectcalico.org/v1
    kind: IPAMHandle
    metadata: {name: k8s-pod-network.b}
    spec: {handleID: k8s-pod-network.b, block: {10.9.0.0/30: 1}, deleted: false}
  - apiVersion: crd.projectcalico.org/v1
    kind: IPAMHandle
    metadata: {name: k8s-pod-network.c}
    spec: {handleID: k8s-pod-network.c, block: {10.9.0.0/30: 1}, deleted: false}
  - apiVersion: crd.projectcalico.org/v1
    kind: IPAMHandle
    metadata: {name: k8s-pod-network.d}
    spec: {handleID: k8s-pod-network.d, block: {10.9.0.0/30: 1}, deleted: false}
  - apiVersion: v1
    kind: Node
    metadata: {name: node-a}
    status: {addresses: [{type: InternalIP, address: 192.0.2.1}]}
  - apiVersion: v1
    kind: Pod
    metadata: {name: a, namespace: default}
    spec: {nodeName: node-a, terminationGracePeriodSeconds: 0, containers: [{name: x, image: x}]}
    status: {phase: Running, podIP: 10.9.0.0, podIPs: [{ip: 10.9.0.0}]}
  - apiVersion: v1
    kind: Pod
    metadata: {name: b, namespace: default}
    spec: {nodeName: node-a, terminationGracePeriodSeconds: 0, containers: [{name: x, image: x}]}
    status: {phase: Running, podIP: 10.9.0.1, podIPs: [{ip: 10.9.0.1}]}
  - apiVersion: v1
    kind: Pod
    metadata: {name: c, namespace: default}
    spec: {nodeName: node-a, terminationGracePeriodSeconds: 0, containers: [{name: x, image: x}]}
    status: {phase: Running, podIP: 10.9.0.2, podIPs: [{ip: 10.9.0.2}]}
