# The kubelet of the real nodes.
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration

# It leaves the machine as it is.
protectKernelDefaults: true
oomScoreAdj: 0
makeIPTablesUtilChains: false
volumePluginDir: /run/volumes
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []

# It does not depend on the swap, the disk space or the name servers of the machine.
failSwapOn: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 1Mi}
resolvConf: ""

# Only the control plane of the test can reach it.
authentication:
  anonymous: {enabled: true}
  webhook: {enabled: false}
authorization: {mode: AlwaysAllow}

# It renews its Lease every 3 s, and updates mounted ConfigMaps sooner than by default.
nodeLeaseDurationSeconds: 12
nodeStatusUpdateFrequency: 3s
syncFrequency: 10s
