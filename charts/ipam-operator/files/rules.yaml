# Made from monitoring/src: BLESS=1 cargo test -p ipam-operator --test process monitoring
groups:
- name: ipam-operator
  rules:
  - expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_size{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_size{job="ipam-operator"}[2m])) - max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_reserved{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_reserved{job="ipam-operator"}[2m]))
    record: ippool:ipam_usable:max
  - expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_available{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_available{job="ipam-operator"}[2m]))
    record: ippool:ipam_available:max
  - expr: 1 - max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_available{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_available{job="ipam-operator"}[2m])) / (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_size{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_size{job="ipam-operator"}[2m])) - max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_reserved{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_reserved{job="ipam-operator"}[2m])) > 0)
    record: ippool:ipam_fill:ratio
  - alert: IPAMNoAddressesLeft
    annotations:
      description: Every pool that pods use by default is full, and new pods stay in ContainerCreating. Run `ipamctl doctor` to see what frees or adds addresses.
      runbook_url: docs/runbooks.md#ipamnoaddressesleft
      summary: No IPv{{ $labels.ip_version }} addresses are left for pods{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: sum without (ippool) (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_available{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_available{job="ipam-operator"}[2m])) * on (cluster, ippool) group_left (ip_version) group by (cluster, ippool, ip_version) (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_info{job="ipam-operator", assignment_mode="Automatic", allowed_uses=~"(.*,)?Workload(,.*)?"} or on (cluster, namespace) last_over_time(ipam_ippool_info{job="ipam-operator", assignment_mode="Automatic", allowed_uses=~"(.*,)?Workload(,.*)?"}[2m]))) and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_allocatable{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_allocatable{job="ipam-operator"}[2m])) == 1) == 0
    for: 5m
    labels:
      severity: critical
  - alert: IPAMAddressConflict
    annotations:
      description: 'Addresses that are used by a pod or node other than their owner, or by several of them: {{ $value }} (finding {{ $labels.kind }}). Traffic to these addresses may reach the wrong pod. Run `ipamctl doctor` to see which pods to restart.'
      runbook_url: docs/runbooks.md#ipamaddressconflict
      summary: Several pods or nodes may use the same address{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_findings{job="ipam-operator", kind=~"used-by-other|used-twice|node-address-used"} or last_over_time(ipam_findings{job="ipam-operator", kind=~"used-by-other|used-twice|node-address-used"}[2m])) > 0
    for: 2m
    labels:
      severity: critical
  - alert: IPAMAddressesNotAllocated
    annotations:
      description: Calico IPAM considers these addresses of running pods or tunnels unallocated, and may assign them to new pods. This can happen after a restore of etcd. Run `ipamctl adopt` to allocate them again, and then `ipamctl doctor` to check for address conflicts.
      runbook_url: docs/runbooks.md#ipamaddressesnotallocated
      summary: 'Addresses that are in use, but not allocated: {{ $value }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}'
    expr: sum without (ippool) (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_used_unallocated{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_used_unallocated{job="ipam-operator"}[2m])) unless on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_allocatable{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_allocatable{job="ipam-operator"}[2m])) == 0) > 0
    for: 1m
    labels:
      severity: critical
  - alert: IPAMAuditDecisionContradicted
    annotations:
      description: In audit mode, ipam-operator decided to release an address. A pod or node then reported the address under the same allocation. Nothing was released. Stay in audit mode until you know the cause. Run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --tail=-1 --ignore-errors | grep 'audit decision contradicted'` to see the address.
      runbook_url: docs/runbooks.md#ipamauditdecisioncontradicted
      summary: In enforce mode, ipam-operator would have released an address that was used later{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: sum without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (increase(ipam_gc_audit_contradicted_total{job="ipam-operator"}[1h])) > 0
    for: 1m
    labels:
      severity: warning
  - alert: IPAMPoolFull
    annotations:
      description: New pods that must use pool {{ $labels.ippool }} get no address and stay in ContainerCreating. Run `ipamctl doctor` to see these pods, and what gives them addresses.
      runbook_url: docs/runbooks.md#ipampoolfull
      summary: IP pool {{ $labels.ippool }} is full{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_available{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_available{job="ipam-operator"}[2m])) == 0 and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_allocatable{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_allocatable{job="ipam-operator"}[2m])) == 1
    for: 10m
    labels:
      severity: warning
  - alert: IPAMPoolNearlyFull
    annotations:
      description: When pool {{ $labels.ippool }} is full, new pods that use it get no address. Add a pool, or run `ipamctl check` to see why leaked addresses are not released.
      runbook_url: docs/runbooks.md#ipampoolnearlyfull
      summary: IP pool {{ $labels.ippool }} is {{ $value | humanizePercentage }} full{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: ippool:ipam_fill:ratio > 0.9 and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_size{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_size{job="ipam-operator"}[2m])) >= 64 and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_allocatable{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_allocatable{job="ipam-operator"}[2m])) == 1 and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_available{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_available{job="ipam-operator"}[2m])) > 0
    for: 15m
    labels:
      severity: warning
  - alert: IPAMPoolFullSoon
    annotations:
      description: If the number of available addresses keeps falling as in the last six hours, new pods that use pool {{ $labels.ippool }} get no address. Run `ipamctl top namespaces` to find the workload that creates the pods, or add a pool.
      runbook_url: docs/runbooks.md#ipampoolfullsoon
      summary: IP pool {{ $labels.ippool }} will be full within a day{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: predict_linear(ippool:ipam_available:max[6h], 86400) < 0 and deriv(ippool:ipam_available:max[30m]) < 0 and on (cluster, ippool) ippool:ipam_fill:ratio > 0.6 and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_allocatable{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_allocatable{job="ipam-operator"}[2m])) == 1
    for: 1h
    labels:
      severity: warning
  - alert: IPAMCoolingFillsPool
    annotations:
      description: '{{ $value | humanizePercentage }} of the addresses of pool {{ $labels.ippool }} are released, but cannot be assigned before their cooldown ends. Run `ipamctl show --configuration` to see the cooldown. Lower `ipCooldownSeconds`, or add a pool.'
      runbook_url: docs/runbooks.md#ipamcoolingfillspool
      summary: Addresses in cooldown fill IP pool {{ $labels.ippool }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_allocations_cooling{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_allocations_cooling{job="ipam-operator"}[2m])) / on (cluster, ippool) group_left () max by (cluster, ippool) (ippool:ipam_usable:max) > 0.2 and on (cluster, ippool) ippool:ipam_fill:ratio > 0.9
    for: 15m
    labels:
      severity: warning
  - alert: IPAMBlockLimitReached
    annotations:
      description: When the blocks of these nodes are full, new pods there get no address, even if the pool has some. Run `ipamctl top nodes --limit 0` to see the blocks of each node. Raise `maxBlocksPerHost`, or spread the pods over more nodes.
      runbook_url: docs/runbooks.md#ipamblocklimitreached
      summary: 'Nodes at the limit of IPv{{ $labels.ip_version }} blocks per node: {{ $value }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}'
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_nodes_at_block_limit{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_nodes_at_block_limit{job="ipam-operator"}[2m])) > 0
    for: 15m
    labels:
      severity: warning
  - alert: IPAMNodesLowOnRoom
    annotations:
      description: These nodes can get only a few more addresses, or none, although their kubelets accept more pods. Further pods there stay in ContainerCreating, even if the pool is not full. Run `ipamctl room` to see the nodes, what limits them, and the remedy.
      runbook_url: docs/runbooks.md#ipamnodeslowonroom
      summary: 'Nodes of IP pool {{ $labels.ippool }} that are about to run out of addresses: {{ $value }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}'
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_nodes_low_on_room{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_nodes_low_on_room{job="ipam-operator"}[2m])) > 0
    for: 5m
    labels:
      severity: warning
  - alert: IPAMNoRoomForNewNodes
    annotations:
      description: Pool {{ $labels.ippool }} has available addresses, but a further node can neither claim a block nor borrow from the blocks of others. Run `ipamctl room` to see the blocks of each pool, and add a pool before you add nodes.
      runbook_url: docs/runbooks.md#ipamnoroomfornewnodes
      summary: A new node would get no address of IP pool {{ $labels.ippool }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_new_node_room{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_new_node_room{job="ipam-operator"}[2m])) == 0 and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_available{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_available{job="ipam-operator"}[2m])) > 0
    for: 15m
    labels:
      severity: info
  - alert: IPAMLeaksNotReclaimed
    annotations:
      description: 'Addresses that are due for release, but stay allocated and unusable: {{ $value }}. Run `ipamctl check --only leaked` to list them. The log of ipam-operator has the reasons.'
      runbook_url: docs/runbooks.md#ipamleaksnotreclaimed
      summary: Leaked addresses of IP pool {{ $labels.ippool }} are not released{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_gc_leaks{job="ipam-operator", state="due"} or on (cluster, namespace) last_over_time(ipam_gc_leaks{job="ipam-operator", state="due"}[2m])) > 0
    for: 1h
    labels:
      severity: warning
  - alert: IPAMLeaksRecurring
    annotations:
      description: ipam-operator releases them, but pods keep ending without a call of the CNI plugin. Run `ipamctl check --only leaked` to see which nodes are affected.
      runbook_url: docs/runbooks.md#ipamleaksrecurring
      summary: Addresses of pods leak all the time{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: sum without (ippool, reason, instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (increase(ipam_gc_reclamations_total{job="ipam-operator", reason=~"pod.*"}[1h])) > 10
    for: 6h
    labels:
      severity: info
  - alert: IPAMLeaksHigh
    annotations:
      description: No existing pod, virtual machine or node uses {{ $value }} of the allocated addresses. Either pods end without releasing their addresses, or ipam-operator does not see all pods. Examine some addresses with `ipamctl explain ADDRESS`.
      runbook_url: docs/runbooks.md#ipamleakshigh
      summary: Many of the allocated addresses are leaked{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: sum without (ippool, state) (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_gc_leaks{job="ipam-operator", state!~"opted[-_]out|handle[-_]held|node[-_]not[-_]ready|kept"} or on (cluster, namespace) last_over_time(ipam_gc_leaks{job="ipam-operator", state!~"opted[-_]out|handle[-_]held|node[-_]not[-_]ready|kept"}[2m]))) > 100 and sum without (ippool, state) (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_gc_leaks{job="ipam-operator", state!~"opted[-_]out|handle[-_]held|node[-_]not[-_]ready|kept"} or on (cluster, namespace) last_over_time(ipam_gc_leaks{job="ipam-operator", state!~"opted[-_]out|handle[-_]held|node[-_]not[-_]ready|kept"}[2m]))) > 0.25 * sum without (ippool, node) (max without (instance, pod, container, endpoint, service, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_allocations_in_use{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_allocations_in_use{job="ipam-operator"}[2m])))
    for: 15m
    labels:
      severity: warning
  - alert: IPAMLeaksOnUnreadyNodes
    annotations:
      description: 'Addresses that are not released, because their containers may still run: {{ $value }}. Run `ipamctl doctor` to see the nodes. Repair them or, if the machines are off, taint them as out of service or delete their Nodes.'
      runbook_url: docs/runbooks.md#ipamleaksonunreadynodes
      summary: Nodes that are not ready keep leaked addresses of IP pool {{ $labels.ippool }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_gc_leaks{job="ipam-operator", state=~"node[-_]not[-_]ready"} or on (cluster, namespace) last_over_time(ipam_gc_leaks{job="ipam-operator", state=~"node[-_]not[-_]ready"}[2m])) > 0
    for: 1h
    labels:
      severity: warning
  - alert: IPAMReleasesBraked
    annotations:
      description: 'More addresses of pods and virtual machines are due for release, or were released recently, than `brake.maxShare` permits. This may indicate a mistake. Examine some of them with `ipamctl explain ADDRESS`. If their release is correct, permit it: `ipamctl status` shows the numbers and the necessary `brake.allow`.'
      runbook_url: docs/runbooks.md#ipamreleasesbraked
      summary: The circuit breaker stops the release of leaked addresses{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="BrakeEngaged"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="BrakeEngaged"}[2m])) == 1 and on (cluster, namespace) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_mode{job="ipam-operator", mode="enforce"} or last_over_time(ipam_operator_mode{job="ipam-operator", mode="enforce"}[2m])) == 1
    for: 5m
    labels:
      severity: warning
  - alert: IPAMHandlesHeld
    annotations:
      description: The addresses of a handle are released together or not at all, and another address of these handles is or may be in use. Run `ipamctl check --only leaked` to list the addresses.
      runbook_url: docs/runbooks.md#ipamhandlesheld
      summary: '{{ $value }} IPAM handles with leaked addresses are kept ({{ $labels.reason }}){{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}'
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_gc_held_handles{job="ipam-operator", reason!~"opted[-_]out"} or on (cluster, namespace) last_over_time(ipam_gc_held_handles{job="ipam-operator", reason!~"opted[-_]out"}[2m])) > 0
    for: 24h
    labels:
      severity: info
  - alert: IPAMDepartedNodesStuck
    annotations:
      description: These addresses are missing from the pools. Run `ipamctl top nodes --limit 0 -o wide` to find the nodes, and `ipamctl explain node/NAME` for the reason.
      runbook_url: docs/runbooks.md#ipamdepartednodesstuck
      summary: 'Deleted nodes that still have blocks or addresses: {{ $value }} ({{ $labels.state }}){{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}'
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_departed_nodes{job="ipam-operator", state=~"due|in[-_]use|unknown|cooling"} or on (cluster, namespace) last_over_time(ipam_departed_nodes{job="ipam-operator", state=~"due|in[-_]use|unknown|cooling"}[2m])) > 0
    for: 2h
    labels:
      severity: warning
  - alert: IPAMFindings
    annotations:
      description: IPAM objects contradict each other, or the addresses that pods and nodes report. Running pods are usually not affected. Run `ipamctl doctor` to see the causes and remedies.
      runbook_url: docs/runbooks.md#ipamfindings
      summary: Audits found {{ $value }} IPAM inconsistencies ({{ $labels.kind }}){{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_findings{job="ipam-operator", severity=~"warning|error", kind!~"used-by-other|used-twice|node-address-used"} or last_over_time(ipam_findings{job="ipam-operator", severity=~"warning|error", kind!~"used-by-other|used-twice|node-address-used"}[2m])) > 0
    for: 3h
    labels:
      severity: warning
  - alert: IPAMOperatorAbsent
    annotations:
      description: Prometheus cannot scrape any replica. Running pods are not affected, but leaked addresses are not released while the operator is down. Run `kubectl get pods -A -l app.kubernetes.io/name=ipam-operator`. If the pods run, check the scrape configuration.
      runbook_url: docs/runbooks.md#ipamoperatorabsent
      summary: ipam-operator is down or cannot be scraped{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: (group by (cluster) (last_over_time(up{job="ipam-operator", cluster!=""}[24h])) unless on (cluster) up{job="ipam-operator"} == 1) or on () absent(up{job="ipam-operator"} == 1)
    for: 15m
    labels:
      severity: warning
  - alert: IPAMOperatorReplicaDown
    annotations:
      description: Prometheus does not reach {{ $labels.instance }}, so no standby may be ready if the leader fails. Run `kubectl describe pods -A -l app.kubernetes.io/name=ipam-operator` to find the cause.
      runbook_url: docs/runbooks.md#ipamoperatorreplicadown
      summary: A replica of ipam-operator is down or cannot be scraped{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: up{job="ipam-operator"} == 0
    for: 30m
    labels:
      severity: info
  - alert: IPAMOperatorLeaderless
    annotations:
      description: Leaked addresses are not released. Run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --tail=-1 --ignore-errors | grep 'leader election'` to see the reason.
      runbook_url: docs/runbooks.md#ipamoperatorleaderless
      summary: No replica of ipam-operator is the leader{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: group without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_leader{job="ipam-operator"}) unless on (cluster, namespace) ipam_operator_leader{job="ipam-operator"} == 1
    for: 5m
    labels:
      severity: warning
  - alert: IPAMOperatorTwoLeaders
    annotations:
      description: No address is released wrongly, but metrics and events are duplicated. Run `ipamctl status` to see whether ipam-operator is installed in several namespaces.
      runbook_url: docs/runbooks.md#ipamoperatortwoleaders
      summary: '{{ $value }} replicas of ipam-operator are active at the same time{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}'
    expr: group without (namespace, instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_leader{job="ipam-operator"}) * on (cluster) group_left () sum by (cluster) (ipam_operator_leader{job="ipam-operator"}) > 1
    for: 5m
    labels:
      severity: warning
  - alert: IPAMOperatorNoClusterSeries
    annotations:
      description: Either its caches have not synced since it started, no replica is the leader, or the cluster has no IP pool. Leaked addresses are not released. Run `ipamctl status` to see the reason.
      runbook_url: docs/runbooks.md#ipamoperatornoclusterseries
      summary: ipam-operator runs but exports no metrics about the cluster{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max by (cluster) (up{job="ipam-operator"}) == 1 unless on (cluster) ipam_ippool_size{job="ipam-operator"}
    for: 15m
    labels:
      severity: warning
  - alert: IPAMOperatorStale
    annotations:
      description: At least one action has failed in every pass for {{ $value | humanizeDuration }}, so some leaked addresses may not be released. Run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --tail=-1 --ignore-errors | grep 'action failed'` to see the cause.
      runbook_url: docs/runbooks.md#ipamoperatorstale
      summary: ipam-operator has not completed a pass without failures for half an hour{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: time() - max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_last_successful_pass_timestamp_seconds{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_operator_last_successful_pass_timestamp_seconds{job="ipam-operator"}[2m])) > 1800 and on (cluster, namespace) min without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="Synced"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="Synced"}[2m])) == 1 and on (cluster, namespace) min without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="DatastoreReady"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="DatastoreReady"}[2m])) == 1
    for: 10m
    labels:
      severity: warning
  - alert: IPAMOperatorNotSynced
    annotations:
      description: '{{ $labels.instance }} releases no addresses until the list is complete. Run `ipamctl status` to see the reason, for example a missing permission.'
      runbook_url: docs/runbooks.md#ipamoperatornotsynced
      summary: ipam-operator has no complete list of objects of kind {{ $labels.kind }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: ipam_operator_watch_synced{job="ipam-operator"} == 0
    for: 15m
    labels:
      severity: warning
  - alert: IPAMMassDeparture
    annotations:
      description: 'The addresses of these nodes are released when the leak grace period ends, even if this alert has resolved before. Run `kubectl get nodes`. If the nodes are missing by mistake, set `paused: true` in the configuration of ipam-operator before the period ends.'
      runbook_url: docs/runbooks.md#ipammassdeparture
      summary: Many nodes have disappeared at once{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="MassDeparture"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="MassDeparture"}[2m])) == 1
    for: 2m
    labels:
      severity: warning
  - alert: IPAMOperatorClusterCheckFailed
    annotations:
      description: '{{ $labels.instance }} releases no addresses, because the GUID of the cluster is not the configured one, or the operator''s own pod, node or address is missing. Run `ipamctl status` to see the reason.'
      runbook_url: docs/runbooks.md#ipamoperatorclustercheckfailed
      summary: ipam-operator may be connected to the wrong cluster ({{ $labels.condition }}){{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: ipam_operator_condition{job="ipam-operator", condition=~"ClusterMatches|SelfCheck"} == 0 and ignoring (condition) ipam_operator_condition{job="ipam-operator", condition="Synced"} == 1
    for: 10m
    labels:
      severity: warning
  - alert: IPAMOperatorListEmpty
    annotations:
      description: ipam-operator keeps all of these addresses, including leaked ones. Run `ipamctl status` to see which list is empty, and compare it with `kubectl get pods -A` or `kubectl get nodes`.
      runbook_url: docs/runbooks.md#ipamoperatorlistempty
      summary: The list of pods or nodes is empty, although addresses are allocated to them{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="EmptyKind"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="EmptyKind"}[2m])) == 1
    for: 15m
    labels:
      severity: warning
  - alert: IPAMOperatorAPIGroupUnstable
    annotations:
      description: After each change, {{ $labels.instance }} reads all objects again and releases no addresses meanwhile. Run `ipamctl version` to see the group, and check who changes Calico's CRDs or `datastoreReady`. To use a fixed group, set `datastore.apiGroup`.
      runbook_url: docs/runbooks.md#ipamoperatorapigroupunstable
      summary: The API group of Calico's objects changes repeatedly{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: changes(ipam_operator_condition{job="ipam-operator", condition="APIGroupStable"}[1h]) > 4
    for: 5m
    labels:
      severity: warning
  - alert: IPAMOperatorDependencySilent
    annotations:
      description: '{{ $labels.instance }} has waited for {{ $value | humanizeDuration }} for a response from dependency {{ $labels.dependency }}, longer than its deadline. Leaked addresses may not be released. Run `kubectl get --raw ''/readyz?verbose''` to check the API server, then check the network of the replica.'
      runbook_url: docs/runbooks.md#ipamoperatordependencysilent
      summary: ipam-operator gets no response from the API server ({{ $labels.dependency }}){{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: ipam_operator_dependency_silence_seconds{job="ipam-operator"} > ipam_operator_dependency_deadline_seconds{job="ipam-operator"}
    for: 1m
    labels:
      severity: warning
  - alert: IPAMOperatorWritesForbidden
    annotations:
      description: The API server rejects writes with status 403, so leaked addresses may not be released. Run `ipamctl status` to see the missing permission.
      runbook_url: docs/runbooks.md#ipamoperatorwritesforbidden
      summary: ipam-operator lacks a permission to write{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: min without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="WritesPermitted"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="WritesPermitted"}[2m])) == 0 and on (cluster, namespace) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_mode{job="ipam-operator", mode="enforce"} or last_over_time(ipam_operator_mode{job="ipam-operator", mode="enforce"}[2m])) == 1
    for: 15m
    labels:
      severity: warning
  - alert: IPAMOperatorReleasesFailing
    annotations:
      description: The affected addresses and blocks are not released. ipam-operator retries at increasing intervals. Run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --tail=-1 --ignore-errors | grep 'action failed'` to see the cause.
      runbook_url: docs/runbooks.md#ipamoperatorreleasesfailing
      summary: Actions of ipam-operator fail repeatedly ({{ $labels.class }}){{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: sum without (action, instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (increase(ipam_gc_failures_total{job="ipam-operator", class!="forbidden", action!="audit"}[15m])) > 0
    for: 30m
    labels:
      severity: warning
  - alert: IPAMOperatorAuditsFailing
    annotations:
      description: IPAM objects cannot be read completely or in time, so the reported inconsistencies are as old as the last successful audit. Leaked addresses are still released. Run `ipamctl check` to see whether the objects can be read.
      runbook_url: docs/runbooks.md#ipamoperatorauditsfailing
      summary: Audits of ipam-operator fail{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: sum without (class, instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (increase(ipam_gc_failures_total{job="ipam-operator", action="audit"}[1h])) > 0
    for: 90m
    labels:
      severity: warning
  - alert: IPAMOperatorConfigRejected
    annotations:
      description: '{{ $labels.instance }} keeps its previous configuration, releases nothing because of a mistake in its opt-outs, or ignores an invalid `leakGracePeriod` of KubeControllersConfiguration. Run `ipamctl status` to see which.'
      runbook_url: docs/runbooks.md#ipamoperatorconfigrejected
      summary: The configuration of ipam-operator is invalid{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: ipam_operator_condition{job="ipam-operator", condition="ConfigAccepted"} == 0
    for: 15m
    labels:
      severity: warning
  - alert: IPAMConfigInvalid
    annotations:
      description: Leaked addresses are not released, and Calico may refuse to assign addresses to new pods. Run `ipamctl status` to see which rule the configuration violates.
      runbook_url: docs/runbooks.md#ipamconfiginvalid
      summary: The IPAM configuration of the cluster is invalid{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: min without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="IPAMConfigValid"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="IPAMConfigValid"}[2m])) == 0
    for: 10m
    labels:
      severity: warning
  - alert: IPAMDatastoreLocked
    annotations:
      description: 'ClusterInformation has `datastoreReady: false`, does not exist or cannot be decoded, so no address is released and new pods may get none. Run `ipamctl status` to see which. Find out who has locked the datastore before you unlock it. After Calico''s migration to projectcalico.org/v3, crd.projectcalico.org/v1 must stay locked: remove it from `datastore.apiGroup` instead.'
      runbook_url: docs/runbooks.md#ipamdatastorelocked
      summary: The Calico datastore is locked{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: min without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="DatastoreReady"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="DatastoreReady"}[2m])) == 0
    for: 1h
    labels:
      severity: warning
  - alert: IPAMOperatorPaused
    annotations:
      description: 'Leaked addresses are not released during the pause, and pools may fill up. Run `ipamctl check --only leaked` to see which addresses wait, then remove `paused: true` from the configuration of ipam-operator.'
      runbook_url: docs/runbooks.md#ipamoperatorpaused
      summary: ipam-operator is still paused{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="Paused"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="Paused"}[2m])) == 1
    for: 24h
    labels:
      severity: warning
  - alert: IPAMOperatorRestarting
    annotations:
      description: Every restart resets all grace periods. If the restarts are more frequent than the grace period, no leaked address is released. Run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --previous --tail=50 --prefix --ignore-errors` to find the cause.
      runbook_url: docs/runbooks.md#ipamoperatorrestarting
      summary: ipam-operator restarts repeatedly{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: changes(process_start_time_seconds{job="ipam-operator"}[1h]) > 3
    for: 5m
    labels:
      severity: warning
  - alert: IPAMOperatorClockSkew
    annotations:
      description: Released addresses whose cooldown has ended cannot be assigned to pods until the clocks agree. Run `timedatectl` on the node of {{ $labels.instance }} and on the control plane.
      runbook_url: docs/runbooks.md#ipamoperatorclockskew
      summary: The clocks of ipam-operator and the API server differ by {{ $value | humanizeDuration }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: abs(ipam_operator_clock_skew_seconds{job="ipam-operator"}) > 30
    for: 10m
    labels:
      severity: warning
  - alert: IPAMReclaimingDisabled
    annotations:
      description: ipam-operator inherits a leak grace period of 0 from Calico's KubeControllersConfiguration, so pools may fill up. Run `ipamctl check --only leaked` to see the leaked addresses. Set `gc.leakGracePeriod` in the configuration of ipam-operator to `15m` to release them, or to `0s` to keep them.
      runbook_url: docs/runbooks.md#ipamreclaimingdisabled
      summary: ipam-operator releases no leaked addresses on existing nodes{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="ReclaimingDisabled"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="ReclaimingDisabled"}[2m])) == 1
    for: 15m
    labels:
      severity: warning
  - alert: IPAMOtherCollectorActive
    annotations:
      description: kube-controllers ignores the audit mode, pause, circuit breaker and opt-outs of ipam-operator. Run `kubectl get deploy -A -l k8s-app=calico-kube-controllers` to find it, and disable its garbage collection.
      runbook_url: docs/runbooks.md#ipamothercollectoractive
      summary: Calico's kube-controllers also releases leaked addresses{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="OtherCollectorActive"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="OtherCollectorActive"}[2m])) == 1 and on (cluster, namespace) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_mode{job="ipam-operator", mode="enforce"} or last_over_time(ipam_operator_mode{job="ipam-operator", mode="enforce"}[2m])) == 1
    for: 1h
    labels:
      severity: info
