global:
  # -- Image registry for all charts of a parent chart. Takes precedence over `image.registry`.
  imageRegistry: ""
  # -- Image pull secrets for all charts of a parent chart, as names or as objects with a `name`.
  # They are added to `imagePullSecrets`.
  imagePullSecrets: []

# -- Replaces the chart name in labels and in the names of objects. Empty: `ipam-operator`.
nameOverride: ""
# -- Replaces the full name of all objects. Empty: derived from the names of the Helm release and
# the chart.
fullnameOverride: ""
# -- Namespace of all namespaced objects, unless a value below sets another one. Empty: the
# namespace of the Helm release.
namespaceOverride: ""
# -- Labels to add to the objects of the chart and to the pods of the operator.
commonLabels: {}
# -- Names of Secrets with credentials for the image registry, for example `[{name:
# registry-credentials}]`.
imagePullSecrets: []

# -- Number of replicas. One replica is the leader and releases addresses; the others are standbys
# and take over if the leader fails. A Deployment that was
# [scaled to 0](../../docs/operations.md#stopping-the-operator) stays at 0 during upgrades.
replicaCount: 2
# -- Number of old ReplicaSets to keep for rollbacks.
revisionHistoryLimit: 10
# -- Update strategy of the Deployment. By default, an update creates no additional pod, because
# this pod would need an address, and the pool may be full. With one replica, this default becomes
# `Recreate`, so that `helm --wait` waits for the pod. An update then waits until the old pod is
# gone, even on an unreachable node; `strategy.rollingUpdate.maxSurge=1` avoids that.
strategy:
  type: RollingUpdate
  rollingUpdate:
    maxSurge: 0
    maxUnavailable: 1

image:
  # -- Image registry. Empty: the default registry of the container runtime.
  registry: ""
  # -- Image repository.
  repository: ipam-operator
  # -- Image tag. Empty: the `appVersion` of the chart. Nodes keep the image that they have for a tag,
  # so give each image its own, as `release/tag` does.
  tag: ""
  # -- Image digest, for example `sha256:…`. If set, `image.tag` is ignored.
  digest: ""
  # -- Image pull policy: `Always`, `IfNotPresent` or `Never`.
  pullPolicy: IfNotPresent

# -- Content of the operator's configuration file, described in
# [docs/reference/configuration.md](../../docs/reference/configuration.md). If `mode` is not set, empty or `audit`,
# the operator reports leaked addresses and releases none. Check its reports, then set
# `mode: enforce`. An [upgrade from the first version](../../docs/upgrading.md) without `mode` keeps
# the mode that was in effect.
config:
  # mode: audit
  log:
    format: json
  server:
    listen: "[::]:9094"

serviceAccount:
  # -- Create a ServiceAccount.
  create: true
  # -- Name of the ServiceAccount. Empty: the full name of the objects if `serviceAccount.create` is
  # true, otherwise `default`.
  name: ""
  # -- Annotations to add to the ServiceAccount.
  annotations: {}
  # -- Labels to add to the ServiceAccount.
  labels: {}
  # -- Mount the API token of the ServiceAccount into the pods. The operator needs a token: set this
  # to false only if you mount one with `extraVolumes`.
  automountServiceAccountToken: true

rbac:
  # -- Create roles and role bindings. They grant only the permissions that `config.mode`,
  # `config.gc.indexRepair` and `config.gc.adopt` require.
  create: true
  # -- API groups of Calico's objects to grant access to. Restrict the list to the API group that
  # your cluster uses. With only one of them, the operator cannot follow Calico's migration to
  # `projectcalico.org/v3`: grant both before it starts.
  apiGroups: [crd.projectcalico.org, projectcalico.org]
  # -- Grant read access to KubeVirt's virtual machines. Without this access,
  # `config.gc.kubevirt` defaults to `off`, and addresses of virtual machines are never released.
  kubevirt: true
  # -- Additional rules for the ClusterRole.
  extraRules: []

