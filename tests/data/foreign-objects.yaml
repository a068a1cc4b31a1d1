# Objects as older versions of Calico and other programs write them, and what becomes of them.
#
# tests/tests/memory/simulation/foreign_objects.rs checks each row in both API groups, and writes
# the tables of foreign-objects.md.

# Entries of a block of node-1, the only node. None of the pods and virtual machines exists, and no
# allocation has a sequence number.
allocations:
- what: neither a handle nor attributes
  entry: {}
  rule: no-known-owner
  released: never
- what: a handle, but no attributes
  entry: {handle_id: k8s-pod-network.0f3c, secondary: null}
  rule: no-known-owner
  released: never
- what: a handle that consists of the namespace and name of a pod, but no attributes
  entry: {handle_id: shop.web-0}
  rule: no-known-owner
  released: never
- what: attributes and a handle of another program
  entry: {handle_id: other-network.7, secondary: {container: 3f2a, network: blue}}
  rule: no-known-owner
  released: never
- what: a type that is not known, and no pod
  entry: {handle_id: other-network.8, secondary: {type: floatingAddress, node: node-1}}
  rule: no-known-owner
  released: never
- what: a pod without a namespace
  entry: {handle_id: other-network.9, secondary: {pod: web-1, node: node-1}}
  rule: no-known-owner
  released: never
- what: only a node, which does not exist any more
  entry: {secondary: {node: node-2, timestamp: "2026-11-29 19:06:20.1 +0000 UTC"}}
  rule: no-known-owner
  released: never
- what: a service of type `LoadBalancer`
  entry: {handle_id: lb-hfRdxxNiMKBET, secondary: {type: LoadBalancer, namespace: shop, service: web}}
  rule: no-known-owner
  released: never
- what: addresses that a Windows node reserves
  entry: {handle_id: Windows-Reserved-IPAM-Handle, secondary: {note: windows host rsvd}}
  rule: host-reservation
  released: never
- what: a tunnel of a node, but no handle
  entry: {secondary: {type: ipipTunnelAddress, node: node-1}}
  rule: tunnel-of-live-node
  released: never
- what: a tunnel without its node
  entry: {secondary: {type: ipipTunnelAddress}}
  rule: node-unknown
  released: never
- what: a tunnel of a deleted node, but no handle
  entry: {secondary: {type: vxlanTunnelAddress, node: node-3}}
  rule: tunnel-of-departed-node
  released: with the other addresses of the node
- what: a deleted pod, but neither a node nor a handle
  entry: {secondary: {namespace: shop, pod: web-2}}
  rule: pod-gone
  released: after the grace period
- what: a deleted pod, and a handle with a line break
  entry: {handle_id: "k8s-pod-network.1f3c\r\neth0", secondary: {namespace: shop, pod: web-3, node: node-1}}
  rule: pod-gone
  released: after the grace period
- what: a deleted virtual machine without its UID
  entry: {handle_id: k8s-pod-network.vmi.shop.db, secondary: {namespace: shop, vmi-name: db}}
  rule: vm-gone
  released: after the grace period

# Stored objects. `written` contains the fields of the first object that the next write changes, as
# a JSON merge patch; it is null if the object is never written again. `findings` are those of an
# audit, and `actions` those of the operator within a day.
objects:
- what: affinity without labels and type, of a deleted node
  stored:
  - {kind: BlockAffinity, metadata: {name: node-2-10-0-0-0-32}, spec: {state: confirmed, node: node-2, cidr: 10.0.0.0/32, deleted: "false"}}
  - {kind: IPAMBlock, metadata: {name: 10-0-0-0-32}, spec: {cidr: 10.0.0.0/32, affinity: "host:node-2", allocations: [null], unallocated: [0], attributes: []}}
  written:
    metadata:
      labels:
        projectcalico.org/affinity-type: host
        projectcalico.org/hostname-hash: HMTXNMEFB5P7LIMMEBLOSOY5SSPJHFX5A6VAJ5WSOMEWEYOEO27Q
        projectcalico.org/ip-version: "4"
    spec: {type: host}
  findings: []
  actions: [release-block, release-host]
- what: affinity with an empty state, which means confirmed
  stored:
  - {kind: BlockAffinity, metadata: {name: node-1-10-0-0-0-32}, spec: {state: "", node: node-1, type: "", cidr: 10.0.0.0/32, deleted: ""}}
  - {kind: IPAMBlock, metadata: {name: 10-0-0-0-32}, spec: {cidr: 10.0.0.0/32, affinity: "host:node-1", allocations: [0], unallocated: [], attributes: [{}]}}
  written:
    metadata:
      labels:
        projectcalico.org/affinity-type: host
        projectcalico.org/hostname-hash: A3XPYDATRKB7Q4SM2O5FN4RXIHBFIL2PITFX26BAIP5XAB2X74CA
        projectcalico.org/ip-version: "4"
    spec: {type: host, deleted: "false"}
  findings: []
  actions: []
- what: affinity whose deletion was not finished
  stored:
  - {kind: BlockAffinity, metadata: {name: node-1-10-0-0-0-32}, spec: {state: pendingDeletion, node: node-1, type: host, cidr: 10.0.0.0/32, deleted: "true"}}
  written: null
  findings: [half-deleted]
  actions: []
