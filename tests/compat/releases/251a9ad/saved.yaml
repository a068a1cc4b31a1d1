# Simulated by ipam-operator: this is not the state of any cluster.
apiVersion: v1
items:
- apiVersion: v1
  kind: Node
  metadata:
    annotations:
      projectcalico.org/IPv4IPIPTunnelAddr: 10.48.46.135
      projectcalico.org/IPv4VXLANTunnelAddr: 10.48.46.136
    creationTimestamp: "2026-11-29T20:28:08Z"
    labels:
      kubernetes.io/hostname: node-a
      rack: east
    name: node-a
    resourceVersion: "797"
    uid: 56269ef4-7600-4629-85fa-762fdb0a1928
  spec:
    taints:
    - effect: NoSchedule
      key: node.kubernetes.io/not-ready
  status:
    daemonEndpoints:
      kubeletEndpoint:
        Port: 0
    nodeInfo:
      architecture: ""
      bootID: ""
      containerRuntimeVersion: ""
      kernelVersion: ""
      kubeProxyVersion: ""
      kubeletVersion: ""
      machineID: ""
      operatingSystem: ""
      osImage: ""
      systemUUID: ""
- apiVersion: v1
  kind: Node
  metadata:
    annotations:
      projectcalico.org/IPv4IPIPTunnelAddr: 10.48.39.199
      projectcalico.org/IPv4VXLANTunnelAddr: 10.48.39.200
    creationTimestamp: "2026-11-29T20:28:08Z"
    labels:
      kubernetes.io/hostname: node-b
      rack: east
    name: node-b
    resourceVersion: "798"
    uid: 6b44b975-1cb8-46f6-b866-f81db29d59c4
  spec:
    taints:
    - effect: NoSchedule
      key: node.kubernetes.io/not-ready
  status:
    daemonEndpoints:
      kubeletEndpoint:
        Port: 0
    nodeInfo:
      architecture: ""
      bootID: ""
      containerRuntimeVersion: ""
      kernelVersion: ""
      kubeProxyVersion: ""
      kubeletVersion: ""
      machineID: ""
      operatingSystem: ""
      osImage: ""
      systemUUID: ""
- apiVersion: v1
  kind: Node
  metadata:
    annotations:
      projectcalico.org/IPv4IPIPTunnelAddr: 10.48.7.7
      projectcalico.org/IPv4VXLANTunnelAddr: 10.48.7.8
      projectcalico.org/IPv4WireguardInterfaceAddr: 10.48.7.9
    creationTimestamp: "2026-11-29T20:28:08Z"
    labels:
      kubernetes.io/hostname: node-c
      rack: west
    name: node-c
    resourceVersion: "801"
    uid: def855a5-d01b-4fb5-9b00-b886349155f0
  spec:
    taints:
    - effect: NoSchedule
      key: node.kubernetes.io/not-ready
  status:
    daemonEndpoints:
      kubeletEndpoint:
        Port: 0
    nodeInfo:
      architecture: ""
      bootID: ""
      containerRuntimeVersion: ""
      kernelVersion: ""
      kubeProxyVersion: ""
      kubeletVersion: ""
      machineID: ""
      operatingSystem: ""
      osImage: ""
      systemUUID: ""
- apiVersion: v1
  kind: Node
  metadata:
    annotations:
      projectcalico.org/IPv4IPIPTunnelAddr: 10.48.42.7
      projectcalico.org/IPv4VXLANTunnelAddr: 10.48.42.8
    creationTimestamp: "2026-11-29T20:28:08Z"
    labels:
      kubernetes.io/hostname: node-d.example.internal
      rack: west
    name: node-d.example.internal
    resourceVersion: "800"
    uid: 3c0331b3-585b-478b-9fda-98b08d795cb8
  spec:
    taints:
    - effect: NoSchedule
      key: node.kubernetes.io/not-ready
  status:
    daemonEndpoints:
      kubeletEndpoint:
        Port: 0
    nodeInfo:
      architecture: ""
      bootID: ""
      containerRuntimeVersion: ""
      kernelVersion: ""
      kubeProxyVersion: ""
      kubeletVersion: ""
      machineID: ""
      operatingSystem: ""
      osImage: ""
      systemUUID: ""
- apiVersion: v1
  kind: Namespace
  metadata:
    creationTimestamp: "2026-11-29T20:28:08Z"
    labels:
      kubernetes.io/metadata.name: batch
      team: batch
    name: batch
    resourceVersion: "300"
    uid: 6587832b-6dda-49a6-b3e5-2455c97f5693
  spec:
    finalizers:
    - kubernetes
  status:
    phase: Active
- apiVersion: v1
  kind: Namespace
  metadata:
    creationTimestamp: "2026-11-29T20:28:03Z"
    labels:
      kubernetes.io/metadata.name: default
    name: default
    resourceVersion: "32"
    uid: 92a7b3ee-4d80-4d9c-8a40-7e71dc1066ad
  spec:
    finalizers:
    - kubernetes
  status:
    phase: Active
- apiVersion: v1
  kind: Namespace
  metadata:
    creationTimestamp: "2026-11-29T20:28:03Z"
    labels:
      kubernetes.io/metadata.name: kube-node-lease
    name: kube-node-lease
    resourceVersion: "34"
    uid: 36e14d02-b2be-460b-b5d6-2f265f123c5e
  spec:
    finalizers:
    - kubernetes
  status:
    phase: Active
- apiVersion: v1
  kind: Namespace
  metadata:
    creationTimestamp: "2026-11-29T20:28:03Z"
    labels:
      kubernetes.io/metadata.name: kube-public
    name: kube-public
    resourceVersion: "29"
    uid: 2f244ef6-09bf-455e-b791-72622c6f53d5
  spec:
    finalizers:
    - kubernetes
  status:
    phase: Active
- apiVersion: v1
  kind: Namespace
  metadata:
    creationTimestamp: "2026-11-29T20:28:03Z"
    labels:
      kubernetes.io/metadata.name: kube-system
    name: kube-system
    resourceVersion: "27"
    uid: 1db5c3ed-4faf-452e-8db3-e9b99604c6f8
  spec:
    finalizers:
    - kubernetes
  status:
    phase: Active
- apiVersion: v1
  kind: Namespace
  metadata:
    creationTimestamp: "2026-11-29T20:28:08Z"
    labels:
      kubernetes.io/metadata.name: shop
      team: shop
    name: shop
    resourceVersion: "299"
    uid: eac3b06d-a3fa-4a3a-97d5-19434c30c83d
  spec:
    finalizers:
    - kubernetes
  status:
    phase: Active
