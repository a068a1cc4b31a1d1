apiVersion: ipam-operator/v1
brake:
  allow: null
  departed:
    maxShare: 0.5
    minNodes: 10
    window: 10m
  maxShare: 0.5
  minAddresses: 100
  window: 1h
compatibility: ''
datastore:
  apiGroup: auto
  assignedBy: auto
  clusterGUID: ''
  maxInFlight: 16
events:
  enabled: true
  interval: 5m
  poolNearlyFull: 0.9
gc:
  adopt: false
  auditInterval: 1h
  fullScanInterval: null
  indexRepair: report
  kubevirt: auto
  leakGracePeriod: null
  vmGracePeriod: 5m
kind: OperatorConfig
leaderElection:
  enabled: true
  grace: 4s
  leaseDuration: 10s
  leaseName: ipam-operator
  leaseNamespace: ''
log:
  format: text
  level: info
  tenancies: false
metrics:
  lowRoom: 10
  nodeSeries: all
mode: enforce
optOut:
  cidrs: []
  namespaces: []
  nodes: []
  pools: []
paused: false
release:
  burst: 500
  maxPerPass: 10000
  perSecond: 50
server:
  adminListen: 127.0.0.1:9095
  allowRemoteAdmin: false
  clusterName: ''
  listen: 127.0.0.1:9094
  tls:
    certFile: ''
    keyFile: ''
