# Every key, none at its default; numbers and durations at their lower limits.
apiVersion: ipam-operator/v1
kind: OperatorConfig
mode: audit
paused: true
datastore:
  apiGroup: v1
  clusterGUID: abc
  maxInFlight: 1
gc:
  leakGracePeriod: 0s
  vmGracePeriod: 1s
  fullScanInterval: 30s
  kubevirt: 'off'
  indexRepair: 'off'
  auditInterval: 5m
release:
  perSecond: 0
  burst: 1
  maxPerPass: 100
brake:
  maxShare: 0.01
  minAddresses: 1
  window: 0s
  allow:
    upTo: 1
    until: '2020-01-01T12:00:00Z'
  departed:
    maxShare: 0.01
    minNodes: 1
    window: 1m
optOut:
  pools:
  - p
  namespaces:
  - n
  nodes:
  - n.example
  cidrs:
  - 10.0.0.0/24
  - fd00::1
events:
  enabled: false
  interval: 1m
  poolNearlyFull: 0.5
metrics:
  nodeSeries: nonzero
  lowRoom: 1
log:
  level: info,ipam=debug
  format: json
server:
  listen: 127.0.0.1:9090
  adminListen: 127.0.0.1:9091
  allowRemoteAdmin: true
  tls:
    certFile: tls.crt
    keyFile: tls.key
  clusterName: c
leaderElection:
  enabled: false
  leaseName: a.b
  leaseNamespace: ns
  leaseDuration: 5s
  grace: 1s
compatibility: 251a9ad