- apiVersion: v1
  kind: Namespace
  metadata:
    creationTimestamp: "2026-11-29T20:28:08Z"
    labels:
      kubernetes.io/metadata.name: vms
      team: vms
    name: vms
    resourceVersion: "301"
    uid: 361dec49-961d-4e99-889a-2001130be039
  spec:
    finalizers:
    - kubernetes
  status:
    phase: Active
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.39.204/32
      cni.projectcalico.org/podIPs: 10.48.39.204/32
    creationTimestamp: "2026-11-29T20:28:19Z"
    generation: 1
    name: evicted
    namespace: batch
    resourceVersion: "614"
    uid: d1444198-53d2-47c8-9c85-9d84f1dc1f13
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-b
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Failed
    podIP: 10.48.39.204
    podIPs:
    - ip: 10.48.39.204
    qosClass: BestEffort
    reason: Evicted
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.46.141/32
      cni.projectcalico.org/podIPs: 10.48.46.141/32
    creationTimestamp: "2026-11-29T20:28:19Z"
    generation: 1
    name: job-done
    namespace: batch
    resourceVersion: "606"
    uid: 14dc0203-d460-40da-8d3d-37cd3a39b3bb
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Succeeded
    podIP: 10.48.46.141
    podIPs:
    - ip: 10.48.46.141
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.39.203/32
      cni.projectcalico.org/podIPs: 10.48.39.203/32
    creationTimestamp: "2026-11-29T20:28:19Z"
    generation: 1
    name: job-failed
    namespace: batch
    resourceVersion: "610"
    uid: 2662a740-439c-485d-b50e-8b56258da3f3
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-b
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Failed
    podIP: 10.48.39.203
    podIPs:
    - ip: 10.48.39.203
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    creationTimestamp: "2026-11-29T20:28:19Z"
    generation: 1
    name: starting
    namespace: batch
    resourceVersion: "619"
    uid: 0ed1a953-ac32-423a-b1d7-4efc34628604
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-c
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Pending
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.7.11/32
      cni.projectcalico.org/podIPs: 10.48.7.11/32
    creationTimestamp: "2026-11-29T20:28:18Z"
    generation: 1
    name: db-0
    namespace: shop
    resourceVersion: "596"
    uid: cd2da65c-f7db-40a1-af1c-a99c7d885561
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-c
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.7.11
    podIPs:
    - ip: 10.48.7.11
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.46.140/32
      cni.projectcalico.org/podIPs: 10.48.46.140/32
    creationTimestamp: "2026-11-29T20:28:19Z"
    generation: 1
    name: db-1
    namespace: shop
    resourceVersion: "602"
    uid: 9bf0b966-ec17-4eb4-80d0-701d6679938b
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.46.140
    podIPs:
    - ip: 10.48.46.140
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.46.142/32
      cni.projectcalico.org/podIPs: 10.48.46.142/32
    creationTimestamp: "2026-11-29T20:28:19Z"
    generation: 1
    name: half-stuck
    namespace: shop
    resourceVersion: "625"
    uid: d45a2353-3efd-4b5c-b81e-e8d392fb4ba2
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.46.142
    podIPs:
    - ip: 10.48.46.142
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.42.10/32
      cni.projectcalico.org/podIPs: 10.48.42.10/32
      k8s.v1.cni.cncf.io/network-status: '[{"name":"k8s-pod-network","ips":["10.48.42.10"],"default":true},{"name":"shop/net1","interface":"net1","ips":["10.48.42.11"]}]'
    creationTimestamp: "2026-11-29T20:28:19Z"
    generation: 1
    name: multus
    namespace: shop
    resourceVersion: "629"
    uid: 25fc4bad-f36b-4141-b473-adcafa793e6b
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-d.example.internal
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.42.10
    podIPs:
    - ip: 10.48.42.10
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    creationTimestamp: "2026-11-29T20:33:05Z"
    generation: 1
    name: on-gone-pending-namesake
    namespace: shop
    resourceVersion: "757"
    uid: 54f1dff6-5fd1-4920-b1b0-f88dbb929e0e
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Pending
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.49.0.8/32
      cni.projectcalico.org/podIPs: 10.49.0.8/32
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 1
    name: rack-00
    namespace: shop
    resourceVersion: "510"
    uid: b0c6f1fa-8db4-4cff-8db8-b3dbe95e0f02
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.49.0.8
    podIPs:
    - ip: 10.49.0.8
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.49.0.9/32
      cni.projectcalico.org/podIPs: 10.49.0.9/32
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 1
    name: rack-01
    namespace: shop
    resourceVersion: "514"
    uid: 7180e978-6e84-47ee-aeb2-8bea7f1578e4
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.49.0.9
    podIPs:
    - ip: 10.49.0.9
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.49.0.10/32
      cni.projectcalico.org/podIPs: 10.49.0.10/32
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 1
    name: rack-02
    namespace: shop
    resourceVersion: "518"
    uid: ba677189-67fc-45c0-ac9c-7a11b4f32bce
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.49.0.10
    podIPs:
    - ip: 10.49.0.10
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.49.0.2/32
      cni.projectcalico.org/podIPs: 10.49.0.2/32
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: rack-03
    namespace: shop
    resourceVersion: "525"
    uid: 140c079e-12f9-4fb1-bfbf-b0f93c7f51ed
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-b
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.49.0.2
    podIPs:
    - ip: 10.49.0.2
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.49.0.11/32
      cni.projectcalico.org/podIPs: 10.49.0.11/32
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: rack-04
    namespace: shop
    resourceVersion: "529"
    uid: 367714cb-a1f7-4116-a7f3-706f8bebce32
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.49.0.11
    podIPs:
    - ip: 10.49.0.11
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.49.0.12/32
      cni.projectcalico.org/podIPs: 10.49.0.12/32
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: rack-05
    namespace: shop
    resourceVersion: "533"
    uid: 0e5fe60a-30b8-41ac-9c58-d4472f47b0db
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.49.0.12
    podIPs:
    - ip: 10.49.0.12
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.49.0.13/32
      cni.projectcalico.org/podIPs: 10.49.0.13/32
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: rack-06
    namespace: shop
    resourceVersion: "537"
    uid: 66eef9bd-8e7f-4853-a105-fc5e4330d2a3
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.49.0.13
    podIPs:
    - ip: 10.49.0.13
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.49.0.3/32
      cni.projectcalico.org/podIPs: 10.49.0.3/32
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: rack-07
    namespace: shop
    resourceVersion: "541"
    uid: 5797c081-fd2c-4976-84ae-3ee09ad0db19
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-b
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.49.0.3
    podIPs:
    - ip: 10.49.0.3
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.49.0.14/32
      cni.projectcalico.org/podIPs: 10.49.0.14/32
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: rack-08
    namespace: shop
    resourceVersion: "545"
    uid: 661d2c58-f8f3-44e8-8154-b1e0596a36f7
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.49.0.14
    podIPs:
    - ip: 10.49.0.14
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.46.128/32
      cni.projectcalico.org/podIPs: 10.48.46.128/32,fd00:10:48::e80/128
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 1
    name: web-00
    namespace: shop
    resourceVersion: "321"
    uid: d794fca2-a7a5-445e-8175-27e63615c5c3
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.46.128
    podIPs:
    - ip: 10.48.46.128
    - ip: fd00:10:48::e80
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.39.192/32
      cni.projectcalico.org/podIPs: 10.48.39.192/32,fd00:10:48::7c0/128
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 1
    name: web-01
    namespace: shop
    resourceVersion: "333"
    uid: d5a9e174-35e3-42e9-8c01-7289544cc2d2
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-b
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.39.192
    podIPs:
    - ip: 10.48.39.192
    - ip: fd00:10:48::7c0
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.7.0/32
      cni.projectcalico.org/podIPs: 10.48.7.0/32,fd00:10:48::700/128
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 1
    name: web-02
    namespace: shop
    resourceVersion: "345"
    uid: c353c900-d0d3-4ac1-aeff-a502a939be3f
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-c
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.7.0
    podIPs:
    - ip: 10.48.7.0
    - ip: fd00:10:48::700
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.42.0/32
      cni.projectcalico.org/podIPs: 10.48.42.0/32,fd00:10:48::b80/128
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 1
    name: web-03
    namespace: shop
    resourceVersion: "357"
    uid: a1f96d46-1b7b-4a5c-8e46-1ea7030e752a
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-d.example.internal
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.42.0
    podIPs:
    - ip: 10.48.42.0
    - ip: fd00:10:48::b80
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.46.129/32
      cni.projectcalico.org/podIPs: 10.48.46.129/32,fd00:10:48::e81/128
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 1
    name: web-04
    namespace: shop
    resourceVersion: "363"
    uid: c0d278f4-449c-4956-9353-153888bf30e9
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.46.129
    podIPs:
    - ip: 10.48.46.129
    - ip: fd00:10:48::e81
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.39.193/32
      cni.projectcalico.org/podIPs: 10.48.39.193/32,fd00:10:48::7c1/128
    creationTimestamp: "2026-11-29T20:28:11Z"
    generation: 1
    name: web-05
    namespace: shop
    resourceVersion: "369"
    uid: ebd2e98e-d986-4f45-a96e-1244f9369d38
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-b
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.39.193
    podIPs:
    - ip: 10.48.39.193
    - ip: fd00:10:48::7c1
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.7.1/32
      cni.projectcalico.org/podIPs: 10.48.7.1/32,fd00:10:48::701/128
    creationTimestamp: "2026-11-29T20:28:11Z"
    generation: 1
    name: web-06
    namespace: shop
    resourceVersion: "375"
    uid: a3da3d80-b668-48cd-b096-7f9ecf5a28ba
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-c
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.7.1
    podIPs:
    - ip: 10.48.7.1
    - ip: fd00:10:48::701
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.42.1/32
      cni.projectcalico.org/podIPs: 10.48.42.1/32,fd00:10:48::b81/128
    creationTimestamp: "2026-11-29T20:28:11Z"
    generation: 1
    name: web-07
    namespace: shop
    resourceVersion: "381"
    uid: 83a12e91-7f8f-4c1e-9fcf-108aa460fa40
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-d.example.internal
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.42.1
    podIPs:
    - ip: 10.48.42.1
    - ip: fd00:10:48::b81
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.46.130/32
      cni.projectcalico.org/podIPs: 10.48.46.130/32,fd00:10:48::e82/128
    creationTimestamp: "2026-11-29T20:28:11Z"
    generation: 1
    name: web-08
    namespace: shop
    resourceVersion: "387"
    uid: 96758992-cac6-4602-8c44-69e9e045ace1
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.46.130
    podIPs:
    - ip: 10.48.46.130
    - ip: fd00:10:48::e82
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.39.194/32
      cni.projectcalico.org/podIPs: 10.48.39.194/32,fd00:10:48::7c2/128
    creationTimestamp: "2026-11-29T20:28:11Z"
    generation: 1
    name: web-09
    namespace: shop
    resourceVersion: "393"
    uid: f326fff4-b8a6-40e9-9e98-fc0a33cb7c9b
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-b
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.39.194
    podIPs:
    - ip: 10.48.39.194
    - ip: fd00:10:48::7c2
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.7.2/32
      cni.projectcalico.org/podIPs: 10.48.7.2/32,fd00:10:48::702/128
    creationTimestamp: "2026-11-29T20:28:12Z"
    generation: 1
    name: web-10
    namespace: shop
    resourceVersion: "399"
    uid: 23c8d4c4-b226-4117-be57-e6326d174085
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-c
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.7.2
    podIPs:
    - ip: 10.48.7.2
    - ip: fd00:10:48::702
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.42.2/32
      cni.projectcalico.org/podIPs: 10.48.42.2/32,fd00:10:48::b82/128
    creationTimestamp: "2026-11-29T20:28:12Z"
    generation: 1
    name: web-11
    namespace: shop
    resourceVersion: "405"
    uid: 2c41a08a-818e-49fb-84a7-a6cbe282a8ab
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-d.example.internal
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.42.2
    podIPs:
    - ip: 10.48.42.2
    - ip: fd00:10:48::b82
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.46.131/32
      cni.projectcalico.org/podIPs: 10.48.46.131/32,fd00:10:48::e83/128
    creationTimestamp: "2026-11-29T20:28:12Z"
    generation: 1
    name: web-12
    namespace: shop
    resourceVersion: "411"
    uid: 742cd544-7bbd-4068-ab47-c479375a4a21
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.46.131
    podIPs:
    - ip: 10.48.46.131
    - ip: fd00:10:48::e83
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.39.195/32
      cni.projectcalico.org/podIPs: 10.48.39.195/32,fd00:10:48::7c3/128
    creationTimestamp: "2026-11-29T20:28:12Z"
    generation: 1
    name: web-13
    namespace: shop
    resourceVersion: "417"
    uid: 35a873cf-fe55-4967-9712-2cdb9b6bc171
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-b
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.39.195
    podIPs:
    - ip: 10.48.39.195
    - ip: fd00:10:48::7c3
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.7.3/32
      cni.projectcalico.org/podIPs: 10.48.7.3/32,fd00:10:48::703/128
    creationTimestamp: "2026-11-29T20:28:12Z"
    generation: 1
    name: web-14
    namespace: shop
    resourceVersion: "423"
    uid: 2fbf2d30-e173-465c-baed-e58f68048630
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-c
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.7.3
    podIPs:
    - ip: 10.48.7.3
    - ip: fd00:10:48::703
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.42.3/32
      cni.projectcalico.org/podIPs: 10.48.42.3/32,fd00:10:48::b83/128
    creationTimestamp: "2026-11-29T20:28:13Z"
    generation: 1
    name: web-15
    namespace: shop
    resourceVersion: "429"
    uid: 931437d1-e30e-4f85-a9d7-e2cf727ef4f1
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-d.example.internal
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.42.3
    podIPs:
    - ip: 10.48.42.3
    - ip: fd00:10:48::b83
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.46.132/32
      cni.projectcalico.org/podIPs: 10.48.46.132/32,fd00:10:48::e84/128
    creationTimestamp: "2026-11-29T20:28:13Z"
    generation: 1
    name: web-16
    namespace: shop
    resourceVersion: "436"
    uid: 56e82fe7-5833-4139-8d12-0a70929d3a0c
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.46.132
    podIPs:
    - ip: 10.48.46.132
    - ip: fd00:10:48::e84
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.39.196/32
      cni.projectcalico.org/podIPs: 10.48.39.196/32,fd00:10:48::7c4/128
    creationTimestamp: "2026-11-29T20:28:13Z"
    generation: 1
    name: web-17
    namespace: shop
    resourceVersion: "442"
    uid: 3b98e6a3-5b46-4005-bf86-70299c71f83f
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-b
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.39.196
    podIPs:
    - ip: 10.48.39.196
    - ip: fd00:10:48::7c4
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.7.4/32
      cni.projectcalico.org/podIPs: 10.48.7.4/32,fd00:10:48::704/128
    creationTimestamp: "2026-11-29T20:28:13Z"
    generation: 1
    name: web-18
    namespace: shop
    resourceVersion: "448"
    uid: b643b1d6-28f7-4b18-aeb0-0670361c6ee6
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-c
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.7.4
    podIPs:
    - ip: 10.48.7.4
    - ip: fd00:10:48::704
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.42.4/32
      cni.projectcalico.org/podIPs: 10.48.42.4/32,fd00:10:48::b84/128
    creationTimestamp: "2026-11-29T20:28:13Z"
    generation: 1
    name: web-19
    namespace: shop
    resourceVersion: "454"
    uid: 4594edd5-4754-45b3-856f-8a24d5513d98
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-d.example.internal
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.42.4
    podIPs:
    - ip: 10.48.42.4
    - ip: fd00:10:48::b84
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.46.133/32
      cni.projectcalico.org/podIPs: 10.48.46.133/32,fd00:10:48::e85/128
    creationTimestamp: "2026-11-29T20:28:14Z"
    generation: 1
    name: web-20
    namespace: shop
    resourceVersion: "460"
    uid: 298b6068-741f-4b7c-8b0c-d3ff9d0e68d2
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.46.133
    podIPs:
    - ip: 10.48.46.133
    - ip: fd00:10:48::e85
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.39.197/32
      cni.projectcalico.org/podIPs: 10.48.39.197/32,fd00:10:48::7c5/128
    creationTimestamp: "2026-11-29T20:28:14Z"
    generation: 1
    name: web-21
    namespace: shop
    resourceVersion: "466"
    uid: d9b6d228-1ef3-43e9-b3ef-2b74ad64d633
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-b
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.39.197
    podIPs:
    - ip: 10.48.39.197
    - ip: fd00:10:48::7c5
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.7.5/32
      cni.projectcalico.org/podIPs: 10.48.7.5/32,fd00:10:48::705/128
    creationTimestamp: "2026-11-29T20:28:14Z"
    generation: 1
    name: web-22
    namespace: shop
    resourceVersion: "473"
    uid: 0e8f5e1e-554e-47f1-8de4-5522da2d2f17
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-c
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.7.5
    podIPs:
    - ip: 10.48.7.5
    - ip: fd00:10:48::705
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.42.5/32
      cni.projectcalico.org/podIPs: 10.48.42.5/32,fd00:10:48::b85/128
    creationTimestamp: "2026-11-29T20:28:14Z"
    generation: 1
    name: web-23
    namespace: shop
    resourceVersion: "479"
    uid: 78277358-c881-4268-a9a7-7d2899dfe85f
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-d.example.internal
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.42.5
    podIPs:
    - ip: 10.48.42.5
    - ip: fd00:10:48::b85
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.46.134/32
      cni.projectcalico.org/podIPs: 10.48.46.134/32,fd00:10:48::e86/128
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 1
    name: web-24
    namespace: shop
    resourceVersion: "485"
    uid: 3516199d-f6c2-474b-9523-18d96544a588
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-a
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.46.134
    podIPs:
    - ip: 10.48.46.134
    - ip: fd00:10:48::e86
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.39.198/32
      cni.projectcalico.org/podIPs: 10.48.39.198/32,fd00:10:48::7c6/128
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 1
    name: web-25
    namespace: shop
    resourceVersion: "491"
    uid: cd5c0455-fee9-45c2-97d4-435735b4eee5
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-b
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.39.198
    podIPs:
    - ip: 10.48.39.198
    - ip: fd00:10:48::7c6
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.7.6/32
      cni.projectcalico.org/podIPs: 10.48.7.6/32,fd00:10:48::706/128
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 1
    name: web-26
    namespace: shop
    resourceVersion: "497"
    uid: a7fa29da-32f2-4d1a-b1d3-52fee97ef308
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-c
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.7.6
    podIPs:
    - ip: 10.48.7.6
    - ip: fd00:10:48::706
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.42.6/32
      cni.projectcalico.org/podIPs: 10.48.42.6/32,fd00:10:48::b86/128
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 1
    name: web-27
    namespace: shop
    resourceVersion: "503"
    uid: d2418f1e-a9d1-4ec3-9b6f-a395484b1568
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-d.example.internal
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.42.6
    podIPs:
    - ip: 10.48.42.6
    - ip: fd00:10:48::b86
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.42.12/32
      cni.projectcalico.org/podIPs: 10.48.42.12/32
    creationTimestamp: "2026-11-29T20:28:21Z"
    generation: 1
    name: win-0
    namespace: shop
    resourceVersion: "672"
    uid: 8501b936-fc01-4b75-9556-2b2d4f19cb19
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-d.example.internal
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.42.12
    podIPs:
    - ip: 10.48.42.12
    qosClass: BestEffort
