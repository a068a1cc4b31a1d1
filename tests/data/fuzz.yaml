# Valid inputs of the fuzz targets in tests/src/fuzz.rs, by target. Each run changes them at random.
# Add an input here if it violated a condition.

object:
# Rows as old versions wrote them: affinities without labels and type, blocks without sequence
# numbers and times, handles without the flag `deleted`, and a short configuration.
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata: {name: node-1-10-0-0-0-30, uid: u1, resourceVersion: "7", annotations: {projectcalico.org/metadata: '{"creationTimestamp":null}'}}
  spec: {state: confirmed, node: node-1, cidr: 10.0.0.0/30, deleted: "false"}
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata: {name: 10-0-0-0-30, uid: u2, resourceVersion: "8", annotations: {projectcalico.org/metadata: '{"creationTimestamp":null}'}}
  spec:
    affinity: host:node-1
    allocations: [0, null, 1, null]
    attributes: [{handle_id: shop.web-0}, {handle_id: null, secondary: {node: node-1, type: ipipTunnelAddress}}]
    cidr: 10.0.0.0/30
    strictAffinity: false
    unallocated: [1, 3]
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata: {name: shop.web-0, uid: u3, resourceVersion: "9"}
  spec: {handleID: shop.web-0, block: {10.0.0.0/30: 1}}
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMConfig
  metadata: {name: default, uid: u4, resourceVersion: "10"}
  spec: {strictAffinity: false, autoAllocateBlocks: true}
- apiVersion: crd.projectcalico.org/v1
  kind: ClusterInformation
  metadata: {name: default, uid: u5, resourceVersion: "11"}
  spec: {clusterGUID: d91bca49, clusterType: "k8s,kdd", calicoVersion: v3.28.0}
# Rows with fields of newer versions, and with labels, finalizers and owners of other programs.
- apiVersion: projectcalico.org/v3
  kind: IPAMBlock
  metadata: {name: fd00---126, uid: u6, resourceVersion: "12", generation: 3, finalizers: [example.com/backup], labels: {team: net}}
  spec:
    affinity: host:node-1
    affinityClaimTime: "2026-11-29T19:06:14Z"
    allocations: [1, 0, null, null]
    attributes:
    - {handle_id: k8s-pod-network.0f3c, secondary: {pod: web-0, namespace: shop}, alternateOwnerAttrs: {pod: web-1}, zone: a}
    - {releasedAt: "2026-11-29T19:07:00Z", releasedBy: {program: example}}
    cidr: fd00::/126
    deleted: false
    priority: 7
    sequenceNumber: 1795984100632076609
    sequenceNumberForAllocation: {"0": 1795984100632076608, "1": 1795984100632076609}
    strictAffinity: false
    unallocated: [3, 2]
- apiVersion: projectcalico.org/v3
  kind: IPPool
  metadata: {name: new, uid: u7, resourceVersion: "13", ownerReferences: [{apiVersion: example.com/v1, kind: Fleet, name: f, uid: u}]}
  spec: {cidr: 10.0.0.0/24, blockSize: 30, nodeSelector: all(), allowedUses: [Workload, Future], mode: {fast: true}}
  status: {conditions: [{type: Allocatable, status: "True", reason: OK}], used: 3}
- apiVersion: projectcalico.org/v3
  kind: IPReservation
  metadata: {name: r, uid: u8, resourceVersion: "14"}
  spec: {reservedCIDRs: [10.0.0.1, 10.0.0.8/29, fd00::/120], reason: gateways}
- apiVersion: crd.projectcalico.org/v1
  kind: KubeControllersConfiguration
  metadata: {name: default, uid: u9, resourceVersion: "15"}
  spec: {controllers: {node: {leakGracePeriod: 15m0s, syncLabels: Enabled}}, prometheusMetricsPort: 9094}
  status: {environmentVars: {ENABLED_CONTROLLERS: "node,loadbalancer"}}