# -- Annotations to add to the Deployment.
deploymentAnnotations: {}
# -- Labels to add to the Deployment.
deploymentLabels: {}
# -- Annotations to add to the pods.
podAnnotations: {}
# -- Labels to add to the pods.
podLabels: {}
# -- Security context of the pods. `runAsUser` is not set, so that OpenShift can assign a user ID;
# elsewhere the image runs as user 65532.
podSecurityContext:
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault
# -- Security context of the operator container.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
# -- Run the pods in the network namespace of the host, so that the operator can start when no pool
# has a free address. Requires a namespace that admits privileged pods, and free ports on the
# nodes.
hostNetwork: false
# -- Run the pods in the user namespace of the host (`true`) or in their own (`false`). `null`: the
# default of the cluster.
hostUsers: null
# -- DNS policy of the pods. Empty: `ClusterFirstWithHostNet` if `hostNetwork` is true, otherwise
# `ClusterFirst`.
dnsPolicy: ""
# -- DNS settings of the pods, in addition to those of `dnsPolicy`.
dnsConfig: {}
# -- Entries to add to the file `/etc/hosts` of the pods.
hostAliases: []
# -- Inject environment variables for each Service of the namespace into the pods.
enableServiceLinks: false
# -- Time in seconds that a pod has to shut down before it is killed. At least 15, because a release
# in progress has 10 seconds to finish.
terminationGracePeriodSeconds: 30
# -- PriorityClass of the pods. Empty: the default priority of the cluster, for namespaces in which
# a ResourceQuota does not permit `system-cluster-critical`.
priorityClassName: system-cluster-critical
# -- RuntimeClass of the pods. Empty: the default container runtime of the nodes.
runtimeClassName: ""
# -- Scheduler of the pods. Empty: the default scheduler of the cluster.
schedulerName: ""
# -- Resource requests and limits of the operator container. The memory that it needs by cluster
# size is in [the manual](../../docs/operations.md#large-clusters). There is no CPU limit by default.
resources:
  requests:
    cpu: 50m
    memory: 128Mi
  limits:
    memory: 1Gi

# -- Fields to override in the startup probe. By default, the probe requests `/healthz` every 2
# seconds, and the container is restarted after 30 consecutive failures. `exec`, `grpc` or
# `tcpSocket` replaces the request.
startupProbe: {}
# -- Fields to override in the liveness probe. By default, the probe requests `/healthz` every 10
# seconds, and the container is restarted after 3 consecutive failures. `exec`, `grpc` or
# `tcpSocket` replaces the request.
livenessProbe: {}
# -- Fields to override in the readiness probe. By default, the probe requests `/readyz` every 5
# seconds, and the pod counts as not ready after 2 consecutive failures. `exec`, `grpc` or
# `tcpSocket` replaces the request.
readinessProbe: {}

# -- Node selector of the pods.
nodeSelector:
  kubernetes.io/os: linux
# -- Affinity rules of the pods. By default, the pods run on nodes of the CPU architectures for which
# the image is built, and avoid each other's nodes unless you set `podAntiAffinity` here or
# `topologySpreadConstraints`.
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions:
            - key: kubernetes.io/arch
              operator: In
              values: [amd64, arm64]
# -- Tolerations of the pods. By default, the pods may run on control-plane nodes, and are evicted
# from a node that is not ready or unreachable after 60 seconds.
tolerations:
  - key: node-role.kubernetes.io/control-plane
    operator: Exists
    effect: NoSchedule
  - key: CriticalAddonsOnly
    operator: Exists
  - key: node.kubernetes.io/not-ready
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 60
  - key: node.kubernetes.io/unreachable
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 60
# -- Topology spread constraints of the pods. Empty: the pods are spread over nodes and zones if
# possible.
topologySpreadConstraints: []

podDisruptionBudget:
  # -- Create a PodDisruptionBudget. It is omitted if `replicaCount` is 1 or less.
  enabled: true
  # -- Maximum number or percentage of pods that may be unavailable during voluntary disruptions.
  # Ignored if `podDisruptionBudget.minAvailable` is set.
  maxUnavailable: 1
  # -- Minimum number or percentage of pods that must remain available during voluntary disruptions.
  # `null`: `podDisruptionBudget.maxUnavailable` applies.
  minAvailable: null
  # -- Eviction policy for pods that are not ready: `AlwaysAllow` or `IfHealthyBudget`. With the
  # default, such pods never block the draining of a node.
  unhealthyPodEvictionPolicy: AlwaysAllow

metrics:
  service:
    # -- Create a headless Service for metrics. It includes all replicas, even those that are not
    # ready.
    enabled: true
    # -- Port of the metrics Service.
    port: 9094
    # -- Annotations to add to the metrics Service.
    annotations: {}
    # -- Labels to add to the metrics Service.
    labels: {}
    # -- IP family policy of the metrics Service: `SingleStack`, `PreferDualStack` or
    # `RequireDualStack`. Empty: the default of the cluster.
    ipFamilyPolicy: ""
    # -- IP families of the metrics Service: `IPv4`, `IPv6` or both. Empty: the default of the
    # cluster.
    ipFamilies: []
  tls:
    # -- Name of a Secret with `tls.crt` and `tls.key`, to serve metrics and probes over TLS. The
    # certificate is reloaded when the Secret changes. Empty: plain HTTP, unless
    # `config.server.tls` names a certificate.
    secretName: ""