- apiVersion: v1
  kind: Pod
  metadata:
    annotations:
      cni.projectcalico.org/podIP: 10.48.7.13/32
      cni.projectcalico.org/podIPs: 10.48.7.13/32
    creationTimestamp: "2026-11-29T20:28:20Z"
    generation: 1
    name: virt-launcher-vm-alive-x1
    namespace: vms
    resourceVersion: "638"
    uid: 52afe1f6-28e6-4be6-8d27-371835f547e5
  spec:
    containers:
    - image: example.test/app:1
      imagePullPolicy: IfNotPresent
      name: c
      resources: {}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    enableServiceLinks: true
    nodeName: node-c
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    phase: Running
    podIP: 10.48.7.13
    podIPs:
    - ip: 10.48.7.13
    qosClass: BestEffort
- apiVersion: kubevirt.io/v1
  kind: VirtualMachine
  metadata:
    creationTimestamp: "2026-11-29T20:33:05Z"
    generation: 1
    name: vm-alive
    namespace: vms
    resourceVersion: "758"
    uid: 073b7d30-2e3a-4136-83f0-2c07459b1f3b
  spec:
    runStrategy: Always
- apiVersion: kubevirt.io/v1
  kind: VirtualMachine
  metadata:
    creationTimestamp: "2026-11-29T20:33:05Z"
    generation: 1
    name: vm-stopped
    namespace: vms
    resourceVersion: "759"
    uid: 30051ed2-5f7c-4cf0-a17d-33be3a4f0fcc
  spec:
    runStrategy: Halted
- apiVersion: kubevirt.io/v1
  kind: VirtualMachineInstance
  metadata:
    creationTimestamp: "2026-11-29T20:33:05Z"
    generation: 1
    name: vm-alive
    namespace: vms
    ownerReferences:
    - apiVersion: kubevirt.io/v1
      controller: true
      kind: VirtualMachine
      name: vm-alive
      uid: 6e0e5b0e-0000-4000-8000-000000000001
    resourceVersion: "760"
    uid: 8eda49ea-47d9-462c-a44e-c87636594f49
  spec: {}
  status:
    phase: Running
- apiVersion: crd.projectcalico.org/v1
  kind: IPPool
  metadata:
    annotations:
      projectcalico.org/metadata: '{"creationTimestamp":"2026-11-29T20:28:08Z"}'
    creationTimestamp: "2026-11-29T20:28:08Z"
    generation: 1
    name: default-v4
    resourceVersion: "302"
    uid: 45da7391-7b90-4db3-b028-93f9aba13fd6
  spec:
    allowedUses:
    - Workload
    - Tunnel
    assignmentMode: Automatic
    blockSize: 26
    cidr: 10.48.0.0/18
    ipipMode: Never
    natOutgoing: true
    nodeSelector: all()
    vxlanMode: Never
- apiVersion: crd.projectcalico.org/v1
  kind: IPPool
  metadata:
    annotations:
      projectcalico.org/metadata: '{"creationTimestamp":"2026-11-29T20:28:08Z"}'
    creationTimestamp: "2026-11-29T20:28:08Z"
    generation: 1
    name: default-v6
    resourceVersion: "303"
    uid: 10f9d0a4-c5e0-4dde-b609-a1e1a5436c72
  spec:
    allowedUses:
    - Workload
    - Tunnel
    assignmentMode: Automatic
    blockSize: 122
    cidr: fd00:10:48::/116
    ipipMode: Never
    nodeSelector: all()
    vxlanMode: Never
- apiVersion: crd.projectcalico.org/v1
  kind: IPPool
  metadata:
    annotations:
      projectcalico.org/metadata: '{"creationTimestamp":"2026-11-29T20:28:08Z"}'
    creationTimestamp: "2026-11-29T20:28:08Z"
    generation: 1
    name: old-disabled
    resourceVersion: "307"
    uid: 78e989d9-fc01-4de9-8011-44f483d8eb39
  spec:
    allowedUses:
    - Workload
    - Tunnel
    assignmentMode: Automatic
    blockSize: 26
    cidr: 10.52.0.0/24
    disabled: true
    ipipMode: Never
    natOutgoing: true
    nodeSelector: all()
    vxlanMode: Never
