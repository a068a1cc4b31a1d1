# Made from monitoring/src: BLESS=1 cargo test --workspace --test process monitoring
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
      description: All IP pools that pods use by default are full, or no node has such a pool, so new pods are stuck in ContainerCreating. If a pool was deleted or the last VXLAN pool is disabled, running pods may also be unreachable. Run `ipamctl doctor` to see how to free or add addresses.
      runbook_url: docs/runbooks.md#ipamnoaddressesleft
      summary: No IPv{{ $labels.ip_version }} addresses are left for pods{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}.
    expr: sum without (ippool) (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_available{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_available{job="ipam-operator"}[2m])) * on (cluster, ippool) group_left (ip_version) group by (cluster, ippool, ip_version) (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_info{job="ipam-operator", assignment_mode="Automatic", allowed_uses=~"(.*,)?Workload(,.*)?"} or on (cluster, namespace) last_over_time(ipam_ippool_info{job="ipam-operator", assignment_mode="Automatic", allowed_uses=~"(.*,)?Workload(,.*)?"}[2m]))) and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_allocatable{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_allocatable{job="ipam-operator"}[2m])) == 1) == 0 or max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_pods_without_pool{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_pods_without_pool{job="ipam-operator"}[2m])) > 0
    for: 5m
    labels:
      severity: critical
  - alert: IPAMAddressConflict
    annotations:
      description: '{{ $value }} {{ if eq $value 1.0 }}address is{{ else }}addresses are{{ end }} in use more than once, or by a pod or node other than the owner ({{ $labels.kind }}). Traffic may reach the wrong pod. Run `ipamctl doctor` to see which pods to restart.'
      runbook_url: docs/runbooks.md#ipamaddressconflict
      summary: Several pods or nodes{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} may be using the same IP address.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_findings{job="ipam-operator", kind=~"used-by-other|used-twice|node-address-used|tunnel-duplicate"} or last_over_time(ipam_findings{job="ipam-operator", kind=~"used-by-other|used-twice|node-address-used|tunnel-duplicate"}[2m])) > 0 or (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (max_over_time(ipam_findings{job="ipam-operator", kind="used-by-other"}[3m])) > 0 and on (cluster, namespace) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_findings{job="ipam-operator", kind=~"used-twice|tunnel-duplicate"} or last_over_time(ipam_findings{job="ipam-operator", kind=~"used-twice|tunnel-duplicate"}[2m])) > 0)
    for: 2m
    labels:
      severity: critical
  - alert: IPAMAddressesNotAllocated
    annotations:
      description: Running pods or tunnels use addresses that Calico IPAM considers unallocated and may assign to new pods. This can happen after an etcd restore. Pods whose block was lost may be unreachable from other nodes. Run `ipamctl adopt` to restore the allocations, then run `ipamctl doctor` to check for address conflicts.
      runbook_url: docs/runbooks.md#ipamaddressesnotallocated
      summary: '{{ $value }} IP {{ if eq $value 1.0 }}address{{ else }}addresses{{ end }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} {{ if eq $value 1.0 }}is{{ else }}are{{ end }} in use but not allocated.'
    expr: sum without (ippool) (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_used_unallocated{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_used_unallocated{job="ipam-operator"}[2m])) unless on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_allocatable{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_allocatable{job="ipam-operator"}[2m])) == 0) > 0
    for: 1m
    labels:
      severity: critical
  - alert: IPAMPoolDeleted
    annotations:
      description: These pods may be unreachable from other nodes, and may have lost outgoing NAT. Run `ipamctl doctor` to see whether you can restore the pool, which is quicker than restarting the pods.
      runbook_url: docs/runbooks.md#ipampooldeleted
      summary: Pods{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} use {{ $value }} IPv{{ $labels.ip_version }} {{ if eq $value 1.0 }}address{{ else }}addresses{{ end }} from a deleted IP pool.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_used_without_pool{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_used_without_pool{job="ipam-operator"}[2m])) > 0
    for: 5m
    labels:
      severity: warning
  - alert: IPAMAuditDecisionContradicted
    annotations:
      description: ipam-operator classified an address as leaked, but a pod or node later reported that address under the same allocation. The address was not released, because the operator was in audit mode. Do not switch to enforce mode until you know the cause. To find the address, run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --tail=-1 --ignore-errors | grep 'audit decision contradicted'`.
      runbook_url: docs/runbooks.md#ipamauditdecisioncontradicted
      summary: In enforce mode, ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} would have released an address that turned out to be in use.
    expr: sum without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (increase(ipam_gc_audit_contradicted_total{job="ipam-operator"}[1h])) > 0
    for: 1m
    labels:
      severity: warning
  - alert: IPAMPoolFull
    annotations:
      description: New pods that can only use pool {{ $labels.ippool }} cannot get an address and are stuck in ContainerCreating. Run `ipamctl doctor` to list these pods and see how to fix the problem.
      runbook_url: docs/runbooks.md#ipampoolfull
      summary: IP pool {{ $labels.ippool }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is full.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_available{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_available{job="ipam-operator"}[2m])) == 0 and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_allocatable{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_allocatable{job="ipam-operator"}[2m])) == 1
    for: 10m
    labels:
      severity: warning
  - alert: IPAMPoolNearlyFull
    annotations:
      description: Once pool {{ $labels.ippool }} is full, new pods cannot get an address from it. Add a pool, or run `ipamctl check` to look for leaked addresses and see why they have not been released.
      runbook_url: docs/runbooks.md#ipampoolnearlyfull
      summary: IP pool {{ $labels.ippool }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is {{ $value | humanizePercentage }} full.
    expr: ippool:ipam_fill:ratio > 0.9 and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_size{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_size{job="ipam-operator"}[2m])) >= 64 and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_allocatable{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_allocatable{job="ipam-operator"}[2m])) == 1 and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_available{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_available{job="ipam-operator"}[2m])) > 0
    for: 15m
    labels:
      severity: warning
  - alert: IPAMPoolFullSoon
    annotations:
      description: If the trend of the last six hours continues, pool {{ $labels.ippool }} will have no addresses left for new pods. Run `ipamctl top namespaces` to see which namespaces use the most addresses, or add a pool.
      runbook_url: docs/runbooks.md#ipampoolfullsoon
      summary: IP pool {{ $labels.ippool }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is expected to be full within a day.
    expr: predict_linear(ippool:ipam_available:max[6h], 86400) < 0 and deriv(ippool:ipam_available:max[30m]) < 0 and on (cluster, ippool) ippool:ipam_fill:ratio > 0.6 and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_allocatable{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_allocatable{job="ipam-operator"}[2m])) == 1
    for: 1h
    labels:
      severity: warning
  - alert: IPAMCoolingFillsPool
    annotations:
      description: '{{ $value | humanizePercentage }} of the addresses in pool {{ $labels.ippool }} have been released, but cannot be reused until their cooldown ends. Run `ipamctl show --configuration` to see the length of the cooldown. Lower `ipCooldownSeconds`, or add a pool.'
      runbook_url: docs/runbooks.md#ipamcoolingfillspool
      summary: IP pool {{ $labels.ippool }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is filling up with addresses in cooldown.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_allocations_cooling{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_allocations_cooling{job="ipam-operator"}[2m])) / on (cluster, ippool) group_left () max by (cluster, ippool) (ippool:ipam_usable:max) > 0.2 and on (cluster, ippool) ippool:ipam_fill:ratio > 0.9
    for: 15m
    labels:
      severity: warning
  - alert: IPAMBlockLimitReached
    annotations:
      description: Once the blocks of such a node are full, new pods on the node cannot get an address, even if the pool has free addresses. Run `ipamctl top nodes --limit 0` to see how many blocks each node has. Raise `maxBlocksPerHost`, or spread the pods over more nodes.
      runbook_url: docs/runbooks.md#ipamblocklimitreached
      summary: '{{ $value }} {{ if eq $value 1.0 }}node{{ else }}nodes{{ end }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} {{ if eq $value 1.0 }}has{{ else }}have{{ end }} reached the limit of IPv{{ $labels.ip_version }} blocks per node.'
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_nodes_at_block_limit{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_nodes_at_block_limit{job="ipam-operator"}[2m])) > 0
    for: 15m
    labels:
      severity: warning
  - alert: IPAMNodesLowOnRoom
    annotations:
      description: The affected nodes can accept more pods, but have few or no addresses left for them. When a node runs out, its new pods are stuck in ContainerCreating, even if the pool is not full. Run `ipamctl room --limit 0` to see the nodes, the cause and the fix.
      runbook_url: docs/runbooks.md#ipamnodeslowonroom
      summary: '{{ $value }} {{ if eq $value 1.0 }}node{{ else }}nodes{{ end }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} {{ if eq $value 1.0 }}is{{ else }}are{{ end }} running out of addresses from IP pool {{ $labels.ippool }}.'
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_nodes_low_on_room{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_nodes_low_on_room{job="ipam-operator"}[2m])) > 0
    for: 5m
    labels:
      severity: warning
  - alert: IPAMNoRoomForNewNodes
    annotations:
      description: Pool {{ $labels.ippool }} has free addresses, but a new node could neither claim a block nor borrow addresses from other nodes. Run `ipamctl room` to see the blocks of each pool. Add a pool before you add nodes.
      runbook_url: docs/runbooks.md#ipamnoroomfornewnodes
      summary: A new node{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} would not get any addresses from IP pool {{ $labels.ippool }}.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_new_node_room{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_new_node_room{job="ipam-operator"}[2m])) == 0 and on (cluster, ippool) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_ippool_available{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_ippool_available{job="ipam-operator"}[2m])) > 0
    for: 15m
    labels:
      severity: info
  - alert: IPAMLeaksNotReclaimed
    annotations:
      description: '{{ $value }} leaked {{ if eq $value 1.0 }}address is{{ else }}addresses are{{ end }} due for release but still allocated, so new pods cannot use {{ if eq $value 1.0 }}it{{ else }}them{{ end }}. Run `ipamctl check --only leaked --limit 0` to list the leaks, and check the ipam-operator log for the cause.'
      runbook_url: docs/runbooks.md#ipamleaksnotreclaimed
      summary: Leaked addresses in IP pool {{ $labels.ippool }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} are not being released.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_gc_leaks{job="ipam-operator", state="due"} or on (cluster, namespace) last_over_time(ipam_gc_leaks{job="ipam-operator", state="due"}[2m])) > 0
    for: 1h
    labels:
      severity: warning
  - alert: IPAMLeaksRecurring
    annotations:
      description: Pods keep terminating without a CNI plugin call to release their addresses. ipam-operator releases the leaked addresses, but cannot fix the cause. Run `ipamctl check --only leaked --limit 0` to see which nodes are affected.
      runbook_url: docs/runbooks.md#ipamleaksrecurring
      summary: Pods{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} keep leaking IP addresses.
    expr: sum without (ippool, reason, instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (increase(ipam_gc_reclamations_total{job="ipam-operator", reason=~"pod.*"}[1h])) > 10
    for: 6h
    labels:
      severity: info
  - alert: IPAMLeaksHigh
    annotations:
      description: '{{ $value }} allocated addresses are not used by any existing pod, virtual machine or node. Either pods are terminating without releasing their addresses, or ipam-operator cannot see all pods. Check a few of the addresses with `ipamctl explain ADDRESS`.'
      runbook_url: docs/runbooks.md#ipamleakshigh
      summary: A large share of the allocated addresses{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is leaked.
    expr: sum without (ippool, state) (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_gc_leaks{job="ipam-operator", state!~"opted[-_]out|handle[-_]held|node[-_]not[-_]ready|kept"} or on (cluster, namespace) last_over_time(ipam_gc_leaks{job="ipam-operator", state!~"opted[-_]out|handle[-_]held|node[-_]not[-_]ready|kept"}[2m]))) > 100 and sum without (ippool, state) (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_gc_leaks{job="ipam-operator", state!~"opted[-_]out|handle[-_]held|node[-_]not[-_]ready|kept"} or on (cluster, namespace) last_over_time(ipam_gc_leaks{job="ipam-operator", state!~"opted[-_]out|handle[-_]held|node[-_]not[-_]ready|kept"}[2m]))) > 0.25 * sum without (ippool, node) (max without (instance, pod, container, endpoint, service, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_allocations_in_use{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_allocations_in_use{job="ipam-operator"}[2m])))
    for: 15m
    labels:
      severity: warning
  - alert: IPAMLeaksOnUnreadyNodes
    annotations:
      description: ipam-operator is not releasing {{ $value }} leaked {{ if eq $value 1.0 }}address{{ else }}addresses{{ end }}, because containers may still be running on these nodes. Run `ipamctl doctor` to list the nodes, and repair them. If a machine is powered off, taint its node as out of service or delete the Node object.
      runbook_url: docs/runbooks.md#ipamleaksonunreadynodes
      summary: IP pool {{ $labels.ippool }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} has leaked addresses on nodes that are not ready.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_gc_leaks{job="ipam-operator", state=~"node[-_]not[-_]ready"} or on (cluster, namespace) last_over_time(ipam_gc_leaks{job="ipam-operator", state=~"node[-_]not[-_]ready"}[2m])) > 0
    for: 1h
    labels:
      severity: warning
  - alert: IPAMReleasesBraked
    annotations:
      description: The share of pod and VM addresses that are due for release or were recently released exceeds `brake.maxShare`, so ipam-operator may be wrong about these leaks. The addresses of deleted nodes are still released. Check a few of the leaks with `ipamctl explain ADDRESS`. If they really are leaked, run `ipamctl status` to get the `brake.allow` value that permits their release.
      runbook_url: docs/runbooks.md#ipamreleasesbraked
      summary: The circuit breaker is holding back the release of leaked addresses{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="BrakeEngaged"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="BrakeEngaged"}[2m])) == 1 and on (cluster, namespace) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_mode{job="ipam-operator", mode="enforce"} or last_over_time(ipam_operator_mode{job="ipam-operator", mode="enforce"}[2m])) == 1
    for: 5m
    labels:
      severity: warning
  - alert: IPAMHandlesHeld
    annotations:
      description: ipam-operator only releases all addresses of a handle together, and each affected handle has another address that is or may be in use. Run `ipamctl check --only leaked --limit 0` to list the leaked addresses.
      runbook_url: docs/runbooks.md#ipamhandlesheld
      summary: '{{ $value }} IPAM {{ if eq $value 1.0 }}handle{{ else }}handles{{ end }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} {{ if eq $value 1.0 }}has{{ else }}have{{ end }} leaked addresses that cannot be released ({{ $labels.reason }}).'
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_gc_held_handles{job="ipam-operator", reason!~"opted[-_]out"} or on (cluster, namespace) last_over_time(ipam_gc_held_handles{job="ipam-operator", reason!~"opted[-_]out"}[2m])) > 0
    for: 24h
    labels:
      severity: info
  - alert: IPAMDepartedNodesStuck
    annotations:
      description: These blocks and addresses have not been returned to their pools. Run `ipamctl top nodes --limit 0 -o wide` to find the nodes, then run `ipamctl explain node/NAME` to see the reason.
      runbook_url: docs/runbooks.md#ipamdepartednodesstuck
      summary: '{{ $value }} deleted {{ if eq $value 1.0 }}node{{ else }}nodes{{ end }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} still {{ if eq $value 1.0 }}has{{ else }}have{{ end }} blocks or addresses ({{ $labels.state }}).'
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_departed_nodes{job="ipam-operator", state=~"due|in[-_]use|unknown|cooling"} or on (cluster, namespace) last_over_time(ipam_departed_nodes{job="ipam-operator", state=~"due|in[-_]use|unknown|cooling"}[2m])) > 0
    for: 2h
    labels:
      severity: warning
  - alert: IPAMFindings
    annotations:
      description: Some IPAM objects do not match each other, or do not match the addresses that pods and nodes report. Pods may be unreachable if their pool or block was deleted, or if the last pool for VXLAN tunnels is disabled. Run `ipamctl doctor` to see the causes and fixes.
      runbook_url: docs/runbooks.md#ipamfindings
      summary: The consistency check found {{ $value }} IPAM {{ if eq $value 1.0 }}inconsistency{{ else }}inconsistencies{{ end }}{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} ({{ $labels.kind }}).
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_findings{job="ipam-operator", severity=~"warning|error", kind!~"used-by-other|used-twice|node-address-used|tunnel-duplicate"} or last_over_time(ipam_findings{job="ipam-operator", severity=~"warning|error", kind!~"used-by-other|used-twice|node-address-used|tunnel-duplicate"}[2m])) > 0
    for: 3h
    labels:
      severity: warning
  - alert: IPAMOperatorAbsent
    annotations:
      description: Prometheus cannot scrape any ipam-operator replica. Running pods are not affected, but the operator cannot release leaked addresses while it is down. The other IPAM alerts resolve meanwhile, even if their causes remain. Run `kubectl get pods -A -l app.kubernetes.io/name=ipam-operator`. If the pods are running, check the scrape configuration.
      runbook_url: docs/runbooks.md#ipamoperatorabsent
      summary: ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is down or cannot be scraped.
    expr: (group by (cluster) (last_over_time(up{job="ipam-operator", cluster!=""}[24h])) unless on (cluster) up{job="ipam-operator"} == 1) or on () absent(up{job="ipam-operator"} == 1)
    for: 15m
    labels:
      severity: warning
  - alert: IPAMOperatorReplicaDown
    annotations:
      description: Prometheus cannot reach {{ $labels.instance }}. If the leader fails, there may be no standby replica to take over. Run `kubectl describe pods -A -l app.kubernetes.io/name=ipam-operator` to find the cause.
      runbook_url: docs/runbooks.md#ipamoperatorreplicadown
      summary: An ipam-operator replica{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is down or cannot be scraped.
    expr: up{job="ipam-operator"} == 0
    for: 30m
    labels:
      severity: info
  - alert: IPAMOperatorLeaderless
    annotations:
      description: Without a leader, ipam-operator does not release leaked addresses. To find the cause, run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --tail=-1 --ignore-errors | grep 'leader election'`.
      runbook_url: docs/runbooks.md#ipamoperatorleaderless
      summary: ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} has no leader.
    expr: group without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_leader{job="ipam-operator"}) unless on (cluster, namespace) ipam_operator_leader{job="ipam-operator"} == 1
    for: 5m
    labels:
      severity: warning
  - alert: IPAMOperatorTwoLeaders
    annotations:
      description: This does not cause incorrect releases, but metrics and Events are duplicated. Run `ipamctl status` to see whether ipam-operator is installed in more than one namespace.
      runbook_url: docs/runbooks.md#ipamoperatortwoleaders
      summary: '{{ $value }} ipam-operator replicas{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} are acting as leader at the same time.'
    expr: group without (namespace, instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_leader{job="ipam-operator"}) * on (cluster) group_left () sum by (cluster) (ipam_operator_leader{job="ipam-operator"}) > 1
    for: 5m
    labels:
      severity: warning
  - alert: IPAMOperatorNoClusterSeries
    annotations:
      description: The operator's caches have not synced since it started, there is no leader, or the cluster has no IP pool. The operator is not releasing leaked addresses. Run `ipamctl status` to find the cause.
      runbook_url: docs/runbooks.md#ipamoperatornoclusterseries
      summary: ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is running but exports no IP pool metrics.
    expr: max by (cluster) (up{job="ipam-operator"}) == 1 unless on (cluster) ipam_ippool_allocatable{job="ipam-operator"}
    for: 15m
    labels:
      severity: warning
  - alert: IPAMOperatorStale
    annotations:
      description: Every reconciliation in the last {{ $value | humanizeDuration }} had at least one failed action, so some leaked addresses may not have been released. To find the cause, run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --tail=-1 --ignore-errors | grep 'action failed'`.
      runbook_url: docs/runbooks.md#ipamoperatorstale
      summary: ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} has not completed a successful reconciliation for 30 minutes.
    expr: time() - max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_last_successful_pass_timestamp_seconds{job="ipam-operator"} or on (cluster, namespace) last_over_time(ipam_operator_last_successful_pass_timestamp_seconds{job="ipam-operator"}[2m])) > 1800 and on (cluster, namespace) min without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="Synced"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="Synced"}[2m])) == 1 and on (cluster, namespace) min without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="DatastoreReady"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="DatastoreReady"}[2m])) == 1
    for: 10m
    labels:
      severity: warning
  - alert: IPAMOperatorNotSynced
    annotations:
      description: Replica {{ $labels.instance }} does not release addresses until the cache has synced. Run `ipamctl status` to find the cause, such as a missing permission.
      runbook_url: docs/runbooks.md#ipamoperatornotsynced
      summary: ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} has not synced its cache of {{ $labels.kind }} objects.
    expr: ipam_operator_watch_synced{job="ipam-operator"} == 0
    for: 15m
    labels:
      severity: warning
  - alert: IPAMMassDeparture
    annotations:
      description: 'The addresses of the first deleted nodes may already be released. ipam-operator will release the others when the leak grace period ends, even if this alert resolves first. Run `kubectl get nodes`. If the nodes were deleted by mistake, set `paused: true` under `config` in your values file and apply it before the grace period ends. Then restart their kubelets, and run `ipamctl doctor`.'
      runbook_url: docs/runbooks.md#ipammassdeparture
      summary: Many nodes{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} were deleted within a short time.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="MassDeparture"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="MassDeparture"}[2m])) == 1
    for: 2m
    labels:
      severity: warning
  - alert: IPAMOperatorClusterCheckFailed
    annotations:
      description: Replica {{ $labels.instance }} is not releasing addresses. Either the cluster's GUID does not match `datastore.clusterGUID`, or the replica cannot find its own pod, node or address in the cluster. Run `ipamctl status` to see which check failed.
      runbook_url: docs/runbooks.md#ipamoperatorclustercheckfailed
      summary: ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} may be connected to the wrong cluster ({{ $labels.condition }}).
    expr: ipam_operator_condition{job="ipam-operator", condition=~"ClusterMatches|SelfCheck"} == 0 and ignoring (condition) ipam_operator_condition{job="ipam-operator", condition="Synced"} == 1
    for: 10m
    labels:
      severity: warning
  - alert: IPAMOperatorListEmpty
    annotations:
      description: ipam-operator does not release any of these addresses, even if they are leaked. Run `ipamctl status` to see which list is empty, then compare with the output of `kubectl get pods -A` or `kubectl get nodes`.
      runbook_url: docs/runbooks.md#ipamoperatorlistempty
      summary: ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} sees an empty pod or node list, although addresses are allocated to pods or nodes.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="EmptyKind"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="EmptyKind"}[2m])) == 1
    for: 15m
    labels:
      severity: warning
  - alert: IPAMOperatorAPIGroupUnstable
    annotations:
      description: After each change, replica {{ $labels.instance }} stops releasing addresses until it has reloaded all objects. Run `ipamctl version` to see the current API group, and find out what is changing Calico's CRDs or `datastoreReady`. To pin the API group, set `datastore.apiGroup`.
      runbook_url: docs/runbooks.md#ipamoperatorapigroupunstable
      summary: The API group of Calico's objects{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} keeps changing.
    expr: changes(ipam_operator_condition{job="ipam-operator", condition="APIGroupStable"}[1h]) > 4
    for: 5m
    labels:
      severity: warning
  - alert: IPAMOperatorDependencySilent
    annotations:
      description: Replica {{ $labels.instance }} has been waiting {{ $value | humanizeDuration }} for a response ({{ $labels.dependency }}), which exceeds the deadline. The replica may be unable to release leaked addresses. Check the API server with `kubectl get --raw '/readyz?verbose'`, then check the replica's network connection.
      runbook_url: docs/runbooks.md#ipamoperatordependencysilent
      summary: The API server is not responding to ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} ({{ $labels.dependency }}).
    expr: ipam_operator_dependency_silence_seconds{job="ipam-operator"} > ipam_operator_dependency_deadline_seconds{job="ipam-operator"}
    for: 1m
    labels:
      severity: warning
  - alert: IPAMOperatorWritesForbidden
    annotations:
      description: The operator may be unable to release leaked addresses. Run `ipamctl status` to see the server's message, which names the admission policy, webhook or permission.
      runbook_url: docs/runbooks.md#ipamoperatorwritesforbidden
      summary: The API server is rejecting writes from ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}.
    expr: min without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="WritesPermitted"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="WritesPermitted"}[2m])) == 0 and on (cluster, namespace) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_mode{job="ipam-operator", mode="enforce"} or last_over_time(ipam_operator_mode{job="ipam-operator", mode="enforce"}[2m])) == 1
    for: 15m
    labels:
      severity: warning
  - alert: IPAMOperatorReleasesFailing
    annotations:
      description: The affected addresses and blocks have not been released. ipam-operator keeps retrying with backoff. To find the cause, run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --tail=-1 --ignore-errors | grep 'action failed'`.
      runbook_url: docs/runbooks.md#ipamoperatorreleasesfailing
      summary: ipam-operator actions{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} keep failing ({{ $labels.class }}).
    expr: sum without (action, instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (increase(ipam_gc_failures_total{job="ipam-operator", class!="forbidden", action!~"audit|confirm"}[15m])) > 0
    for: 30m
    labels:
      severity: warning
  - alert: IPAMOperatorAuditsFailing
    annotations:
      description: ipam-operator cannot read all IPAM objects, or times out while reading them, so its findings may be out of date. The operator still releases leaked addresses. Run `ipamctl check` to see whether the objects can be read.
      runbook_url: docs/runbooks.md#ipamoperatorauditsfailing
      summary: The IPAM consistency check{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} keeps failing.
    expr: sum without (class, instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (increase(ipam_gc_failures_total{job="ipam-operator", action="audit"}[1h])) > 0
    for: 90m
    labels:
      severity: warning
  - alert: IPAMOperatorReadsFailing
    annotations:
      description: An address may be in conflict, unallocated, or wrongly classified as leaked, but the operator cannot read its objects. Run `ipamctl doctor` to check the cluster, and search the operator's log for "cannot confirm".
      runbook_url: docs/runbooks.md#ipamoperatorreadsfailing
      summary: ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} cannot confirm a possible problem with an address.
    expr: sum without (action, class, instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (increase(ipam_gc_failures_total{job="ipam-operator", action="confirm"}[10m])) > 0
    for: 15m
    labels:
      severity: warning
  - alert: IPAMOperatorConfigRejected
    annotations:
      description: Depending on the error, replica {{ $labels.instance }} keeps its previous configuration, suspends all releases because an opt-out is invalid, or ignores an invalid `leakGracePeriod` in KubeControllersConfiguration. Run `ipamctl status` to see the error.
      runbook_url: docs/runbooks.md#ipamoperatorconfigrejected
      summary: The ipam-operator configuration{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is invalid.
    expr: ipam_operator_condition{job="ipam-operator", condition="ConfigAccepted"} == 0
    for: 15m
    labels:
      severity: warning
  - alert: IPAMConfigInvalid
    annotations:
      description: ipam-operator is not releasing leaked addresses, and Calico may refuse to assign addresses to new pods. Run `ipamctl status` to see what is wrong with the configuration.
      runbook_url: docs/runbooks.md#ipamconfiginvalid
      summary: Calico's IPAM configuration{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is invalid.
    expr: min without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="IPAMConfigValid"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="IPAMConfigValid"}[2m])) == 0
    for: 10m
    labels:
      severity: warning
  - alert: IPAMDatastoreLocked
    annotations:
      description: 'The ClusterInformation object is missing, cannot be decoded, or has `datastoreReady: false`. ipam-operator is not releasing addresses, and new pods may be unable to get an address. Run `ipamctl status` to see the cause, and find out who locked the datastore before you unlock it. If Calico has migrated to projectcalico.org/v3, leave crd.projectcalico.org/v1 locked, and remove that API group from `datastore.apiGroup` instead.'
      runbook_url: docs/runbooks.md#ipamdatastorelocked
      summary: The Calico datastore{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is locked.
    expr: min without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="DatastoreReady"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="DatastoreReady"}[2m])) == 0
    for: 1h
    labels:
      severity: warning
  - alert: IPAMOperatorPaused
    annotations:
      description: The operator does not release leaked addresses while it is paused, so pools may fill up. Run `ipamctl check --only leaked --limit 0` to review the leaks, then remove `paused` from your values file, and apply the file.
      runbook_url: docs/runbooks.md#ipamoperatorpaused
      summary: ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is still paused.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="Paused"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="Paused"}[2m])) == 1
    for: 24h
    labels:
      severity: warning
  - alert: IPAMOperatorRestarting
    annotations:
      description: Every restart resets all grace periods. If the operator keeps restarting before the grace period ends, leaked addresses are never released. To find the cause, run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --previous --tail=50 --prefix --ignore-errors`.
      runbook_url: docs/runbooks.md#ipamoperatorrestarting
      summary: ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} keeps restarting.
    expr: changes(process_start_time_seconds{job="ipam-operator"}[1h]) > 3
    for: 5m
    labels:
      severity: warning
  - alert: IPAMOperatorClockSkew
    annotations:
      description: Until the clocks agree, ipam-operator does not free addresses whose cooldown has ended. Run `timedatectl` on the control plane nodes and on the node that runs replica {{ $labels.instance }}.
      runbook_url: docs/runbooks.md#ipamoperatorclockskew
      summary: The clocks of ipam-operator and the API server{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} differ by {{ $value | humanizeDuration }}.
    expr: abs(ipam_operator_clock_skew_seconds{job="ipam-operator"}) > 30
    for: 10m
    labels:
      severity: warning
  - alert: IPAMReclaimingDisabled
    annotations:
      description: ipam-operator inherits a leak grace period of 0 from Calico's KubeControllersConfiguration. This value disables these releases, so pools may fill up. Run `ipamctl check --only leaked --limit 0` to list the leaked addresses. In your values file, set `leakGracePeriod` under `config` and `gc` to at least Calico's previous period to release them, or to `0s` to keep them.
      runbook_url: docs/runbooks.md#ipamreclaimingdisabled
      summary: ipam-operator{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} is not releasing leaked addresses on existing nodes.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="ReclaimingDisabled"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="ReclaimingDisabled"}[2m])) == 1
    for: 15m
    labels:
      severity: warning
  - alert: IPAMNoCollectorActive
    annotations:
      description: '{{ $value }} leaked {{ if eq $value 1.0 }}address is{{ else }}addresses are{{ end }} past the grace period, but ipam-operator is in audit mode and Calico''s garbage collection is off. An upgrade may have reset the mode. Run `ipamctl check --only leaked --limit 0` to review the leaks. Unless audit mode is intended, as after a wrong release, set `mode: enforce` under `config` in your values file, or turn Calico''s garbage collection back on.'
      runbook_url: docs/runbooks.md#ipamnocollectoractive
      summary: Nothing is releasing leaked addresses{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}.
    expr: sum without (ippool, state) (max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_gc_leaks{job="ipam-operator", state="audit"} or on (cluster, namespace) last_over_time(ipam_gc_leaks{job="ipam-operator", state="audit"}[2m]))) > 0 and on (cluster, namespace) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="OtherCollectorActive"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="OtherCollectorActive"}[2m])) == 0 unless on (cluster) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_mode{job="ipam-operator", mode="enforce"} or last_over_time(ipam_operator_mode{job="ipam-operator", mode="enforce"}[2m])) == 1
    for: 30m
    labels:
      severity: warning
  - alert: IPAMOtherCollectorReturned
    annotations:
      description: calico-kube-controllers ignores ipam-operator's pause, circuit breaker and opt-outs. An upgrade of Calico may have restored its settings. Run `kubectl get deploy -A -l k8s-app=calico-kube-controllers` to find the Deployment, then disable its IPAM garbage collection in the manifest that you apply.
      runbook_url: docs/runbooks.md#ipamothercollectorreturned
      summary: Calico's garbage collection{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} has been turned on again.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="OtherCollectorActive"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="OtherCollectorActive"}[2m])) == 1 and on (cluster, namespace) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_mode{job="ipam-operator", mode="enforce"} or last_over_time(ipam_operator_mode{job="ipam-operator", mode="enforce"}[2m])) == 1 and on (cluster, namespace) count_over_time((group by (cluster, namespace) (ipam_operator_condition{job="ipam-operator", condition="OtherCollectorActive"} == 0 and ignoring (condition) ipam_operator_condition{job="ipam-operator", condition="Synced"} == 1 and ignoring (condition) ipam_operator_leader{job="ipam-operator"} == 1))[24h:1m]) >= 30
    for: 5m
    labels:
      severity: warning
  - alert: IPAMOtherCollectorActive
    annotations:
      description: calico-kube-controllers ignores ipam-operator's audit mode, pause, circuit breaker and opt-outs. Run `kubectl get deploy -A -l k8s-app=calico-kube-controllers` to find the Deployment, then disable its IPAM garbage collection.
      runbook_url: docs/runbooks.md#ipamothercollectoractive
      summary: calico-kube-controllers{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }} also releases leaked addresses.
    expr: max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_condition{job="ipam-operator", condition="OtherCollectorActive"} or last_over_time(ipam_operator_condition{job="ipam-operator", condition="OtherCollectorActive"}[2m])) == 1 and on (cluster, namespace) max without (instance, pod, container, endpoint, service, node, pod_template_hash, app_kubernetes_io_version, helm_sh_chart) (ipam_operator_mode{job="ipam-operator", mode="enforce"} or last_over_time(ipam_operator_mode{job="ipam-operator", mode="enforce"}[2m])) == 1
    for: 1h
    labels:
      severity: info