# Every source of addresses of a pod and of a node.
- apiVersion: v1
  kind: Pod
  metadata:
    name: web-0
    namespace: shop
    uid: u10
    creationTimestamp: "2026-11-29T19:06:14Z"
    annotations:
      cni.projectcalico.org/podIP: 10.0.0.2/32
      cni.projectcalico.org/podIPs: 10.0.0.2/32,fd00::1/128
      cni.projectcalico.org/floatingIPs: '["10.0.0.9"]'
      cni.projectcalico.org/allowedSourcePrefixes: '["10.0.0.0/30"]'
      k8s.v1.cni.cncf.io/network-status: '[{"name": "second", "interface": "net1", "ips": ["10.0.0.3"]}]'
      vpc.amazonaws.com/pod-ips: 10.0.0.2
  spec: {nodeName: node-1, hostNetwork: false}
  status: {phase: Running, podIP: 10.0.0.2, podIPs: [{ip: 10.0.0.2}, {ip: "fd00::1"}], containerStatuses: [{state: {running: {}}}]}
- apiVersion: v1
  kind: Node
  metadata:
    name: node-1
    uid: u11
    labels: {rack: east}
    annotations:
      projectcalico.org/IPv4IPIPTunnelAddr: 10.0.0.1
      projectcalico.org/IPv6VXLANTunnelAddr: fd00::2
      projectcalico.org/labels: '{"zone": "a"}'

selector:
- all()
- rack == 'east'
- has(kubernetes.io/hostname) && !has(node-role.kubernetes.io/control-plane)
- zone in {'a', "b"} || zone not in { 'c' } && (has(x) || !(y != 'z'))
- name starts with 'node-' && name ends with '-1' && name contains 'e-'
- "!(!(global()))"

name:
- 10-48-7-0-26
- fd00-10-48--700-122
- k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc003
- k8s-pod-network.vmi.vms.db
- 3d6b7b1e-9b4c-4e0a-8f3d-0a1b2c3d4e5f
- 2026-11-29 19:06:20.1 +0000 UTC m=+0.000000001
- 1h30m0.5s
- worker-0.example.com

dump:
- |
  apiVersion: v1
  items:
  - apiVersion: v1
    kind: Node
    metadata: {name: node-1}
  - apiVersion: crd.projectcalico.org/v1
    kind: IPAMBlock
    metadata:
      name: 10-0-0-0-31
    spec:
      allocations: [0, null]
      attributes:
      - handle_id: "h"
      cidr: 10.0.0.0/31
      unallocated: [1]
  kind: List
- |
  # Several documents
  ---
  apiVersion: projectcalico.org/v3
  kind: IPAMHandle
  metadata: {name: h}
  spec: {handleID: h, block: {10.0.0.0/31: 1}}
  ---
  apiVersion: v1
  kind: PodList
  items:
  - metadata: {name: p, namespace: n}
    status:
      phase: >-
        Running
- '{"items": [{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "\u0061"}}, {"apiVersion": "v1", "kind": "Secret"}], "kind": "List"}'
- kind: List
  items:
  - {apiVersion: v1, kind: Pod, metadata: {name: p, namespace: n}, spec: {nodeName: node-1}, status: {podIP: 10.0.0.1}}
  - {apiVersion: projectcalico.org/v3, kind: BlockAffinity, metadata: {name: a-10-0-0-0-31}, spec: {state: pending, node: a, cidr: 10.0.0.0/31, deleted: false}}

report:
- version: v3.33.0
  clusterGUID: d91bca49
  datastoreLocked: true
  clusterInformationRevision: "289"
  clusterType: k8s,kdd
  allocations:
    10.48.7.0: [{ip: 10.48.7.0, handle: h0, sequenceNumber: 1795984100632076608, pod: web, node: node-c, inUse: true, owners: [Workload(shop/web)]}]
    10.48.7.1: [{ip: 10.48.7.1, handle: h1, sequenceNumber: 7, namespace: shop, inUse: false, owners: null}]
    10.48.7.2: [{ip: 10.48.7.2, sequenceNumber: 8, inUse: false, coolingDown: true, owners: null}]
  leakedHandles: [{ID: h2, UID: null, Revision: "7"}]