- apiVersion: crd.projectcalico.org/v1
  kind: IPPool
  metadata:
    annotations:
      projectcalico.org/metadata: '{"creationTimestamp":"2026-11-29T20:28:08Z"}'
    creationTimestamp: "2026-11-29T20:28:08Z"
    generation: 1
    name: rack-east
    resourceVersion: "304"
    uid: f6215b6f-c6da-4c8c-89ec-825d03d335f6
  spec:
    allowedUses:
    - Workload
    - Tunnel
    assignmentMode: Automatic
    blockSize: 29
    cidr: 10.49.0.0/28
    ipipMode: Never
    natOutgoing: true
    nodeSelector: rack == 'east'
    vxlanMode: Never
- apiVersion: crd.projectcalico.org/v1
  kind: IPPool
  metadata:
    annotations:
      projectcalico.org/metadata: '{"creationTimestamp":"2026-11-29T20:28:08Z"}'
    creationTimestamp: "2026-11-29T20:28:08Z"
    generation: 1
    name: services
    resourceVersion: "306"
    uid: 17e4ecfe-0fc9-4005-9a28-696a6fa41a4d
  spec:
    allowedUses:
    - LoadBalancer
    assignmentMode: Automatic
    blockSize: 29
    cidr: 10.50.0.0/28
    ipipMode: Never
    nodeSelector: all()
    vxlanMode: Never
- apiVersion: crd.projectcalico.org/v1
  kind: IPPool
  metadata:
    annotations:
      projectcalico.org/metadata: '{"creationTimestamp":"2026-11-29T20:28:08Z"}'
    creationTimestamp: "2026-11-29T20:28:08Z"
    generation: 1
    name: tunnels
    resourceVersion: "305"
    uid: 654c0aa5-ef04-496b-9ebb-a991b9476027
  spec:
    allowedUses:
    - Tunnel
    assignmentMode: Automatic
    blockSize: 29
    cidr: 10.51.0.0/26
    ipipMode: Never
    natOutgoing: true
    nodeSelector: all()
    vxlanMode: Never
