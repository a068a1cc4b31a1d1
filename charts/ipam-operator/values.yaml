global:
  # -- Image registry shared with a parent chart. Overrides `image.registry`.
  imageRegistry: ""
  # -- Image pull secrets shared with a parent chart, as names or objects with a `name`. Added to
  # `imagePullSecrets`.
  imagePullSecrets: []

# -- Overrides the chart name in labels and object names. Under an alias, set it to `ipam-operator`
# before the first installation.
nameOverride: ""
# -- Overrides the object name, which is otherwise derived from the release and chart names.
fullnameOverride: ""
# -- Overrides the namespace of the Helm release.
namespaceOverride: ""
# -- Labels to add to all objects and to the operator pods.
commonLabels: {}
# -- Image pull secrets, for example `[{name: registry-credentials}]`.
imagePullSecrets: []

# -- Number of replicas. The leader releases addresses, and a standby replica takes over if the
# leader fails. Upgrades do not restart a Deployment that was [scaled to
# 0](../../docs/operations.md#stopping-the-operator).
replicaCount: 2
# -- Number of old ReplicaSets to keep for rollbacks.
revisionHistoryLimit: 10
# -- Update strategy of the Deployment. The default creates no surge pod, because a full pool would
# have no address for it. With one replica, the default is `Recreate`, so that `helm --wait` waits
# for the new pod. `Recreate` waits for the old pod to terminate, even on an unreachable node. To
# avoid this, set `strategy.rollingUpdate.maxSurge=1`.
strategy:
  type: RollingUpdate
  rollingUpdate:
    maxSurge: 0
    maxUnavailable: 1

image:
  # -- Image registry. Defaults to the container runtime's default registry.
  registry: ""
  # -- Image repository.
  repository: ipam-operator
  # -- Image tag. Defaults to the chart's `appVersion`. Nodes cache images by tag, so use a unique
  # tag for each build, as `release/tag` does.
  tag: ""
  # -- Image digest, for example `sha256:…`. Overrides `image.tag`.
  digest: ""
  # -- Image pull policy: `Always`, `IfNotPresent` or `Never`.
  pullPolicy: IfNotPresent

# -- Contents of the operator's [configuration file](../../docs/reference/configuration.md). If
# `mode` is unset or empty, the operator runs in audit mode and only reports leaked addresses.
config:
  # mode: audit
  log:
    format: json
  server:
    listen: "[::]:9094"

serviceAccount:
  # -- Create a ServiceAccount.
  create: true
  # -- Name of the ServiceAccount. Defaults to the Deployment's name, or to `default` if
  # `serviceAccount.create` is false.
  name: ""
  # -- Annotations to add to the ServiceAccount.
  annotations: {}
  # -- Labels to add to the ServiceAccount.
  labels: {}
  # -- Mount the ServiceAccount token into the pods. Disable this only if you mount a token with
  # `extraVolumes`.
  automountServiceAccountToken: true

rbac:
  # -- Create roles and role bindings. They grant only the permissions that `config.mode`,
  # `config.gc.indexRepair` and `config.gc.adopt` require.
  create: true
  # -- Calico API groups that the operator can access. You can remove the group that your cluster
  # does not use, but the operator needs both during Calico's migration to `projectcalico.org/v3`.
  apiGroups: [crd.projectcalico.org, projectcalico.org]
  # -- Grant read access to KubeVirt VMs. If false, `config.gc.kubevirt` defaults to `off`, and VM
  # addresses are never released.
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
# -- Pod security context. `runAsUser` is unset so that OpenShift can assign a user ID. Elsewhere,
# the image runs as user 65532.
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
# -- Use the host network, so that the operator can start even if all pools are full. Requires a
# namespace that allows privileged pods, and free ports on the nodes.
hostNetwork: false
# -- Whether the pods use the host's user namespace. If null, the cluster default applies.
hostUsers: null
# -- Pod DNS policy. Defaults to `ClusterFirst`, or to `ClusterFirstWithHostNet` with `hostNetwork`.
dnsPolicy: ""
# -- Additional pod DNS settings.
dnsConfig: {}
# -- Entries to add to `/etc/hosts` in the pods.
hostAliases: []
# -- Inject Service environment variables into the pods.
enableServiceLinks: false
# -- Seconds that a pod has to shut down. Must be at least 15, because an address release in
# progress gets 10 seconds to finish.
terminationGracePeriodSeconds: 30
# -- PriorityClass of the pods. Set to `""` if a ResourceQuota does not allow
# `system-cluster-critical`.
priorityClassName: system-cluster-critical
# -- RuntimeClass of the pods.
runtimeClassName: ""
# -- Scheduler for the pods.
schedulerName: ""
# -- Resource requests and limits of the operator container. See [sizing for large
# clusters](../../docs/operations.md#large-clusters).
resources:
  requests:
    cpu: 50m
    memory: 128Mi
  limits:
    memory: 1Gi