config:
- apiVersion: ipam-operator/v1
  kind: OperatorConfig
  mode: audit
  paused: false
  datastore: {apiGroup: v1, clusterGUID: d91bca49, maxInFlight: 8}
  gc: {leakGracePeriod: 10m, vmGracePeriod: 5m, fullScanInterval: 5m, kubevirt: "off", indexRepair: repair}
  release: {perSecond: 10, burst: 100}
  brake: {maxShare: 0.3, allow: {upTo: 812, until: "1970-01-01T12:00:00Z"}, departed: {minNodes: 5}}
  optOut: {pools: [default-v4], namespaces: [shop], nodes: [node-1], cidrs: [10.0.0.0/24, "fd00::1"]}
  events: {enabled: true, poolNearlyFull: 0.8}
  log: {level: "info,ipam=debug"}
  server: {listen: "0.0.0.0:9094", tls: {certFile: /tls/tls.crt, keyFile: /tls/tls.key}}
  leaderElection: {leaseName: ipam-operator, leaseDuration: 15s, grace: 5s}

lease:
- apiVersion: coordination.k8s.io/v1
  kind: Lease
  metadata: {name: ipam-operator, namespace: kube-system, uid: u, resourceVersion: "7"}
  spec:
    holderIdentity: other_1
    leaseDurationSeconds: 15
    leaseTransitions: 3
    acquireTime: "2026-11-29T20:00:00.000000Z"
    renewTime: "2026-11-29T20:35:20.123456Z"

# Path and accepted media type.
request:
- /?sort=-node&part=2 text/html
- /explain?ip=10.48.7.1 text/html
- /explain?ip=fd00:10:48::700 application/json
- /status text/html
- /config application/json
- /search?q=web-02 text/html
- /blocks?pool=default-v4&as=table&sort=free text/html
- /blocks?node=node-c text/html
- /block?cidr=10.48.7.0/26 text/html
- /leaks?sort=ip&part=1 text/html
- /findings?q=node text/html
- /releases?part=2 text/html

protobuf:
# Responses of Kubernetes 1.37 to a list and a watch of one object.
- path: /api/v1/pods
  list: |
    azhzAAoNCgJ2MRIHUG9kTGlzdBK4BAoJCgASAzIxMxoAEqoECsQBCgFhEgAaB2RlZmF1bHQiACok
    OTViNDBkODAtYWFiYi00OWRmLWI2MWMtZjc5NTdlYjFkMWI0MgMyMTM4AUIICI/lvNkGEABaCQoE
    em9uZRIBYmIrChxjbmkucHJvamVjdGNhbGljby5vcmcvcG9kSVBzEgsxMC4wLjAuMS8zMmIxCiVw
    cm9qZWN0Y2FsaWNvLm9yZy9JUHY0VlhMQU5UdW5uZWxBZGRyEggxMC4wLjAuMmoQCgROb2RlGgFk
    IgFlKgJ2MRKPAhI4CgF4EgF4KgBCAGoUL2Rldi90ZXJtaW5hdGlvbi1sb2dyBkFsd2F5c4ABAIgB
    AJABAKIBBEZpbGUaBkFsd2F5cyAeMgxDbHVzdGVyRmlyc3RCAEoAUgFuWABgAGgAcgCCAQCKAQCa
    ARFkZWZhdWx0LXNjaGVkdWxlcrIBNgocbm9kZS5rdWJlcm5ldGVzLmlvL25vdC1yZWFkeRIGRXhp
    c3RzGgAiCU5vRXhlY3V0ZSisArIBOAoebm9kZS5rdWJlcm5ldGVzLmlvL3VucmVhY2hhYmxlEgZF
    eGlzdHMaACIJTm9FeGVjdXRlKKwCwgEAyAEA8AEB+gEUUHJlZW1wdExvd2VyUHJpb3JpdHkaTwoH
    UnVubmluZxoAIgAqADIIMTAuMC4wLjFCFQoBeBIEEgIKABoAIAAoADIAOgBCAEoKQmVzdEVmZm9y
    dFoAYgoKCDEwLjAuMC4xcgCIAQAaACIA
  watch: |
    AAACUAoITU9ESUZJRUQSwwQKwARrOHMACgkKAnYxEgNQb2QSqgQKxAEKAWESABoHZGVmYXVsdCIA
    KiQ5NWI0MGQ4MC1hYWJiLTQ5ZGYtYjYxYy1mNzk1N2ViMWQxYjQyAzIxNDgBQggIj+W82QYQAFoJ
    CgR6b25lEgFjYisKHGNuaS5wcm9qZWN0Y2FsaWNvLm9yZy9wb2RJUHMSCzEwLjAuMC4xLzMyYjEK
    JXByb2plY3RjYWxpY28ub3JnL0lQdjRWWExBTlR1bm5lbEFkZHISCDEwLjAuMC4yahAKBE5vZGUa
    AWQiAWUqAnYxEo8CEjgKAXgSAXgqAEIAahQvZGV2L3Rlcm1pbmF0aW9uLWxvZ3IGQWx3YXlzgAEA
    iAEAkAEAogEERmlsZRoGQWx3YXlzIB4yDENsdXN0ZXJGaXJzdEIASgBSAW5YAGAAaAByAIIBAIoB
    AJoBEWRlZmF1bHQtc2NoZWR1bGVysgE2Chxub2RlLmt1YmVybmV0ZXMuaW8vbm90LXJlYWR5EgZF
    eGlzdHMaACIJTm9FeGVjdXRlKKwCsgE4Ch5ub2RlLmt1YmVybmV0ZXMuaW8vdW5yZWFjaGFibGUS
    BkV4aXN0cxoAIglOb0V4ZWN1dGUorALCAQDIAQDwAQH6ARRQcmVlbXB0TG93ZXJQcmlvcml0eRpP
    CgdSdW5uaW5nGgAiACoAMggxMC4wLjAuMUIVCgF4EgQSAgoAGgAgACgAMgA6AEIASgpCZXN0RWZm
    b3J0WgBiCgoIMTAuMC4wLjFyAIgBABoAIgA=