- apiVersion: crd.projectcalico.org/v1
  kind: IPReservation
  metadata:
    annotations:
      projectcalico.org/metadata: '{"creationTimestamp":"2026-11-29T20:28:08Z"}'
    creationTimestamp: "2026-11-29T20:28:08Z"
    generation: 1
    name: gateways
    resourceVersion: "308"
    uid: ba7db686-fa9b-424c-bb6b-17e721a3043a
  spec:
    reservedCIDRs:
    - 10.48.0.0/30
    - 10.48.63.255/32
    - 10.49.0.0/31
    - fd00:10:48::/126
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMConfig
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:08Z"
    generation: 2
    name: default
    resourceVersion: "682"
    uid: 92b6f6fd-1b13-47fe-b4f6-b11a9a45d092
  spec:
    autoAllocateBlocks: true
    ipCooldownSeconds: 120
    strictAffinity: false
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: 2026-11-29T20:28:10Z
    generation: 18
    name: 10-48-39-192-26
    resourceVersion: '751'
    uid: 7d95fe30-8bf3-44e6-94dc-be51defa040d
  spec:
    affinity: host:node-b
    affinityClaimTime: 2026-11-29T20:28:10Z
    allocations:
    - 0
    - 1
    - 2
    - 3
    - 4
    - 5
    - 6
    - 7
    - 8
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    attributes:
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc002
      secondary:
        namespace: shop
        node: node-b
        pod: web-01
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc006
      secondary:
        namespace: shop
        node: node-b
        pod: web-05
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00a
      secondary:
        namespace: shop
        node: node-b
        pod: web-09
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00e
      secondary:
        namespace: shop
        node: node-b
        pod: web-13
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc012
      secondary:
        namespace: shop
        node: node-b
        pod: web-17
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc016
      secondary:
        namespace: shop
        node: node-b
        pod: web-21
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01a
      secondary:
        namespace: shop
        node: node-b
        pod: web-25
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: ipip-tunnel-addr-node-b
      secondary:
        node: node-b
        type: ipipTunnelAddress
    - handle_id: vxlan-tunnel-addr-node-b
      secondary:
        node: node-b
        type: vxlanTunnelAddress
    cidr: 10.48.39.192/26
    deleted: false
    sequenceNumber: 1795984090259238840
    sequenceNumberForAllocation:
      '0': 1795984090259238821
      '1': 1795984090259238822
      '2': 1795984090259238823
      '3': 1795984090259238824
      '4': 1795984090259238825
      '5': 1795984090259238826
      '6': 1795984090259238827
      '7': 1795984090259238828
      '8': 1795984090259238829
    strictAffinity: false
    unallocated:
    - 15
    - 16
    - 17
    - 18
    - 19
    - 20
    - 21
    - 22
    - 23
    - 24
    - 25
    - 26
    - 27
    - 28
    - 29
    - 30
    - 31
    - 32
    - 33
    - 34
    - 35
    - 36
    - 37
    - 38
    - 39
    - 40
    - 41
    - 42
    - 43
    - 44
    - 45
    - 46
    - 47
    - 48
    - 49
    - 50
    - 51
    - 52
    - 53
    - 54
    - 55
    - 56
    - 57
    - 58
    - 59
    - 60
    - 61
    - 62
    - 63
    - 14
    - 9
    - 10
    - 11
    - 12
    - 13
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: 2026-11-29T20:28:10Z
    generation: 13
    name: 10-48-42-0-26
    resourceVersion: '670'
    uid: 22843c99-c438-43fe-957e-4de845ab035a
  spec:
    affinity: host:node-d.example.internal
    affinityClaimTime: 2026-11-29T20:28:10Z
    allocations:
    - 0
    - 1
    - 2
    - 3
    - 4
    - 5
    - 6
    - 7
    - 8
    - null
    - 9
    - 9
    - 10
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    attributes:
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc004
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-03
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc008
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-07
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00c
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-11
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc010
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-15
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc014
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-19
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc018
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-23
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01c
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-27
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: ipip-tunnel-addr-node-d.example.internal
      secondary:
        node: node-d.example.internal
        type: ipipTunnelAddress
    - handle_id: vxlan-tunnel-addr-node-d.example.internal
      secondary:
        node: node-d.example.internal
        type: vxlanTunnelAddress
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc034
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: multus
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc03e
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: win-0
    cidr: 10.48.42.0/26
    deleted: false
    sequenceNumber: 1795984090663896326
    sequenceNumberForAllocation:
      '0': 1795984090663896312
      '1': 1795984090663896313
      '10': 1795984090663896322
      '11': 1795984090663896322
      '12': 1795984090663896323
      '2': 1795984090663896314
      '3': 1795984090663896315
      '4': 1795984090663896316
      '5': 1795984090663896317
      '6': 1795984090663896318
      '7': 1795984090663896319
      '8': 1795984090663896320
    strictAffinity: false
    unallocated:
    - 13
    - 14
    - 15
    - 16
    - 17
    - 18
    - 19
    - 20
    - 21
    - 22
    - 23
    - 24
    - 25
    - 26
    - 27
    - 28
    - 29
    - 30
    - 31
    - 32
    - 33
    - 34
    - 35
    - 36
    - 37
    - 38
    - 39
    - 40
    - 41
    - 42
    - 43
    - 44
    - 45
    - 46
    - 47
    - 48
    - 49
    - 50
    - 51
    - 52
    - 53
    - 54
    - 55
    - 56
    - 57
    - 58
    - 59
    - 60
    - 61
    - 62
    - 63
    - 9
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: 2026-11-29T20:28:10Z
    generation: 18
    name: 10-48-46-128-26
    resourceVersion: '632'
    uid: f589ddc7-523c-4592-8757-54144b40d09f
  spec:
    affinity: host:node-a
    affinityClaimTime: 2026-11-29T20:28:10Z
    allocations:
    - 0
    - 1
    - 2
    - 3
    - 4
    - 5
    - 6
    - 7
    - 8
    - null
    - null
    - null
    - 9
    - null
    - 10
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    attributes:
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc001
      secondary:
        namespace: shop
        node: node-a
        pod: web-00
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc005
      secondary:
        namespace: shop
        node: node-a
        pod: web-04
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc009
      secondary:
        namespace: shop
        node: node-a
        pod: web-08
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00d
      secondary:
        namespace: shop
        node: node-a
        pod: web-12
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc011
      secondary:
        namespace: shop
        node: node-a
        pod: web-16
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc015
      secondary:
        namespace: shop
        node: node-a
        pod: web-20
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc019
      secondary:
        namespace: shop
        node: node-a
        pod: web-24
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: ipip-tunnel-addr-node-a
      secondary:
        node: node-a
        type: ipipTunnelAddress
    - handle_id: vxlan-tunnel-addr-node-a
      secondary:
        node: node-a
        type: vxlanTunnelAddress
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc02e
      secondary:
        namespace: shop
        node: node-a
        pod: db-1
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc033
      secondary:
        namespace: shop
        node: node-a
        pod: half-stuck
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    cidr: 10.48.46.128/26
    deleted: false
    sequenceNumber: 1795984090102825485
    sequenceNumberForAllocation:
      '0': 1795984090102825466
      '1': 1795984090102825467
      '12': 1795984090102825478
      '14': 1795984090102825480
      '2': 1795984090102825468
      '3': 1795984090102825469
      '4': 1795984090102825470
      '5': 1795984090102825471
      '6': 1795984090102825472
      '7': 1795984090102825473
      '8': 1795984090102825474
    strictAffinity: false
    unallocated:
    - 17
    - 18
    - 19
    - 20
    - 21
    - 22
    - 23
    - 24
    - 25
    - 26
    - 27
    - 28
    - 29
    - 30
    - 31
    - 32
    - 33
    - 34
    - 35
    - 36
    - 37
    - 38
    - 39
    - 40
    - 41
    - 42
    - 43
    - 44
    - 45
    - 46
    - 47
    - 48
    - 49
    - 50
    - 51
    - 52
    - 53
    - 54
    - 55
    - 56
    - 57
    - 58
    - 59
    - 60
    - 61
    - 62
    - 63
    - 9
    - 10
    - 11
    - 13
    - 15
    - 16
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: 2026-11-29T20:28:10Z
    generation: 20
    name: 10-48-7-0-26
    resourceVersion: '688'
    uid: 93eb034d-ea16-4441-88c7-b4678722a8d0
  spec:
    affinity: host:node-c
    affinityClaimTime: 2026-11-29T20:28:10Z
    allocations:
    - 0
    - 1
    - 2
    - 3
    - 4
    - 5
    - 6
    - 7
    - 8
    - 9
    - null
    - 10
    - 11
    - 12
    - null
    - 13
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    attributes:
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc003
      secondary:
        namespace: shop
        node: node-c
        pod: web-02
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc007
      secondary:
        namespace: shop
        node: node-c
        pod: web-06
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00b
      secondary:
        namespace: shop
        node: node-c
        pod: web-10
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00f
      secondary:
        namespace: shop
        node: node-c
        pod: web-14
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc013
      secondary:
        namespace: shop
        node: node-c
        pod: web-18
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc017
      secondary:
        namespace: shop
        node: node-c
        pod: web-22
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01b
      secondary:
        namespace: shop
        node: node-c
        pod: web-26
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: ipip-tunnel-addr-node-c
      secondary:
        node: node-c
        type: ipipTunnelAddress
    - handle_id: vxlan-tunnel-addr-node-c
      secondary:
        node: node-c
        type: vxlanTunnelAddress
    - handle_id: wireguard-tunnel-addr-node-c
      secondary:
        node: node-c
        type: wireguardTunnelAddress
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc02c
      secondary:
        namespace: shop
        node: node-c
        pod: db-0
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc032
      secondary:
        namespace: batch
        node: node-c
        pod: starting
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.vmi.vms.vm-alive
      secondary:
        namespace: vms
        node: node-c
        pod: virt-launcher-vm-alive-x1
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
        vm-uid: vmuid-vm-alive
        vmi-name: vm-alive
        vmi-uid: uid-vm-alive
    - handle_id: k8s-pod-network.vmi.vms.vm-stopped
    cidr: 10.48.7.0/26
    deleted: false
    sequenceNumber: 1795984090458853769
    sequenceNumberForAllocation:
      '0': 1795984090458853747
      '1': 1795984090458853748
      '11': 1795984090458853758
      '12': 1795984090458853759
      '13': 1795984090458853760
      '15': 1795984090458853762
      '2': 1795984090458853749
      '3': 1795984090458853750
      '4': 1795984090458853751
      '5': 1795984090458853752
      '6': 1795984090458853753
      '7': 1795984090458853754
      '8': 1795984090458853755
      '9': 1795984090458853756
    strictAffinity: false
    unallocated:
    - 17
    - 18
    - 19
    - 20
    - 21
    - 22
    - 23
    - 24
    - 25
    - 26
    - 27
    - 28
    - 29
    - 30
    - 31
    - 32
    - 33
    - 34
    - 35
    - 36
    - 37
    - 38
    - 39
    - 40
    - 41
    - 42
    - 43
    - 44
    - 45
    - 46
    - 47
    - 48
    - 49
    - 50
    - 51
    - 52
    - 53
    - 54
    - 55
    - 56
    - 57
    - 58
    - 59
    - 60
    - 61
    - 62
    - 63
    - 16
    - 10
    - 14
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 3
    name: 10-49-0-0-29
    resourceVersion: "539"
    uid: 99defa3a-9dae-4743-9707-afc2acc68f48
  spec:
    affinity: host:node-b
    affinityClaimTime: "2026-11-29T20:28:16Z"
    allocations:
    - null
    - null
    - 0
    - 1
    - null
    - null
    - null
    - null
    attributes:
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc020
      secondary:
        namespace: shop
        node: node-b
        pod: rack-03
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc024
      secondary:
        namespace: shop
        node: node-b
        pod: rack-07
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    cidr: 10.49.0.0/29
    deleted: false
    sequenceNumber: 1795984096007418342
    sequenceNumberForAllocation:
      "2": 1795984096007418340
      "3": 1795984096007418341
    strictAffinity: false
    unallocated:
    - 0
    - 1
    - 4
    - 5
    - 6
    - 7
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 8
    name: 10-49-0-8-29
    resourceVersion: "543"
    uid: b1800180-4b98-458a-9b9d-99f7e99c1d14
  spec:
    affinity: host:node-a
    affinityClaimTime: "2026-11-29T20:28:15Z"
    allocations:
    - 0
    - 1
    - 2
    - 3
    - 4
    - 5
    - 6
    - null
    attributes:
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01d
      secondary:
        namespace: shop
        node: node-a
        pod: rack-00
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01e
      secondary:
        namespace: shop
        node: node-a
        pod: rack-01
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01f
      secondary:
        namespace: shop
        node: node-a
        pod: rack-02
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc021
      secondary:
        namespace: shop
        node: node-a
        pod: rack-04
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc022
      secondary:
        namespace: shop
        node: node-a
        pod: rack-05
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc023
      secondary:
        namespace: shop
        node: node-a
        pod: rack-06
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc025
      secondary:
        namespace: shop
        node: node-a
        pod: rack-08
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    cidr: 10.49.0.8/29
    deleted: false
    sequenceNumber: 1795984095708415676
    sequenceNumberForAllocation:
      "0": 1795984095708415669
      "1": 1795984095708415670
      "2": 1795984095708415671
      "3": 1795984095708415672
      "4": 1795984095708415673
      "5": 1795984095708415674
      "6": 1795984095708415675
    strictAffinity: false
    unallocated:
    - 7
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:21Z"
    generation: 2
    name: 10-50-0-8-29
    resourceVersion: "662"
    uid: cceec254-16f5-44d4-869f-e1a3a0b82d20
  spec:
    affinity: virtual:load-balancer
    affinityClaimTime: "2026-11-29T20:28:21Z"
    allocations:
    - 0
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    attributes:
    - handle_id: lb-1a2b3c4d1a2b3c4d1a2b3c4d
      secondary:
        namespace: shop
        service: front
        type: loadBalancer
    cidr: 10.50.0.8/29
    deleted: false
    sequenceNumber: 1795984101036537358
    sequenceNumberForAllocation:
      "0": 1795984101036537357
    strictAffinity: false
    unallocated:
    - 1
    - 2
    - 3
    - 4
    - 5
    - 6
    - 7
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: 2026-11-29T20:28:10Z
    generation: 10
    name: fd00-10-48--700-122
    resourceVersion: '618'
    uid: c933fb2f-f654-4ef1-a892-827b1ea4189e
  spec:
    affinity: host:node-c
    affinityClaimTime: 2026-11-29T20:28:10Z
    allocations:
    - 0
    - 1
    - 2
    - 3
    - 4
    - 5
    - 6
    - null
    - 7
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    attributes:
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc003
      secondary:
        namespace: shop
        node: node-c
        pod: web-02
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc007
      secondary:
        namespace: shop
        node: node-c
        pod: web-06
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00b
      secondary:
        namespace: shop
        node: node-c
        pod: web-10
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00f
      secondary:
        namespace: shop
        node: node-c
        pod: web-14
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc013
      secondary:
        namespace: shop
        node: node-c
        pod: web-18
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc017
      secondary:
        namespace: shop
        node: node-c
        pod: web-22
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01b
      secondary:
        namespace: shop
        node: node-c
        pod: web-26
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc032
      secondary:
        namespace: batch
        node: node-c
        pod: starting
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    cidr: fd00:10:48::700/122
    deleted: false
    sequenceNumber: 1795984090563413096
    sequenceNumberForAllocation:
      '0': 1795984090563413085
      '1': 1795984090563413086
      '2': 1795984090563413087
      '3': 1795984090563413088
      '4': 1795984090563413089
      '5': 1795984090563413090
      '6': 1795984090563413091
      '8': 1795984090563413093
    strictAffinity: false
    unallocated:
    - 9
    - 10
    - 11
    - 12
    - 13
    - 14
    - 15
    - 16
    - 17
    - 18
    - 19
    - 20
    - 21
    - 22
    - 23
    - 24
    - 25
    - 26
    - 27
    - 28
    - 29
    - 30
    - 31
    - 32
    - 33
    - 34
    - 35
    - 36
    - 37
    - 38
    - 39
    - 40
    - 41
    - 42
    - 43
    - 44
    - 45
    - 46
    - 47
    - 48
    - 49
    - 50
    - 51
    - 52
    - 53
    - 54
    - 55
    - 56
    - 57
    - 58
    - 59
    - 60
    - 61
    - 62
    - 63
    - 7
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: 2026-11-29T20:28:10Z
    generation: 11
    name: fd00-10-48--7c0-122
    resourceVersion: '683'
    uid: 4c3e66e2-f576-4a72-af88-125bc3147b04
  spec:
    affinity: host:node-b
    affinityClaimTime: 2026-11-29T20:28:10Z
    allocations:
    - 0
    - 1
    - 2
    - 3
    - 4
    - 5
    - 6
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    attributes:
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc002
      secondary:
        namespace: shop
        node: node-b
        pod: web-01
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc006
      secondary:
        namespace: shop
        node: node-b
        pod: web-05
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00a
      secondary:
        namespace: shop
        node: node-b
        pod: web-09
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00e
      secondary:
        namespace: shop
        node: node-b
        pod: web-13
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc012
      secondary:
        namespace: shop
        node: node-b
        pod: web-17
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc016
      secondary:
        namespace: shop
        node: node-b
        pod: web-21
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01a
      secondary:
        namespace: shop
        node: node-b
        pod: web-25
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    cidr: fd00:10:48::7c0/122
    deleted: false
    sequenceNumber: 1795984090361002552
    sequenceNumberForAllocation:
      '0': 1795984090361002539
      '1': 1795984090361002540
      '2': 1795984090361002541
      '3': 1795984090361002542
      '4': 1795984090361002543
      '5': 1795984090361002544
      '6': 1795984090361002545
    strictAffinity: false
    unallocated:
    - 9
    - 10
    - 11
    - 12
    - 13
    - 14
    - 15
    - 16
    - 17
    - 18
    - 19
    - 20
    - 21
    - 22
    - 23
    - 24
    - 25
    - 26
    - 27
    - 28
    - 29
    - 30
    - 31
    - 32
    - 33
    - 34
    - 35
    - 36
    - 37
    - 38
    - 39
    - 40
    - 41
    - 42
    - 43
    - 44
    - 45
    - 46
    - 47
    - 48
    - 49
    - 50
    - 51
    - 52
    - 53
    - 54
    - 55
    - 56
    - 57
    - 58
    - 59
    - 60
    - 61
    - 62
    - 63
    - 8
    - 7
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: 2026-11-29T20:28:10Z
    generation: 9
    name: fd00-10-48--b80-122
    resourceVersion: '586'
    uid: 395b443d-bbf4-4672-a7df-e054e1c35de9
  spec:
    affinity: host:node-d.example.internal
    affinityClaimTime: 2026-11-29T20:28:10Z
    allocations:
    - 0
    - 1
    - 2
    - 3
    - 4
    - 5
    - 6
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    attributes:
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc004
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-03
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc008
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-07
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00c
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-11
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc010
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-15
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc014
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-19
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc018
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-23
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01c
      secondary:
        namespace: shop
        node: node-d.example.internal
        pod: web-27
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    cidr: fd00:10:48::b80/122
    deleted: false
    sequenceNumber: 1795984090776747491
    sequenceNumberForAllocation:
      '0': 1795984090776747481
      '1': 1795984090776747482
      '2': 1795984090776747483
      '3': 1795984090776747484
      '4': 1795984090776747485
      '5': 1795984090776747486
      '6': 1795984090776747487
    strictAffinity: false
    unallocated:
    - 8
    - 9
    - 10
    - 11
    - 12
    - 13
    - 14
    - 15
    - 16
    - 17
    - 18
    - 19
    - 20
    - 21
    - 22
    - 23
    - 24
    - 25
    - 26
    - 27
    - 28
    - 29
    - 30
    - 31
    - 32
    - 33
    - 34
    - 35
    - 36
    - 37
    - 38
    - 39
    - 40
    - 41
    - 42
    - 43
    - 44
    - 45
    - 46
    - 47
    - 48
    - 49
    - 50
    - 51
    - 52
    - 53
    - 54
    - 55
    - 56
    - 57
    - 58
    - 59
    - 60
    - 61
    - 62
    - 63
    - 7
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMBlock
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: 2026-11-29T20:28:10Z
    generation: 11
    name: fd00-10-48--e80-122
    resourceVersion: '623'
    uid: edf3cfcc-eaea-44b1-b9d4-2d553dea1d44
  spec:
    affinity: host:node-a
    affinityClaimTime: 2026-11-29T20:28:10Z
    allocations:
    - 0
    - 1
    - 2
    - 3
    - 4
    - 5
    - 6
    - null
    - null
    - 7
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    - null
    attributes:
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc001
      secondary:
        namespace: shop
        node: node-a
        pod: web-00
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc005
      secondary:
        namespace: shop
        node: node-a
        pod: web-04
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc009
      secondary:
        namespace: shop
        node: node-a
        pod: web-08
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00d
      secondary:
        namespace: shop
        node: node-a
        pod: web-12
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc011
      secondary:
        namespace: shop
        node: node-a
        pod: web-16
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc015
      secondary:
        namespace: shop
        node: node-a
        pod: web-20
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc019
      secondary:
        namespace: shop
        node: node-a
        pod: web-24
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    - handle_id: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc033
      secondary:
        namespace: shop
        node: node-a
        pod: half-stuck
        timestamp: 2026-11-01 08:00:00.000000000 +0000 UTC
    cidr: fd00:10:48::e80/122
    deleted: false
    sequenceNumber: 1795984090160371075
    sequenceNumberForAllocation:
      '0': 1795984090160371063
      '1': 1795984090160371064
      '2': 1795984090160371065
      '3': 1795984090160371066
      '4': 1795984090160371067
      '5': 1795984090160371068
      '6': 1795984090160371069
      '9': 1795984090160371072
    strictAffinity: false
    unallocated:
    - 10
    - 11
    - 12
    - 13
    - 14
    - 15
    - 16
    - 17
    - 18
    - 19
    - 20
    - 21
    - 22
    - 23
    - 24
    - 25
    - 26
    - 27
    - 28
    - 29
    - 30
    - 31
    - 32
    - 33
    - 34
    - 35
    - 36
    - 37
    - 38
    - 39
    - 40
    - 41
    - 42
    - 43
    - 44
    - 45
    - 46
    - 47
    - 48
    - 49
    - 50
    - 51
    - 52
    - 53
    - 54
    - 55
    - 56
    - 57
    - 58
    - 59
    - 60
    - 61
    - 62
    - 63
    - 7
    - 8
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"virtual","projectcalico.org/hostname-hash":"TAU2RK2F2FG7MIS72DPZYC6FJ3U3BIWIDZAMUTQY7ZXMSKQZ5GSQ","projectcalico.org/ip-version":"4"}}'
    creationTimestamp: "2026-11-29T20:28:21Z"
    generation: 2
    labels:
      projectcalico.org/affinity-type: virtual
      projectcalico.org/hostname-hash: TAU2RK2F2FG7MIS72DPZYC6FJ3U3BIWIDZAMUTQY7ZXMSKQZ5GSQ
      projectcalico.org/ip-version: "4"
    name: load-balancer-10-50-0-8-29
    resourceVersion: "660"
    uid: 696002aa-21fd-4993-9b2c-a9b4ae69b340
  spec:
    cidr: 10.50.0.8/29
    deleted: "false"
    node: load-balancer
    state: confirmed
    type: virtual
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"host","projectcalico.org/hostname-hash":"PY3TQE2E3XMTETLM2MJO3UITKPFB27YUJ4T4E5XGPEJON3SM4QAA","projectcalico.org/ip-version":"4"}}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 2
    labels:
      projectcalico.org/affinity-type: host
      projectcalico.org/hostname-hash: PY3TQE2E3XMTETLM2MJO3UITKPFB27YUJ4T4E5XGPEJON3SM4QAA
      projectcalico.org/ip-version: "4"
    name: node-a-10-48-46-128-26
    resourceVersion: "312"
    uid: 9e245362-eed8-4054-a698-3e414499ab32
  spec:
    cidr: 10.48.46.128/26
    deleted: "false"
    node: node-a
    state: confirmed
    type: host
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"host","projectcalico.org/hostname-hash":"PY3TQE2E3XMTETLM2MJO3UITKPFB27YUJ4T4E5XGPEJON3SM4QAA","projectcalico.org/ip-version":"4"}}'
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 2
    labels:
      projectcalico.org/affinity-type: host
      projectcalico.org/hostname-hash: PY3TQE2E3XMTETLM2MJO3UITKPFB27YUJ4T4E5XGPEJON3SM4QAA
      projectcalico.org/ip-version: "4"
    name: node-a-10-49-0-8-29
    resourceVersion: "506"
    uid: ac5cd7eb-2875-49bd-b65e-ac72b03a11d4
  spec:
    cidr: 10.49.0.8/29
    deleted: "false"
    node: node-a
    state: confirmed
    type: host
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"host","projectcalico.org/hostname-hash":"PY3TQE2E3XMTETLM2MJO3UITKPFB27YUJ4T4E5XGPEJON3SM4QAA","projectcalico.org/ip-version":"6"}}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 2
    labels:
      projectcalico.org/affinity-type: host
      projectcalico.org/hostname-hash: PY3TQE2E3XMTETLM2MJO3UITKPFB27YUJ4T4E5XGPEJON3SM4QAA
      projectcalico.org/ip-version: "6"
    name: node-a-fd00-10-48--e80-122
    resourceVersion: "317"
    uid: 7fe8a291-e710-40f1-b16e-3cd92b5ed21b
  spec:
    cidr: fd00:10:48::e80/122
    deleted: "false"
    node: node-a
    state: confirmed
    type: host
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"host","projectcalico.org/hostname-hash":"CMAXSCEQN2FQX6QTO46RNUSW2SYX5B4KAJRNYFFLLCEBP5WWXSDA","projectcalico.org/ip-version":"4"}}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 2
    labels:
      projectcalico.org/affinity-type: host
      projectcalico.org/hostname-hash: CMAXSCEQN2FQX6QTO46RNUSW2SYX5B4KAJRNYFFLLCEBP5WWXSDA
      projectcalico.org/ip-version: "4"
    name: node-b-10-48-39-192-26
    resourceVersion: "324"
    uid: 99576b1a-0ee4-462c-8342-b2571e1de4f2
  spec:
    cidr: 10.48.39.192/26
    deleted: "false"
    node: node-b
    state: confirmed
    type: host
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"host","projectcalico.org/hostname-hash":"CMAXSCEQN2FQX6QTO46RNUSW2SYX5B4KAJRNYFFLLCEBP5WWXSDA","projectcalico.org/ip-version":"4"}}'
    creationTimestamp: "2026-11-29T20:33:05Z"
    generation: 1
    labels:
      projectcalico.org/affinity-type: host
      projectcalico.org/hostname-hash: CMAXSCEQN2FQX6QTO46RNUSW2SYX5B4KAJRNYFFLLCEBP5WWXSDA
      projectcalico.org/ip-version: "4"
    name: node-b-10-48-61-0-26
    resourceVersion: "756"
    uid: a3876bfc-7b1f-4aca-8290-500cef0cca85
  spec:
    cidr: 10.48.61.0/26
    deleted: "false"
    node: node-b
    state: confirmed
    type: host
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"host","projectcalico.org/hostname-hash":"CMAXSCEQN2FQX6QTO46RNUSW2SYX5B4KAJRNYFFLLCEBP5WWXSDA","projectcalico.org/ip-version":"4"}}'
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 2
    labels:
      projectcalico.org/affinity-type: host
      projectcalico.org/hostname-hash: CMAXSCEQN2FQX6QTO46RNUSW2SYX5B4KAJRNYFFLLCEBP5WWXSDA
      projectcalico.org/ip-version: "4"
    name: node-b-10-49-0-0-29
    resourceVersion: "521"
    uid: a515d99d-9b69-4aef-a9b8-532f2c135806
  spec:
    cidr: 10.49.0.0/29
    deleted: "false"
    node: node-b
    state: confirmed
    type: host
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"host","projectcalico.org/hostname-hash":"CMAXSCEQN2FQX6QTO46RNUSW2SYX5B4KAJRNYFFLLCEBP5WWXSDA","projectcalico.org/ip-version":"6"}}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 2
    labels:
      projectcalico.org/affinity-type: host
      projectcalico.org/hostname-hash: CMAXSCEQN2FQX6QTO46RNUSW2SYX5B4KAJRNYFFLLCEBP5WWXSDA
      projectcalico.org/ip-version: "6"
    name: node-b-fd00-10-48--7c0-122
    resourceVersion: "329"
    uid: 2fb60536-fa1a-47e4-9ee7-75820e43404e
  spec:
    cidr: fd00:10:48::7c0/122
    deleted: "false"
    node: node-b
    state: confirmed
    type: host
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"host","projectcalico.org/hostname-hash":"MXBEUXMOL5FOJTJEOKJLEID3UGN6EUR7H4ZHOXUXNEY43MKQ6AMQ","projectcalico.org/ip-version":"4"}}'
    creationTimestamp: "2026-11-29T20:33:05Z"
    generation: 1
    labels:
      projectcalico.org/affinity-type: host
      projectcalico.org/hostname-hash: MXBEUXMOL5FOJTJEOKJLEID3UGN6EUR7H4ZHOXUXNEY43MKQ6AMQ
      projectcalico.org/ip-version: "4"
    name: node-c-10-48-60-0-26
    resourceVersion: "755"
    uid: ff85f613-d3ea-4551-81ca-9f950fd524a3
  spec:
    cidr: 10.48.60.0/26
    deleted: "false"
    node: node-c
    state: pending
    type: host
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"host","projectcalico.org/hostname-hash":"MXBEUXMOL5FOJTJEOKJLEID3UGN6EUR7H4ZHOXUXNEY43MKQ6AMQ","projectcalico.org/ip-version":"4"}}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 2
    labels:
      projectcalico.org/affinity-type: host
      projectcalico.org/hostname-hash: MXBEUXMOL5FOJTJEOKJLEID3UGN6EUR7H4ZHOXUXNEY43MKQ6AMQ
      projectcalico.org/ip-version: "4"
    name: node-c-10-48-7-0-26
    resourceVersion: "336"
    uid: 998792c0-0dcf-4788-bc3e-a11c436b075e
  spec:
    cidr: 10.48.7.0/26
    deleted: "false"
    node: node-c
    state: confirmed
    type: host
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"host","projectcalico.org/hostname-hash":"MXBEUXMOL5FOJTJEOKJLEID3UGN6EUR7H4ZHOXUXNEY43MKQ6AMQ","projectcalico.org/ip-version":"6"}}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 2
    labels:
      projectcalico.org/affinity-type: host
      projectcalico.org/hostname-hash: MXBEUXMOL5FOJTJEOKJLEID3UGN6EUR7H4ZHOXUXNEY43MKQ6AMQ
      projectcalico.org/ip-version: "6"
    name: node-c-fd00-10-48--700-122
    resourceVersion: "341"
    uid: 58f3195a-9fc4-488a-9ee6-ce3f7713842f
  spec:
    cidr: fd00:10:48::700/122
    deleted: "false"
    node: node-c
    state: confirmed
    type: host
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"host","projectcalico.org/hostname-hash":"NKKQDTLWDYFWDM5S6AGTA6G6AOCPWRWC5TCV33ZMS7JU77ARNZYA","projectcalico.org/ip-version":"4"}}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 2
    labels:
      projectcalico.org/affinity-type: host
      projectcalico.org/hostname-hash: NKKQDTLWDYFWDM5S6AGTA6G6AOCPWRWC5TCV33ZMS7JU77ARNZYA
      projectcalico.org/ip-version: "4"
    name: node-d.example.internal-10-48-42-0-26
    resourceVersion: "348"
    uid: 5bedeeed-a309-4f5a-b45e-734724e52c1d
  spec:
    cidr: 10.48.42.0/26
    deleted: "false"
    node: node-d.example.internal
    state: confirmed
    type: host