adminPage:
  # -- Make the admin port, with the status page, reachable from other pods. By default, it is
  # reachable only with `kubectl port-forward`. The port has no authentication and shows the names
  # of pods.
  expose: false
  # -- Number of the admin port if `adminPage.expose` is true.
  port: 9095
  # -- Permit `adminPage.expose` without `networkPolicy.enabled`. Without a network policy, every
  # pod of the cluster can read the status page.
  acknowledgeOpen: false

serviceMonitor:
  # -- Create a ServiceMonitor for the Prometheus operator. Cannot be combined with
  # `podMonitor.enabled`.
  enabled: false
  # -- What to do if the cluster does not serve the kind ServiceMonitor: `skipIfMissing` omits it,
  # `failIfMissing` fails, and `alwaysRender` creates it. Where the kinds of the cluster are unknown,
  # as in a plain `helm template`, `skipIfMissing` creates it too.
  renderMode: skipIfMissing
  # -- Namespace of the ServiceMonitor. Empty: the namespace of the operator.
  namespace: ""
  # -- Labels to add to the ServiceMonitor, for example those that your Prometheus selects.
  additionalLabels: {}
  # -- Annotations to add to the ServiceMonitor.
  annotations: {}
  # -- Label of the Service whose value becomes the label `job` of the metrics. Empty: `job` is
  # `ipam-operator`, or `nameOverride` if `prometheusRule.selector` selects only that job.
  jobLabel: ""
  # -- Labels of the Service to copy to the metrics.
  targetLabels: []
  # -- Labels of the pods to copy to the metrics.
  podTargetLabels: []
  # -- Interval between two scrapes.
  interval: 30s
  # -- Timeout of a scrape. A shorter interval takes its place.
  scrapeTimeout: 25s
  # -- Keep the labels of the operator's metrics if they conflict with target labels. If false,
  # Prometheus renames the label `node` to `exported_node`, which the dashboards do not use.
  honorLabels: true
  # -- Maximum number of samples per scrape; Prometheus rejects a scrape that exceeds it. 0: no
  # limit. [docs/reference/metrics.md](../../docs/reference/metrics.md) shows the number of series by cluster size.
  sampleLimit: 0
  # -- Relabeling rules to apply to the targets before a scrape.
  relabelings: []
  # -- Relabeling rules to apply to the samples after a scrape.
  metricRelabelings: []
  # -- TLS settings for scrapes, for example `{serverName: …}`. Empty: if `metrics.tls.secretName`
  # is set, Prometheus does not verify the certificate.
  tlsConfig: {}
  # -- Further settings of the scraped endpoint, in the format of a ServiceMonitor, for example
  # `{proxyUrl: …}`. They take precedence over the values above.
  endpoint: {}

podMonitor:
  # -- Create a PodMonitor for the Prometheus operator. Cannot be combined with
  # `serviceMonitor.enabled`.
  enabled: false
  # -- What to do if the cluster does not serve the kind PodMonitor: `skipIfMissing` omits it,
  # `failIfMissing` fails, and `alwaysRender` creates it. Where the kinds of the cluster are unknown,
  # as in a plain `helm template`, `skipIfMissing` creates it too.
  renderMode: skipIfMissing
  # -- Namespace of the PodMonitor. Empty: the namespace of the operator.
  namespace: ""
  # -- Labels to add to the PodMonitor, for example those that your Prometheus selects.
  additionalLabels: {}
  # -- Annotations to add to the PodMonitor.
  annotations: {}
  # -- Label of the pods whose value becomes the label `job` of the metrics. Empty: `job` is
  # `ipam-operator`, or `nameOverride` if `prometheusRule.selector` selects only that job.
  jobLabel: ""
  # -- Labels of the pods to copy to the metrics.
  podTargetLabels: []
  # -- Interval between two scrapes.
  interval: 30s
  # -- Timeout of a scrape. A shorter interval takes its place.
  scrapeTimeout: 25s
  # -- Keep the labels of the operator's metrics if they conflict with target labels. If false,
  # Prometheus renames the label `node` to `exported_node`, which the dashboards do not use.
  honorLabels: true
  # -- Maximum number of samples per scrape; Prometheus rejects a scrape that exceeds it. 0: no
  # limit. [docs/reference/metrics.md](../../docs/reference/metrics.md) shows the number of series by cluster size.
  sampleLimit: 0
  # -- Relabeling rules to apply to the targets before a scrape.
  relabelings: []
  # -- Relabeling rules to apply to the samples after a scrape.
  metricRelabelings: []
  # -- TLS settings for scrapes, for example `{serverName: …}`. Empty: if `metrics.tls.secretName`
  # is set, Prometheus does not verify the certificate.
  tlsConfig: {}
  # -- Further settings of the scraped endpoint, in the format of a PodMonitor, for example
  # `{proxyUrl: …}`. They take precedence over the values above.
  endpoint: {}