- path: /api/v1/nodes
  list: |
    azhzAAoOCgJ2MRIITm9kZUxpc3QS1wIKCQoAEgMyMTcaABLJAgq9AQoBYRIAGgAiACokMzdmMTZh
    ZjctNWNjMS00MzJlLTg4OGMtNjQyNTIwNmFlMmRkMgMyMTc4AEIICJTlvNkGEABaCQoEem9uZRIB
    YmIrChxjbmkucHJvamVjdGNhbGljby5vcmcvcG9kSVBzEgsxMC4wLjAuMS8zMmIxCiVwcm9qZWN0
    Y2FsaWNvLm9yZy9JUHY0VlhMQU5UdW5uZWxBZGRyEggxMC4wLjAuMmoQCgROb2RlGgFkIgFlKgJ2
    MRJOCgsxMC4xLjAuMC8yNBIAGgAgACosChxub2RlLmt1YmVybmV0ZXMuaW8vbm90LXJlYWR5EgAa
    Ck5vU2NoZWR1bGU6CzEwLjEuMC4wLzI0GjcaACoXCgpJbnRlcm5hbElQEgkxOTIuMC4yLjEyBAoC
    CAA6FAoAEgAaACIAKgAyADoAQgBKAFIAGgAiAA==
  watch: |
    AAABcAoITU9ESUZJRUQS4wIK4AJrOHMACgoKAnYxEgROb2RlEskCCr0BCgFhEgAaACIAKiQzN2Yx
    NmFmNy01Y2MxLTQzMmUtODg4Yy02NDI1MjA2YWUyZGQyAzIxODgAQggIlOW82QYQAFoJCgR6b25l
    EgFjYisKHGNuaS5wcm9qZWN0Y2FsaWNvLm9yZy9wb2RJUHMSCzEwLjAuMC4xLzMyYjEKJXByb2pl
    Y3RjYWxpY28ub3JnL0lQdjRWWExBTlR1bm5lbEFkZHISCDEwLjAuMC4yahAKBE5vZGUaAWQiAWUq
    AnYxEk4KCzEwLjEuMC4wLzI0EgAaACAAKiwKHG5vZGUua3ViZXJuZXRlcy5pby9ub3QtcmVhZHkS
    ABoKTm9TY2hlZHVsZToLMTAuMS4wLjAvMjQaNxoAKhcKCkludGVybmFsSVASCTE5Mi4wLjIuMTIE
    CgIIADoUCgASABoAIgAqADIAOgBCAEoAUgAaACIA