- what: empty block whose deletion was not finished
  stored:
  - {kind: IPAMBlock, metadata: {name: 10-0-0-0-32}, spec: {cidr: 10.0.0.0/32, affinity: "host:node-1", allocations: [null], unallocated: [0], attributes: [], deleted: true}}
  written: null
  findings: [half-deleted]
  actions: []
- what: block whose deletion was not finished, although it has an address
  stored:
  - {kind: IPAMBlock, metadata: {name: 10-0-0-0-32}, spec: {cidr: 10.0.0.0/32, affinity: "host:node-1", allocations: [0], unallocated: [], attributes: [{handle_id: h, secondary: {namespace: shop, pod: web-0}}], deleted: true}}
  written: null
  findings: [bad-object]
  actions: []
- what: block without a list of attributes
  stored:
  - {kind: IPAMBlock, metadata: {name: 10-0-0-0-32}, spec: {cidr: 10.0.0.0/32, affinity: "host:node-1", allocations: [null], unallocated: [0], attributes: null}}
  written: null
  findings: [bad-object]
  actions: []
- what: handle whose deletion was not finished
  stored:
  - {kind: IPAMHandle, metadata: {name: h}, spec: {handleID: h, block: {}, deleted: true}}
  written: null
  findings: [half-deleted]
  actions: []
- what: block without sequence numbers, and with a deprecated setting
  stored:
  - {kind: IPAMBlock, metadata: {name: 10-0-0-0-32}, spec: {cidr: 10.0.0.0/32, affinity: "host:node-1", allocations: [0], unallocated: [], attributes: [{handle_id: h, secondary: {namespace: shop, pod: web-0}}], strictAffinity: true}}
  written: {spec: {strictAffinity: false, sequenceNumber: 0, sequenceNumberForAllocation: {}, deleted: false}}
  findings: []
  actions: [release-address]
- what: block whose owner is neither a node nor virtual
  stored:
  - {kind: IPAMBlock, metadata: {name: 10-0-0-0-32}, spec: {cidr: 10.0.0.0/32, affinity: "cluster:east", allocations: [0], unallocated: [], attributes: [{}], sequenceNumber: 7, sequenceNumberForAllocation: {"0": 6}, deleted: false, strictAffinity: false}}
  written: {}
  findings: []
  actions: []
- what: block of a load balancer
  stored:
  - {kind: IPAMBlock, metadata: {name: 10-0-0-0-32}, spec: {cidr: 10.0.0.0/32, affinity: "virtual:load-balancer", allocations: [0], unallocated: [], attributes: [{handle_id: lb-a, secondary: {type: LoadBalancer}}], sequenceNumber: 7, sequenceNumberForAllocation: {"0": 6}, deleted: false, strictAffinity: false}}
  written: {}
  findings: []
  actions: []
- what: block with an empty owner, and the address of a deleted pod
  stored:
  - {kind: IPAMBlock, metadata: {name: 10-0-0-0-32}, spec: {cidr: 10.0.0.0/32, affinity: "", allocations: [0], unallocated: [], attributes: [{handle_id: h, secondary: {namespace: shop, pod: web-0}}], sequenceNumber: 7, sequenceNumberForAllocation: {"0": 6}, deleted: false, strictAffinity: false}}
  written: {spec: {affinity: null}}
  findings: []
  actions: [release-address]
- what: handle without the field `deleted`, whose block adds a line break to the ID
  stored:
  - {kind: IPAMHandle, metadata: {name: net.7f}, spec: {handleID: Net.7F, block: {10.0.0.0/32: 1}}}
  - {kind: IPAMBlock, metadata: {name: 10-0-0-0-32}, spec: {cidr: 10.0.0.0/32, affinity: "host:node-1", allocations: [0], unallocated: [], attributes: [{handle_id: "Net.7F\r\neth0", secondary: {namespace: shop, pod: web-0}}]}}
  written: {spec: {deleted: false}}
  findings: []
  actions: [release-address]
- what: pool that has only a CIDR
  stored:
  - {kind: IPPool, metadata: {name: old}, spec: {cidr: 10.1.0.0/24}}
  written: {spec: {blockSize: 26, disabled: false}}
  findings: []
  actions: []
- what: reservation of single addresses, and of a text that is no address
  stored:
  - {kind: IPReservation, metadata: {name: r}, spec: {reservedCIDRs: [10.0.0.1, " 10.0.0.2 ", gateway]}}
  written: {}
  findings: [bad-object]
  actions: []
- what: cluster information without the field `datastoreReady`, which means ready
  stored:
  - {kind: ClusterInformation, metadata: {name: default}, spec: {clusterGUID: d91bca49, clusterType: "k8s,kdd"}}
  - {kind: IPAMBlock, metadata: {name: 10-0-0-0-32}, spec: {cidr: 10.0.0.0/32, affinity: "host:node-1", allocations: [0], unallocated: [], attributes: [{handle_id: h, secondary: {namespace: shop, pod: web-0}}]}}
  written: {}
  findings: []
  actions: [release-address]
