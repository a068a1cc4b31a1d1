# Values that a user of this release could have written. This file is frozen: never change it.
enabled: true
global:
  imageRegistry: mirror.example
  imagePullSecrets: [shared]
nameOverride: leaks
fullnameOverride: collector
namespaceOverride: net
commonLabels: {team: net}
imagePullSecrets: [{name: pull}]
replicaCount: 3
revisionHistoryLimit: 4
strategy:
  type: RollingUpdate
  rollingUpdate: {maxSurge: 1, maxUnavailable: 2}
image:
  registry: registry.example
  repository: net/ipam-operator
  tag: v9
  digest: ""
  pullPolicy: Always
config:
  apiVersion: ipam-operator/v1
  kind: OperatorConfig
  mode: enforce
  paused: true
  compatibility: ""
  datastore: {apiGroup: v3, clusterGUID: abc, maxInFlight: 8, assignedBy: calico}
  gc:
    leakGracePeriod: 30m
    vmGracePeriod: 10m
    fullScanInterval: 5m
    kubevirt: auto
    indexRepair: repair
    auditInterval: 2h
    adopt: true
  release: {perSecond: 20, burst: 200, maxPerPass: 500}
  brake:
    maxShare: 0.3
    minAddresses: 50
    window: 2h
    allow: {upTo: 812, until: "2020-01-01T12:00:00Z"}
    departed: {maxShare: 0.4, minNodes: 5, window: 20m}
  optOut:
    pools: [static]
    namespaces: [db]
    nodes: [node-a]
    cidrs: [10.0.0.0/24]
  events: {enabled: true, interval: 20m, poolNearlyFull: 0.8}
  metrics: {nodeSeries: nonzero, lowRoom: 20}
  log: {format: text, level: debug, tenancies: true}
  server:
    listen: "[::]:9194"
    adminListen: "[::]:9195"
    allowRemoteAdmin: true
    clusterName: production
    tls: {certFile: /scratch/tls.crt, keyFile: /scratch/tls.key}
  leaderElection:
    enabled: true
    leaseName: lead
    leaseNamespace: mon
    leaseDuration: 20s
    grace: 5s
serviceAccount:
  create: true
  name: account
  annotations: {a: account}
  labels: {l: account}
  automountServiceAccountToken: false
rbac:
  create: true
  apiGroups: [projectcalico.org]
  kubevirt: true
  extraRules: [{apiGroups: [example.org], resources: [things], verbs: [get]}]
deploymentAnnotations: {a: deployment}
deploymentLabels: {l: deployment}
podAnnotations: {a: pod}
podLabels: {l: pod}
podSecurityContext: {runAsUser: 1000}
securityContext: {readOnlyRootFilesystem: false}
hostNetwork: false
hostUsers: false
dnsPolicy: Default
dnsConfig: {options: [{name: ndots, value: "1"}]}
hostAliases: [{ip: 10.0.0.1, hostnames: [api]}]
enableServiceLinks: true
terminationGracePeriodSeconds: 60
priorityClassName: system-node-critical
runtimeClassName: sandbox
schedulerName: other
resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 2Gi}
  claims: []
startupProbe: {failureThreshold: 99}
livenessProbe: {timeoutSeconds: 7, tcpSocket: {port: 9194}}
readinessProbe: {periodSeconds: 8}
nodeSelector: {role: infra}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector: {matchLabels: {l: pod}}
tolerations: [{key: infra, operator: Exists}]
topologySpreadConstraints: [{topologyKey: rack, maxSkew: 1, whenUnsatisfiable: DoNotSchedule}]
podDisruptionBudget:
  enabled: true
  minAvailable: 1
  maxUnavailable: 2
  unhealthyPodEvictionPolicy: IfHealthyBudget
metrics:
  service:
    enabled: true
    port: 9194
    annotations: {a: service}
    labels: {l: service}
    ipFamilyPolicy: PreferDualStack
    ipFamilies: [IPv4]
  tls: {secretName: certificate}
adminPage: {expose: true, port: 9195, acknowledgeOpen: false}
serviceMonitor:
  enabled: true
  renderMode: alwaysRender
  namespace: mon
  additionalLabels: {release: prometheus}
  annotations: {a: monitor}
  jobLabel: team
  targetLabels: [team]
  podTargetLabels: [l]
  endpoint: {proxyUrl: "http://proxy.example"}
  interval: 13s
  scrapeTimeout: 12s
  honorLabels: false
  sampleLimit: 5000
  relabelings: [{action: labeldrop, regex: container}]
  metricRelabelings: [{action: drop, sourceLabels: [node], regex: test-.*}]
  tlsConfig: {serverName: collector}
podMonitor:
  enabled: false
  renderMode: alwaysRender
  namespace: mon
  additionalLabels: {release: prometheus}
  annotations: {a: monitor}
  jobLabel: l
  podTargetLabels: [l]
  endpoint: {proxyUrl: "http://proxy.example"}
  interval: 23s
  scrapeTimeout: 22s
  honorLabels: false
  sampleLimit: 6000
  relabelings: [{action: labeldrop, regex: container}]
  metricRelabelings: [{action: drop, sourceLabels: [node], regex: test-.*}]
  tlsConfig: {serverName: collector}
prometheusRule:
  enabled: true
  renderMode: alwaysRender
  namespace: mon
  additionalLabels: {role: alerts}
  selector: namespace="net"
  runbookUrl: https://runbooks.example/ipam
  disabled: [IPAMOperatorClockSkew]
  severities: {IPAMPoolFull: page}
  grafanaUrl: https://grafana.example
  alertLabels: {team: net}
  durations: {IPAMPoolFull: 3m, IPAMNodesLowOnRoom: 4m}
  thresholds: {IPAMPoolNearlyFull: 0.8, IPAMCoolingFillsPool: 0.5, IPAMLeaksHigh: 0.1}
grafanaDashboard:
  enabled: true
  namespace: mon
  sidecarLabel: dashboard
  sidecarLabelValue: "yes"
  annotations: {folder: Network}
  extraLabels: {l: dashboard}
networkPolicy:
  enabled: true
  metricsFrom: [{namespaceSelector: {matchLabels: {team: mon}}}]
  adminFrom: [{namespaceSelector: {matchLabels: {team: net}}}]
  apiServer:
    ports: [8443]
    cidrs: [10.0.0.1/32]
  dns: false
  extraEgress: [{ports: [{port: 123}]}]
tests: {enabled: true}
extraArgs: [--log-level=info]
extraEnv: [{name: TZ, value: UTC}]
extraVolumes: [{name: scratch, emptyDir: {}}]
extraVolumeMounts: [{name: scratch, mountPath: /scratch}]
extraContainers: [{name: sidecar, image: sidecar}]
extraInitContainers: [{name: init, image: init}]
extraObjects:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {name: texts, namespace: net}
    data:
      release: "{{ .Release.Name }}"
      mode: "{{ .Values.config.mode }}"
      name: '{{ include "ipam-operator.fullname" . }}'