# -- Overrides for the startup probe, which checks `/healthz` every 2 seconds with a failure
# threshold of 30. Setting `exec`, `grpc` or `tcpSocket` replaces the HTTP check.
startupProbe: {}
# -- Overrides for the liveness probe, which checks `/healthz` every 10 seconds with a failure
# threshold of 3. Works like `startupProbe`.
livenessProbe: {}
# -- Overrides for the readiness probe, which checks `/readyz` every 5 seconds with a failure
# threshold of 2. Works like `startupProbe`.
readinessProbe: {}

# -- Node selector for the pods.
nodeSelector:
  kubernetes.io/os: linux
# -- Affinity rules for the pods. The default requires a supported CPU architecture. The chart also
# places replicas on different nodes where possible, unless you set `podAntiAffinity` or
# `topologySpreadConstraints`.
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions:
            - key: kubernetes.io/arch
              operator: In
              values: [amd64, arm64]
# -- Tolerations for the pods. By default, the pods can run on control plane nodes, and are evicted
# after 60 seconds if their node is not ready or unreachable.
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
# -- Topology spread constraints. If empty, the pods are spread across nodes and zones where
# possible.
topologySpreadConstraints: []

podDisruptionBudget:
  # -- Create a PodDisruptionBudget if `replicaCount` is greater than 1.
  enabled: true
  # -- Maximum number or percentage of unavailable pods. Ignored if
  # `podDisruptionBudget.minAvailable` is set.
  maxUnavailable: 1
  # -- Minimum number or percentage of available pods.
  minAvailable: null
  # -- `AlwaysAllow` or `IfHealthyBudget`. With `AlwaysAllow`, pods that are not ready never block a
  # node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow

metrics:
  service:
    # -- Create a headless metrics Service, which includes replicas that are not ready.
    enabled: true
    # -- Port of the metrics Service.
    port: 9094
    # -- Annotations to add to the metrics Service.
    annotations: {}
    # -- Labels to add to the metrics Service.
    labels: {}
    # -- IP family policy of the metrics Service: `SingleStack`, `PreferDualStack` or
    # `RequireDualStack`.
    ipFamilyPolicy: ""
    # -- IP families of the metrics Service: `IPv4`, `IPv6` or both.
    ipFamilies: []
  tls:
    # -- Secret with `tls.crt` and `tls.key` for serving metrics and probes over TLS. Changes are
    # reloaded automatically. If empty, the operator uses plain HTTP unless `config.server.tls` is
    # set.
    secretName: ""

adminPage:
  # -- Allow other pods to reach the admin port, which serves the status page. The port has no
  # authentication and reveals pod names. If false, use `kubectl port-forward`.
  expose: false
  # -- Admin port number if `adminPage.expose` is true.
  port: 9095
  # -- Allow `adminPage.expose` without `networkPolicy.enabled`. Every pod in the cluster can then
  # read the status page.
  acknowledgeOpen: false

serviceMonitor:
  # -- Create a ServiceMonitor. Cannot be combined with `podMonitor.enabled`.
  enabled: false
  # -- What to do if the CRD is not installed: `skipIfMissing`, `failIfMissing` or `alwaysRender`.
  # If Helm cannot query the cluster, as in `helm template`, `skipIfMissing` still renders the
  # object.
  renderMode: skipIfMissing
  # -- Namespace of the ServiceMonitor. Defaults to the operator's namespace.
  namespace: ""
  # -- Labels to add to the ServiceMonitor, for example to match your Prometheus selector.
  additionalLabels: {}
  # -- Annotations to add to the ServiceMonitor.
  annotations: {}
  # -- Service label to use as the `job` label. If empty, `job` is `ipam-operator`, or
  # `nameOverride` if `prometheusRule.selector` matches only that name.
  jobLabel: ""
  # -- Service labels to copy to the metrics.
  targetLabels: []
  # -- Pod labels to copy to the metrics.
  podTargetLabels: []
  # -- Scrape interval.
  interval: 30s
  # -- Scrape timeout, capped at the scrape interval.
  scrapeTimeout: 25s
  # -- Keep metric labels that conflict with target labels. If false, Prometheus renames `node` to
  # `exported_node`, which the dashboards do not use.
  honorLabels: true
  # -- Maximum number of [samples](../../docs/reference/metrics.md) per scrape. Prometheus rejects
  # larger scrapes. 0 means no limit.
  sampleLimit: 0
  # -- Relabeling rules for targets.
  relabelings: []
  # -- Relabeling rules for samples.
  metricRelabelings: []
  # -- TLS settings for scrapes, for example `{serverName: …}`. If empty, Prometheus does not verify
  # the certificate from `metrics.tls.secretName`.
  tlsConfig: {}
  # -- Additional endpoint settings, for example `{proxyUrl: …}`. These override the other
  # `serviceMonitor` values.
  endpoint: {}

