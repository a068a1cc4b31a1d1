# Upper limits, and the remaining words.
apiVersion: ipam-operator/v1
kind: OperatorConfig
mode: enforce
datastore:
  apiGroup: projectcalico.org/v3
  maxInFlight: 64
gc:
  leakGracePeriod: 168h
  vmGracePeriod: 168h
  fullScanInterval: 15m
  kubevirt: auto
  indexRepair: repair
  auditInterval: 24h
release:
  perSecond: 1000
  burst: 10000
  maxPerPass: 10000
brake:
  maxShare: 1
  minAddresses: 1000000
  window: 24h
  allow:
    upTo: 1000000
    until: '2020-01-01T12:00:00+01:00'
  departed:
    maxShare: 1
    minNodes: 10000
    window: 1h
events:
  interval: 1h
  poolNearlyFull: 0.99
metrics:
  nodeSeries: all
  lowRoom: 1000
log:
  level: trace
  format: text
server:
  adminListen: ''
leaderElection:
  leaseDuration: 1m
  grace: 30s