prometheusRule:
  # -- Create a PrometheusRule with the alerts that [docs/runbooks.md](../../docs/runbooks.md)
  # describes.
  enabled: false
  # -- What to do if the cluster does not serve the kind PrometheusRule: `skipIfMissing` omits it,
  # `failIfMissing` fails, and `alwaysRender` creates it. Where the kinds of the cluster are unknown,
  # as in a plain `helm template`, `skipIfMissing` creates it too.
  renderMode: skipIfMissing
  # -- Namespace of the PrometheusRule. Empty: the namespace of the operator.
  namespace: ""
  # -- Labels to add to the PrometheusRule, for example those that your Prometheus selects.
  additionalLabels: {}
  # -- Label matchers that select the operator's metrics in the expressions of the alerts.
  selector: job="ipam-operator"
  # -- URL of the runbooks for the dashboards, and for the annotation `runbook_url` of the alerts,
  # where the chart appends `#` and the name of the alert in lower case. Empty: the runbooks in the
  # repository from which the chart was released. A chart from a clone knows no such URL: its alerts
  # name the path `docs/runbooks.md`, and its dashboards have no link.
  runbookUrl: ""
  # -- URL of Grafana for the annotation `dashboard_url` of the alerts. Empty: no such annotation.
  grafanaUrl: ""
  # -- Names of alerts to omit, for example `[IPAMPoolFull]`.
  disabled: []
  # -- Severities that replace those of the chart, by name of the alert, for example `{IPAMPoolFull:
  # page}`.
  severities: {}
  # -- Labels to add to all alerts, for example those by which Alertmanager selects a receiver.
  alertLabels: {}
  # -- How long the condition of an alert must hold before the alert fires, by name of the alert, for
  # example `{IPAMPoolFull: 5m}`. Other alerts keep the duration that the runbooks state.
  durations: {}
  thresholds:
    # -- Allocated share of a pool above which `IPAMPoolNearlyFull` fires.
    IPAMPoolNearlyFull: 0.9
    # -- Share of a pool in cooldown above which `IPAMCoolingFillsPool` fires.
    IPAMCoolingFillsPool: 0.2
    # -- Leaked share of all allocated addresses above which `IPAMLeaksHigh` fires.
    IPAMLeaksHigh: 0.25

grafanaDashboard:
  # -- Create a ConfigMap for each of the four Grafana dashboards, to be loaded by the Grafana
  # sidecar.
  enabled: false
  # -- Namespace of the dashboard ConfigMaps. Empty: the namespace of the operator.
  namespace: ""
  # -- Name of the label by which the Grafana sidecar finds dashboards.
  sidecarLabel: grafana_dashboard
  # -- Value of the label by which the Grafana sidecar finds dashboards.
  sidecarLabelValue: "1"
  # -- Annotations to add to the dashboard ConfigMaps, for example the Grafana folder for the
  # sidecar.
  annotations: {}
  # -- Labels to add to the dashboard ConfigMaps.
  extraLabels: {}

networkPolicy:
  # -- Create a NetworkPolicy that permits only scrapes, access to the admin port, and connections
  # to the API server and DNS.
  enabled: false
  # -- Peers that may connect to the metrics port, in the format of a NetworkPolicy. Empty: all.
  metricsFrom: []
  # -- Peers that may connect to the admin port if `adminPage.expose` is true, in the format of a
  # NetworkPolicy. Empty: none.
  adminFrom: []
  apiServer:
    # -- Ports of the API server. Include the port of its endpoints, because network policies
    # usually apply after the address of the Service has been translated.
    ports: [443, 6443]
    # -- CIDRs of the API server. Empty: connections to `networkPolicy.apiServer.ports` are
    # permitted to any address. Do not select the API server by pod labels in
    # `networkPolicy.extraEgress` instead: it usually runs in the host network, where pod
    # selectors do not match.
    cidrs: []
  # -- Permit DNS queries to any address.
  dns: true
  # -- Additional egress rules of the NetworkPolicy.
  extraEgress: []

tests:
  # -- Create a pod for `helm test` that checks whether the operator is ready. Requires
  # `metrics.service.enabled`.
  enabled: true

# -- Additional command-line flags of the operator. A flag takes precedence over `config`, so later
# changes of the same key in `config` have no effect.
extraArgs: []
# -- Additional environment variables of the operator container.
extraEnv: []
# -- Additional volumes of the pods.
extraVolumes: []
# -- Additional volume mounts of the operator container.
extraVolumeMounts: []
# -- Additional containers of the pods.
extraContainers: []
# -- Init containers of the pods.
extraInitContainers: []
# -- Additional Kubernetes objects to install with the chart. They may contain Helm templates,
# unless `config.compatibility` is `251a9ad`.
extraObjects: []