podMonitor:
  # -- Create a PodMonitor. Cannot be combined with `serviceMonitor.enabled`.
  enabled: false
  # -- What to do if the CRD is not installed. See `serviceMonitor.renderMode`.
  renderMode: skipIfMissing
  # -- Namespace of the PodMonitor. Defaults to the operator's namespace.
  namespace: ""
  # -- Labels to add to the PodMonitor, for example to match your Prometheus selector.
  additionalLabels: {}
  # -- Annotations to add to the PodMonitor.
  annotations: {}
  # -- Pod label to use as the `job` label. See `serviceMonitor.jobLabel` for the default.
  jobLabel: ""
  # -- Pod labels to copy to the metrics.
  podTargetLabels: []
  # -- Scrape interval.
  interval: 30s
  # -- Scrape timeout, capped at the scrape interval.
  scrapeTimeout: 25s
  # -- Keep metric labels that conflict with target labels. See `serviceMonitor.honorLabels`.
  honorLabels: true
  # -- Maximum number of samples per scrape. 0 means no limit.
  sampleLimit: 0
  # -- Relabeling rules for targets.
  relabelings: []
  # -- Relabeling rules for samples.
  metricRelabelings: []
  # -- TLS settings for scrapes. See `serviceMonitor.tlsConfig`.
  tlsConfig: {}
  # -- Additional endpoint settings. These override the other `podMonitor` values.
  endpoint: {}

prometheusRule:
  # -- Create a PrometheusRule with the [alerts](../../docs/runbooks.md).
  enabled: false
  # -- What to do if the CRD is not installed. See `serviceMonitor.renderMode`.
  renderMode: skipIfMissing
  # -- Namespace of the PrometheusRule. Defaults to the operator's namespace.
  namespace: ""
  # -- Labels to add to the PrometheusRule, for example to match your Prometheus selector.
  additionalLabels: {}
  # -- Label matchers that select the operator's metrics in alert expressions.
  selector: job="ipam-operator"
  # -- Runbook URL for dashboards and alerts. Each alert appends its lowercase name as an anchor. A
  # published chart defaults to the runbooks in its repository. With a chart from a Git clone,
  # alerts show the path `docs/runbooks.md` by default, and dashboards have no link.
  runbookUrl: ""
  # -- Grafana URL. If set, alerts get a `dashboard_url` annotation.
  grafanaUrl: ""
  # -- Alerts to omit, for example `[IPAMPoolFull]`.
  disabled: []
  # -- Severity overrides by alert name, for example `{IPAMPoolFull: page}`.
  severities: {}
  # -- Labels to add to all alerts, for example for Alertmanager routing.
  alertLabels: {}
  # -- Overrides for the `for` duration by alert name, for example `{IPAMPoolFull: 5m}`.
  durations: {}
  thresholds:
    # -- Pool utilization above which `IPAMPoolNearlyFull` fires.
    IPAMPoolNearlyFull: 0.9
    # -- `IPAMCoolingFillsPool` fires if more than this share of a nearly full pool is in cooldown.
    IPAMCoolingFillsPool: 0.2
    # -- `IPAMLeaksHigh` fires if more than this share of allocated addresses, and more than 100
    # addresses, are leaked.
    IPAMLeaksHigh: 0.25

grafanaDashboard:
  # -- Create a ConfigMap for each dashboard, to be loaded by the Grafana sidecar.
  enabled: false
  # -- Namespace of the dashboard ConfigMaps. Defaults to the operator's namespace.
  namespace: ""
  # -- Label that the Grafana sidecar uses to find dashboards.
  sidecarLabel: grafana_dashboard
  # -- Value of `grafanaDashboard.sidecarLabel`.
  sidecarLabelValue: "1"
  # -- Annotations to add to the dashboard ConfigMaps, for example to select a Grafana folder.
  annotations: {}
  # -- Labels to add to the dashboard ConfigMaps.
  extraLabels: {}

networkPolicy:
  # -- Create a NetworkPolicy that allows only scrapes, admin port access, and connections to the
  # API server and DNS.
  enabled: false
  # -- NetworkPolicy peers that can connect to the metrics port. If empty, all peers can connect.
  metricsFrom: []
  # -- NetworkPolicy peers that can connect to the exposed admin port. If empty, no peer can
  # connect.
  adminFrom: []
  apiServer:
    # -- API server ports. Include the endpoint port, because network policies usually apply after
    # Service address translation.
    ports: [443, 6443]
    # -- API server CIDRs. If empty, the API server ports are allowed to any address. Pod selectors
    # in `networkPolicy.extraEgress` usually cannot match the API server, because it uses the host
    # network.
    cidrs: []
  # -- Allow DNS queries to any address.
  dns: true
  # -- Additional egress rules for the NetworkPolicy.
  extraEgress: []

tests:
  # -- Create a `helm test` pod that checks whether the operator is ready. Requires
  # `metrics.service.enabled`.
  enabled: true

# -- Additional command-line flags for the operator. A flag overrides the corresponding key in
# `config`, even if you change that key later.
extraArgs: []
# -- Additional environment variables for the operator container.
extraEnv: []
# -- Additional pod volumes.
extraVolumes: []
# -- Additional volume mounts for the operator container.
extraVolumeMounts: []
# -- Additional containers.
extraContainers: []
# -- Init containers.
extraInitContainers: []
# -- Additional Kubernetes objects to install. Helm templates in these objects are expanded unless
# `config.compatibility` is `251a9ad`.
extraObjects: []