- apiVersion: crd.projectcalico.org/v1
  kind: BlockAffinity
  metadata:
    annotations:
      projectcalico.org/metadata: '{"labels":{"projectcalico.org/affinity-type":"host","projectcalico.org/hostname-hash":"NKKQDTLWDYFWDM5S6AGTA6G6AOCPWRWC5TCV33ZMS7JU77ARNZYA","projectcalico.org/ip-version":"6"}}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 2
    labels:
      projectcalico.org/affinity-type: host
      projectcalico.org/hostname-hash: NKKQDTLWDYFWDM5S6AGTA6G6AOCPWRWC5TCV33ZMS7JU77ARNZYA
      projectcalico.org/ip-version: "6"
    name: node-d.example.internal-fd00-10-48--b80-122
    resourceVersion: "353"
    uid: be44109e-fa63-44fb-869d-e6ba95d42776
  spec:
    cidr: fd00:10:48::b80/122
    deleted: "false"
    node: node-d.example.internal
    state: confirmed
    type: host
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:17Z"
    generation: 1
    name: ipip-tunnel-addr-node-a
    resourceVersion: "567"
    uid: fb167986-7cfa-41ab-b933-105c4c5a2e65
  spec:
    block:
      10.48.46.128/26: 1
    deleted: false
    handleID: ipip-tunnel-addr-node-a
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: ipip-tunnel-addr-node-b
    resourceVersion: "546"
    uid: c0f3637e-2177-404c-bcae-76a736c731a6
  spec:
    block:
      10.48.39.192/26: 1
    deleted: false
    handleID: ipip-tunnel-addr-node-b
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: ipip-tunnel-addr-node-c
    resourceVersion: "550"
    uid: 4f02df2a-e28f-4427-97af-bd5e3fd12a73
  spec:
    block:
      10.48.7.0/26: 1
    deleted: false
    handleID: ipip-tunnel-addr-node-c
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:17Z"
    generation: 1
    name: ipip-tunnel-addr-node-d.example.internal
    resourceVersion: "556"
    uid: 250c9cfa-4bd7-432d-b389-7ce1c855a4f6
  spec:
    block:
      10.48.42.0/26: 1
    deleted: false
    handleID: ipip-tunnel-addr-node-d.example.internal
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc001
    resourceVersion: "318"
    uid: a6db7369-5cbc-455d-b810-ff5c949f3822
  spec:
    block:
      10.48.46.128/26: 1
      fd00:10:48::e80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc001
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc002
    resourceVersion: "330"
    uid: 5da8d0f1-4503-4fc2-87ac-3579bbcabdf1
  spec:
    block:
      10.48.39.192/26: 1
      fd00:10:48::7c0/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc002
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 3
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc003
    resourceVersion: "752"
    uid: de450740-2b96-48e3-9421-d6710c591023
  spec:
    block:
      10.48.7.0/26: 2
      fd00:10:48::700/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc003
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc004
    resourceVersion: "354"
    uid: e0715554-a9da-472d-9123-3040cf7011fb
  spec:
    block:
      10.48.42.0/26: 1
      fd00:10:48::b80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc004
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:10Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc005
    resourceVersion: "360"
    uid: 423c6e80-4a02-4fbf-8830-61faf65ed07c
  spec:
    block:
      10.48.46.128/26: 1
      fd00:10:48::e80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc005
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:11Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc006
    resourceVersion: "366"
    uid: dcf79418-f18e-46d1-950b-240e7fcd32bb
  spec:
    block:
      10.48.39.192/26: 1
      fd00:10:48::7c0/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc006
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:11Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc007
    resourceVersion: "372"
    uid: 2399c7f1-9585-461f-bc3e-5c0a05766c23
  spec:
    block:
      10.48.7.0/26: 1
      fd00:10:48::700/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc007
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:11Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc008
    resourceVersion: "378"
    uid: e989f850-e107-42ee-a757-ad32e535af12
  spec:
    block:
      10.48.42.0/26: 1
      fd00:10:48::b80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc008
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:11Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc009
    resourceVersion: "384"
    uid: 5d284ab3-e350-4c06-8a69-123dd5f3cbed
  spec:
    block:
      10.48.46.128/26: 1
      fd00:10:48::e80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc009
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:11Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00a
    resourceVersion: "390"
    uid: 70f4e3f7-a345-4830-9539-d4cfa49f7e8b
  spec:
    block:
      10.48.39.192/26: 1
      fd00:10:48::7c0/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00a
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:12Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00b
    resourceVersion: "396"
    uid: f51dc24e-56ac-4c3f-b320-534ca746168b
  spec:
    block:
      10.48.7.0/26: 1
      fd00:10:48::700/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00b
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:12Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00c
    resourceVersion: "402"
    uid: d8fe49ab-f756-4b1f-beba-f8ede3f37821
  spec:
    block:
      10.48.42.0/26: 1
      fd00:10:48::b80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00c
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:12Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00d
    resourceVersion: "408"
    uid: ba53e184-9109-4ac4-9bba-e6fb023ef975
  spec:
    block:
      10.48.46.128/26: 1
      fd00:10:48::e80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00d
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:12Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00e
    resourceVersion: "414"
    uid: 42282873-7199-4504-868a-98ef90bc1fc3
  spec:
    block:
      10.48.39.192/26: 1
      fd00:10:48::7c0/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00e
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:12Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00f
    resourceVersion: "420"
    uid: be5a798a-e677-4f8d-a935-e78146909e3b
  spec:
    block:
      10.48.7.0/26: 1
      fd00:10:48::700/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc00f
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:13Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc010
    resourceVersion: "426"
    uid: bfc292f8-b84c-4fb7-b3f3-57c934fe4e9d
  spec:
    block:
      10.48.42.0/26: 1
      fd00:10:48::b80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc010
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:13Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc011
    resourceVersion: "433"
    uid: 5e452c80-cf46-48a8-a14f-6b38fb3acc7b
  spec:
    block:
      10.48.46.128/26: 1
      fd00:10:48::e80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc011
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:13Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc012
    resourceVersion: "439"
    uid: f1dca102-ee52-4090-9c78-db07650df6d4
  spec:
    block:
      10.48.39.192/26: 1
      fd00:10:48::7c0/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc012
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:13Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc013
    resourceVersion: "445"
    uid: bb58f4b9-ffba-4572-a95f-e9d40f31e16f
  spec:
    block:
      10.48.7.0/26: 1
      fd00:10:48::700/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc013
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:13Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc014
    resourceVersion: "451"
    uid: be5c67d3-7454-4b8d-b8ed-b2b556c61aba
  spec:
    block:
      10.48.42.0/26: 1
      fd00:10:48::b80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc014
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:14Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc015
    resourceVersion: "457"
    uid: f0ee9a42-75aa-431f-ae75-8d8aa41430ae
  spec:
    block:
      10.48.46.128/26: 1
      fd00:10:48::e80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc015
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:14Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc016
    resourceVersion: "463"
    uid: 612630dd-fb11-41fc-835f-e736ba812fbd
  spec:
    block:
      10.48.39.192/26: 1
      fd00:10:48::7c0/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc016
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:14Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc017
    resourceVersion: "470"
    uid: 812c4e85-78ae-43ac-a6e3-b05990b66e1b
  spec:
    block:
      10.48.7.0/26: 1
      fd00:10:48::700/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc017
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:14Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc018
    resourceVersion: "476"
    uid: 3f629113-85e8-49db-b89e-44f604bc5dbf
  spec:
    block:
      10.48.42.0/26: 1
      fd00:10:48::b80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc018
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:14Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc019
    resourceVersion: "482"
    uid: c0241ba4-27fe-4a91-82a7-53e51842969b
  spec:
    block:
      10.48.46.128/26: 1
      fd00:10:48::e80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc019
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01a
    resourceVersion: "488"
    uid: 9a41cb77-677d-46b9-8649-b8b2860cb95c
  spec:
    block:
      10.48.39.192/26: 1
      fd00:10:48::7c0/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01a
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01b
    resourceVersion: "494"
    uid: 1e955a98-aceb-475f-bf13-b0cac21f3d48
  spec:
    block:
      10.48.7.0/26: 1
      fd00:10:48::700/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01b
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01c
    resourceVersion: "500"
    uid: 2aef92cc-1bc0-42ea-a0d7-9e75919e7539
  spec:
    block:
      10.48.42.0/26: 1
      fd00:10:48::b80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01c
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01d
    resourceVersion: "507"
    uid: 58728615-7b6c-428d-b035-72b1ffa31302
  spec:
    block:
      10.49.0.8/29: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01d
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01e
    resourceVersion: "511"
    uid: 480ab393-3cfc-4192-b217-d4673b90107d
  spec:
    block:
      10.49.0.8/29: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01e
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:15Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01f
    resourceVersion: "515"
    uid: babb6f7b-1534-40ba-8596-3529d0fcca9f
  spec:
    block:
      10.49.0.8/29: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc01f
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc020
    resourceVersion: "522"
    uid: e2f5c020-e64f-4c09-964c-4281032d304c
  spec:
    block:
      10.49.0.0/29: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc020
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc021
    resourceVersion: "526"
    uid: 681738d0-f831-4015-ab8b-862381e6444a
  spec:
    block:
      10.49.0.8/29: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc021
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc022
    resourceVersion: "530"
    uid: 950fdc50-f7cf-45c5-8b86-163e9a64dd5f
  spec:
    block:
      10.49.0.8/29: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc022
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc023
    resourceVersion: "534"
    uid: 23b120a8-eee1-4695-972a-b9b234832924
  spec:
    block:
      10.49.0.8/29: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc023
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc024
    resourceVersion: "538"
    uid: 730d35ef-03a3-4f2f-80bc-2e17d74aba39
  spec:
    block:
      10.49.0.0/29: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc024
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc025
    resourceVersion: "542"
    uid: ffd09347-1290-4e50-bf28-1195f12b5c90
  spec:
    block:
      10.49.0.8/29: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc025
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:18Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc02c
    resourceVersion: "593"
    uid: 9afd36b7-59ac-4c0a-80df-0a7541513996
  spec:
    block:
      10.48.7.0/26: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc02c
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:19Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc02e
    resourceVersion: "599"
    uid: 6889a351-5a84-4b99-a6f9-c7dfa7217421
  spec:
    block:
      10.48.46.128/26: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc02e
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:19Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc032
    resourceVersion: "617"
    uid: e0e5b028-685a-47be-a73f-a9d04cd5be42
  spec:
    block:
      10.48.7.0/26: 1
      fd00:10:48::700/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc032
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:19Z"
    generation: 2
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc033
    resourceVersion: "622"
    uid: a0bb70a1-2521-4879-835e-ac8e6edae877
  spec:
    block:
      10.48.46.128/26: 1
      fd00:10:48::e80/122: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc033
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:19Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc034
    resourceVersion: "626"
    uid: 839c24ac-eb5d-4389-ba36-9df0dbde72ce
  spec:
    block:
      10.48.42.0/26: 2
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc034
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:21Z"
    generation: 1
    name: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc03e
    resourceVersion: "669"
    uid: 514f55ac-d564-449c-a821-f53ba43a7d60
  spec:
    block:
      10.48.42.0/26: 1
    deleted: false
    handleID: k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc03e
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    creationTimestamp: "2026-11-29T20:33:04Z"
    generation: 1
    name: k8s-pod-network.dead0000
    resourceVersion: "753"
    uid: a5e293a2-28df-4003-a1b3-9cc0145c575a
  spec:
    block:
      10.48.46.128/26: 1
    handleID: k8s-pod-network.dead0000
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    creationTimestamp: "2026-11-29T20:33:04Z"
    generation: 1
    name: k8s-pod-network.dead0001
    resourceVersion: "754"
    uid: fcae48a7-a0f1-4c57-b489-f941e14dd0ca
  spec:
    block: {}
    deleted: true
    handleID: k8s-pod-network.dead0001
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:20Z"
    generation: 1
    name: k8s-pod-network.vmi.vms.vm-alive
    resourceVersion: "635"
    uid: d125497a-ff7d-4b10-9764-85793e503e40
  spec:
    block:
      10.48.7.0/26: 1
    deleted: false
    handleID: k8s-pod-network.vmi.vms.vm-alive
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:20Z"
    generation: 1
    name: k8s-pod-network.vmi.vms.vm-stopped
    resourceVersion: "641"
    uid: cd7bb113-e4aa-43ef-a6a5-132a8eacd152
  spec:
    block:
      10.48.7.0/26: 1
    deleted: false
    handleID: k8s-pod-network.vmi.vms.vm-stopped
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:21Z"
    generation: 1
    name: lb-1a2b3c4d1a2b3c4d1a2b3c4d
    resourceVersion: "661"
    uid: 7d5cc4bd-72d8-46d0-b2e0-6378e2887427
  spec:
    block:
      10.50.0.8/29: 1
    deleted: false
    handleID: lb-1a2b3c4d1a2b3c4d1a2b3c4d
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:17Z"
    generation: 1
    name: vxlan-tunnel-addr-node-a
    resourceVersion: "569"
    uid: 9971006a-7679-461f-b4c9-a9612eb8399d
  spec:
    block:
      10.48.46.128/26: 1
    deleted: false
    handleID: vxlan-tunnel-addr-node-a
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: vxlan-tunnel-addr-node-b
    resourceVersion: "548"
    uid: e2d65132-9b3d-4011-a914-214936120bb9
  spec:
    block:
      10.48.39.192/26: 1
    deleted: false
    handleID: vxlan-tunnel-addr-node-b
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:16Z"
    generation: 1
    name: vxlan-tunnel-addr-node-c
    resourceVersion: "552"
    uid: 275fef7b-ae34-4048-8460-7103289cd549
  spec:
    block:
      10.48.7.0/26: 1
    deleted: false
    handleID: vxlan-tunnel-addr-node-c
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:17Z"
    generation: 1
    name: vxlan-tunnel-addr-node-d.example.internal
    resourceVersion: "558"
    uid: 97b3dd84-9d72-4927-8383-3bebcfe40d82
  spec:
    block:
      10.48.42.0/26: 1
    deleted: false
    handleID: vxlan-tunnel-addr-node-d.example.internal
- apiVersion: crd.projectcalico.org/v1
  kind: IPAMHandle
  metadata:
    annotations:
      projectcalico.org/metadata: '{}'
    creationTimestamp: "2026-11-29T20:28:17Z"
    generation: 1
    name: wireguard-tunnel-addr-node-c
    resourceVersion: "554"
    uid: 87d63fc0-903a-450e-beb6-76170b6b60ed
  spec:
    block:
      10.48.7.0/26: 1
    deleted: false
    handleID: wireguard-tunnel-addr-node-c
- apiVersion: crd.projectcalico.org/v1
  kind: ClusterInformation
  metadata:
    annotations:
      projectcalico.org/metadata: '{"creationTimestamp":"2026-11-29T20:28:08Z"}'
    creationTimestamp: "2026-11-29T20:28:08Z"
    generation: 1
    name: default
    resourceVersion: "289"
    uid: 6402f8ee-d172-4866-917c-2ebba3dc76f8
  spec:
    calicoVersion: v3.33.0
    clusterGUID: d91bca499e1247ae8de942f83a18b98c
    clusterType: k8s,kdd,kdd
    datastoreReady: true
kind: List
metadata:
  resourceVersion: ""
