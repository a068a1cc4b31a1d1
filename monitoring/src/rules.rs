//! Recording rules and alerts.
//!
//! With `compatibility: 251a9ad`, some label values have underscores instead of hyphens. Queries
//! accept both.

use ipam_metrics::RUNBOOKS;
use serde_json::{Value, json};

use super::rule_query;

/// Severity of an alert. Critical only if pods fail or traffic breaks now: a stopped operator
/// causes no harm within an hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertSeverity {
    /// Pages the person on call.
    Critical,
    /// Needs attention on the same day.
    Warning,
    /// Needs attention at some time.
    Info,
}

/// An alert.
#[derive(Debug)]
pub struct Alert {
    /// Name.
    pub name: &'static str,
    /// Condition, in short form.
    pub query: &'static str,
    /// Time for which the condition must hold before the alert fires.
    pub lasts: &'static str,
    /// Severity.
    pub severity: AlertSeverity,
    /// Summary in one sentence, in the short form of `annotation`.
    pub summary: &'static str,
    /// Meaning, and the first steps to take, in the same form.
    pub description: &'static str,
}

/// The cluster in a summary, if the metrics or the external labels of Prometheus specify it.
const CLUSTER: &str =
    "{{ with or $labels.cluster $externalLabels.cluster }} in cluster {{ . }}{{ end }}";

/// Share of a pool's usable addresses that is allocated.
pub const FILL: &str =
    "1 - M(ipam_ippool_available) / (M(ipam_ippool_size) - M(ipam_ippool_reserved) > 0)";

/// Recording rules: name and query.
pub const RECORDED: [(&str, &str); 3] = [
    (
        "ippool:ipam_usable:max",
        "M(ipam_ippool_size) - M(ipam_ippool_reserved)",
    ),
    ("ippool:ipam_available:max", "M(ipam_ippool_available)"),
    ("ippool:ipam_fill:ratio", FILL),
];

macro_rules! alerts {
    ($($name:ident $severity:ident $lasts:literal $query:literal $summary:literal
        $description:literal;)*) => {
        /// All alerts.
        pub const ALERTS: &[Alert] = &[$(Alert {
            name: stringify!($name),
            query: $query,
            lasts: $lasts,
            severity: AlertSeverity::$severity,
            summary: $summary,
            description: $description,
        }),*];
    };
}

alerts! {
    IPAMNoAddressesLeft Critical "5m"
        "sum without (ippool) (M(ipam_ippool_available) * on (cluster, ippool) group_left \
         (ip_version) group by (cluster, ippool, ip_version) \
         (M(ipam_ippool_info{assignment_mode=\"Automatic\", \
         allowed_uses=~\"(.*,)?Workload(,.*)?\"})) and on (cluster, ippool) \
         M(ipam_ippool_allocatable) == 1) == 0 or M(ipam_pods_without_pool) > 0"
        "No IPv{{ $labels.ip_version }} addresses are left for pods$cluster."
        "All IP pools that pods use by default are full, or no node has such a pool, so new pods \
         are stuck in ContainerCreating. If a pool was deleted or the last VXLAN pool is disabled, \
         running pods may also be unreachable. Run `ipamctl doctor` to see how to free or add \
         addresses.";
    // `used-by-other` changes its kind once the owner reports the address too. Its timer keeps
    // running until the alert for the new kind fires.
    IPAMAddressConflict Critical "2m"
        "M(ipam_findings{kind=~\"used-by-other|used-twice|node-address-used|tunnel-duplicate\"}) > 0 \
         or (max without ($replica) (max_over_time(ipam_findings{$sel, \
         kind=\"used-by-other\"}[3m])) > 0 and on (cluster, namespace) \
         M(ipam_findings{kind=~\"used-twice|tunnel-duplicate\"}) > 0)"
        "Several pods or nodes$cluster may be using the same IP address."
        "{{ $value }} [address is||addresses are] in use more than once, or by a pod or node \
         other than the owner ({{ $labels.kind }}). Traffic may reach the wrong pod. Run `ipamctl \
         doctor` to see which pods to restart.";
    IPAMAddressesNotAllocated Critical "1m"
        "sum without (ippool) (M(ipam_used_unallocated) unless on (cluster, ippool) \
         M(ipam_ippool_allocatable) == 0) > 0"
        "{{ $value }} IP [address||addresses]$cluster [is||are] in use but not allocated."
        "Running pods or tunnels use addresses that Calico IPAM considers unallocated and may \
         assign to new pods. This can happen after an etcd restore. Pods whose block was lost may \
         be unreachable from other nodes. Run `ipamctl adopt` to restore the allocations, then \
         run `ipamctl doctor` to check for address conflicts.";
    IPAMPoolDeleted Warning "5m"
        "M(ipam_used_without_pool) > 0"
        "Pods$cluster use {{ $value }} IPv{{ $labels.ip_version }} [address||addresses] from a \
         deleted IP pool."
        "These pods may be unreachable from other nodes, and may have lost outgoing NAT. Run \
         `ipamctl doctor` to see whether you can restore the pool, which is quicker than \
         restarting the pods.";
    IPAMAuditDecisionContradicted Warning "1m"
        "sum without ($replica) (increase(ipam_gc_audit_contradicted_total{$sel}[1h])) > 0"
        "In enforce mode, ipam-operator$cluster would have released an address that turned out to \
         be in use."
        "ipam-operator classified an address as leaked, but a pod or node later reported that \
         address under the same allocation. The address was not released, because the operator \
         was in audit mode. Do not switch to enforce mode until you know the cause. To find the \
         address, run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator \
         --tail=-1 --ignore-errors | grep 'audit decision contradicted'`.";
    IPAMPoolFull Warning "10m"
        "M(ipam_ippool_available) == 0 and on (cluster, ippool) M(ipam_ippool_allocatable) == 1"
        "IP pool {{ $labels.ippool }}$cluster is full."
        "New pods that can only use pool {{ $labels.ippool }} cannot get an address and are stuck \
         in ContainerCreating. Run `ipamctl doctor` to list these pods and see how to fix the \
         problem.";
    IPAMPoolNearlyFull Warning "15m"
        "ippool:ipam_fill:ratio > 0.9 and on (cluster, ippool) M(ipam_ippool_size) >= 64 and on \
         (cluster, ippool) M(ipam_ippool_allocatable) == 1 and on (cluster, ippool) \
         M(ipam_ippool_available) > 0"
        "IP pool {{ $labels.ippool }}$cluster is {{ $value | humanizePercentage }} full."
        "Once pool {{ $labels.ippool }} is full, new pods cannot get an address from it. Add a \
         pool, or run `ipamctl check` to look for leaked addresses and see why they have not been \
         released.";
    IPAMPoolFullSoon Warning "1h"
        "predict_linear(ippool:ipam_available:max[6h], 86400) < 0 and \
         deriv(ippool:ipam_available:max[30m]) < 0 and on (cluster, ippool) \
         ippool:ipam_fill:ratio > 0.6 and on (cluster, ippool) M(ipam_ippool_allocatable) == 1"
        "IP pool {{ $labels.ippool }}$cluster is expected to be full within a day."
        "If the trend of the last six hours continues, pool {{ $labels.ippool }} will have no \
         addresses left for new pods. Run `ipamctl top namespaces` to see which namespaces use \
         the most addresses, or add a pool.";
    IPAMCoolingFillsPool Warning "15m"
        "M(ipam_allocations_cooling) / on (cluster, ippool) group_left () max by (cluster, ippool) \
         (ippool:ipam_usable:max) > 0.2 and on (cluster, ippool) ippool:ipam_fill:ratio > 0.9"
        "IP pool {{ $labels.ippool }}$cluster is filling up with addresses in cooldown."
        "{{ $value | humanizePercentage }} of the addresses in pool {{ $labels.ippool }} have \
         been released, but cannot be reused until their cooldown ends. Run `ipamctl show \
         --configuration` to see the length of the cooldown. Lower `ipCooldownSeconds`, or add a \
         pool.";
    IPAMBlockLimitReached Warning "15m"
        "M(ipam_nodes_at_block_limit) > 0"
        "{{ $value }} [node||nodes]$cluster [has||have] reached the limit of IPv{{ \
         $labels.ip_version }} blocks per node."
        "Once the blocks of such a node are full, new pods on the node cannot get an address, \
         even if the pool has free addresses. Run `ipamctl top nodes --limit 0` to see how many \
         blocks each node has. Raise `maxBlocksPerHost`, or spread the pods over more nodes.";
    IPAMNodesLowOnRoom Warning "5m"
        "M(ipam_ippool_nodes_low_on_room) > 0"
        "{{ $value }} [node||nodes]$cluster [is||are] running out of addresses from IP pool {{ \
         $labels.ippool }}."
        "The affected nodes can accept more pods, but have few or no addresses left for them. \
         When a node runs out, its new pods are stuck in ContainerCreating, even if the pool is \
         not full. Run `ipamctl room --limit 0` to see the nodes, the cause and the fix.";
    IPAMNoRoomForNewNodes Info "15m"
        "M(ipam_ippool_new_node_room) == 0 and on (cluster, ippool) M(ipam_ippool_available) > 0"
        "A new node$cluster would not get any addresses from IP pool {{ $labels.ippool }}."
        "Pool {{ $labels.ippool }} has free addresses, but a new node could neither claim a block \
         nor borrow addresses from other nodes. Run `ipamctl room` to see the blocks of each \
         pool. Add a pool before you add nodes.";
    IPAMLeaksNotReclaimed Warning "1h"
        "M(ipam_gc_leaks{state=\"due\"}) > 0"
        "Leaked addresses in IP pool {{ $labels.ippool }}$cluster are not being released."
        "{{ $value }} leaked [address is||addresses are] due for release but still allocated, so \
         new pods cannot use [it||them]. Run `ipamctl check --only leaked --limit 0` to list the \
         leaks, and check the ipam-operator log for the cause.";
    IPAMLeaksRecurring Info "6h"
        "sum without (ippool, reason, $replica) (increase(ipam_gc_reclamations_total{$sel, \
         reason=~\"pod.*\"}[1h])) > 10"
        "Pods$cluster keep leaking IP addresses."
        "Pods keep terminating without a CNI plugin call to release their addresses. \
         ipam-operator releases the leaked addresses, but cannot fix the cause. Run `ipamctl \
         check --only leaked --limit 0` to see which nodes are affected.";
    IPAMLeaksHigh Warning "15m"
        "sum without (ippool, state) \
         (M(ipam_gc_leaks{state!~\"opted[-_]out|handle[-_]held|node[-_]not[-_]ready|kept\"})) > 100 \
         and sum without (ippool, state) \
         (M(ipam_gc_leaks{state!~\"opted[-_]out|handle[-_]held|node[-_]not[-_]ready|kept\"})) > 0.25 \
         * sum without (ippool, node) (M(ipam_allocations_in_use))"
        "A large share of the allocated addresses$cluster is leaked."
        "{{ $value }} allocated addresses are not used by any existing pod, virtual machine or \
         node. Either pods are terminating without releasing their addresses, or ipam-operator \
         cannot see all pods. Check a few of the addresses with `ipamctl explain ADDRESS`.";
    IPAMLeaksOnUnreadyNodes Warning "1h"
        "M(ipam_gc_leaks{state=~\"node[-_]not[-_]ready\"}) > 0"
        "IP pool {{ $labels.ippool }}$cluster has leaked addresses on nodes that are not ready."
        "ipam-operator is not releasing {{ $value }} leaked [address||addresses], because \
         containers may still be running on these nodes. Run `ipamctl doctor` to list the nodes, \
         and repair them. If a machine is powered off, taint its node as out of service or delete \
         the Node object.";
    IPAMReleasesBraked Warning "5m"
        "M(ipam_operator_condition{condition=\"BrakeEngaged\"}) == 1 and on (cluster, namespace) \
         M(ipam_operator_mode{mode=\"enforce\"}) == 1"
        "The circuit breaker is holding back the release of leaked addresses$cluster."
        "The share of pod and VM addresses that are due for release or were recently released \
         exceeds `brake.maxShare`, so ipam-operator may be wrong about these leaks. The addresses \
         of deleted nodes are still released. Check a few of the leaks with `ipamctl explain \
         ADDRESS`. If they really are leaked, run `ipamctl status` to get the `brake.allow` value \
         that permits their release.";
    IPAMHandlesHeld Info "24h"
        "M(ipam_gc_held_handles{reason!~\"opted[-_]out\"}) > 0"
        "{{ $value }} IPAM [handle||handles]$cluster [has||have] leaked addresses that cannot be \
         released ({{ $labels.reason }})."
        "ipam-operator only releases all addresses of a handle together, and each affected handle \
         has another address that is or may be in use. Run `ipamctl check --only leaked \
         --limit 0` to list the leaked addresses.";
    IPAMDepartedNodesStuck Warning "2h"
        "M(ipam_departed_nodes{state=~\"due|in[-_]use|unknown|cooling\"}) > 0"
        "{{ $value }} deleted [node||nodes]$cluster still [has||have] blocks or addresses ({{ \
         $labels.state }})."
        "These blocks and addresses have not been returned to their pools. Run `ipamctl top nodes \
         --limit 0 -o wide` to find the nodes, then run `ipamctl explain node/NAME` to see the \
         reason.";
    IPAMFindings Warning "3h"
        "M(ipam_findings{severity=~\"warning|error\", \
         kind!~\"used-by-other|used-twice|node-address-used|tunnel-duplicate\"}) > 0"
        "The consistency check found {{ $value }} IPAM [inconsistency||inconsistencies]$cluster \
         ({{ $labels.kind }})."
        "Some IPAM objects do not match each other, or do not match the addresses that pods and \
         nodes report. Pods may be unreachable if their pool or block was deleted, or if the \
         last pool for VXLAN tunnels is disabled. Run `ipamctl doctor` to see the causes and \
         fixes.";
    IPAMOperatorAbsent Warning "15m"
        "(group by (cluster) (last_over_time(up{$sel, cluster!=\"\"}[24h])) unless on (cluster) \
         up{$sel} == 1) or on () absent(up{$sel} == 1)"
        "ipam-operator$cluster is down or cannot be scraped."
        "Prometheus cannot scrape any ipam-operator replica. Running pods are not affected, but \
         the operator cannot release leaked addresses while it is down. The other IPAM alerts \
         resolve meanwhile, even if their causes remain. Run `kubectl get pods -A \
         -l app.kubernetes.io/name=ipam-operator`. If the pods are running, check the scrape \
         configuration.";
    IPAMOperatorReplicaDown Info "30m"
        "up{$sel} == 0"
        "An ipam-operator replica$cluster is down or cannot be scraped."
        "Prometheus cannot reach {{ $labels.instance }}. If the leader fails, there may be no \
         standby replica to take over. Run `kubectl describe pods -A -l \
         app.kubernetes.io/name=ipam-operator` to find the cause.";
    IPAMOperatorLeaderless Warning "5m"
        "group without ($replica) (ipam_operator_leader{$sel}) unless on (cluster, namespace) \
         ipam_operator_leader{$sel} == 1"
        "ipam-operator$cluster has no leader."
        "Without a leader, ipam-operator does not release leaked addresses. To find the cause, \
         run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --tail=-1 \
         --ignore-errors | grep 'leader election'`.";
    IPAMOperatorTwoLeaders Warning "5m"
        "group without (namespace, $replica) (ipam_operator_leader{$sel}) * on (cluster) \
         group_left () sum by (cluster) (ipam_operator_leader{$sel}) > 1"
        "{{ $value }} ipam-operator replicas$cluster are acting as leader at the same time."
        "This does not cause incorrect releases, but metrics and Events are duplicated. Run \
         `ipamctl status` to see whether ipam-operator is installed in more than one namespace.";
    IPAMOperatorNoClusterSeries Warning "15m"
        "max by (cluster) (up{$sel}) == 1 unless on (cluster) ipam_ippool_allocatable{$sel}"
        "ipam-operator$cluster is running but exports no IP pool metrics."
        "The operator's caches have not synced since it started, there is no leader, or the \
         cluster has no IP pool. The operator is not releasing leaked addresses. Run `ipamctl \
         status` to find the cause.";
    IPAMOperatorStale Warning "10m"
        "time() - M(ipam_operator_last_successful_pass_timestamp_seconds) > 1800 and on (cluster, namespace) \
         m(ipam_operator_condition{condition=\"Synced\"}) == 1 and on (cluster, namespace) \
         m(ipam_operator_condition{condition=\"DatastoreReady\"}) == 1"
        "ipam-operator$cluster has not completed a successful reconciliation for 30 minutes."
        "Every reconciliation in the last {{ $value | humanizeDuration }} had at least one failed \
         action, so some leaked addresses may not have been released. To find the cause, run \
         `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --tail=-1 \
         --ignore-errors | grep 'action failed'`.";
    IPAMOperatorNotSynced Warning "15m"
        "ipam_operator_watch_synced{$sel} == 0"
        "ipam-operator$cluster has not synced its cache of {{ $labels.kind }} objects."
        "Replica {{ $labels.instance }} does not release addresses until the cache has synced. \
         Run `ipamctl status` to find the cause, such as a missing permission.";
    IPAMMassDeparture Warning "2m"
        "M(ipam_operator_condition{condition=\"MassDeparture\"}) == 1"
        "Many nodes$cluster were deleted within a short time."
        "The addresses of the first deleted nodes may already be released. ipam-operator will \
         release the others when the leak grace period ends, even if this alert resolves first. \
         Run `kubectl get nodes`. If the nodes were deleted by mistake, set `paused: true` under \
         `config` in your values file and apply it before the grace period ends. Then restart \
         their kubelets, and run `ipamctl doctor`.";
    IPAMOperatorClusterCheckFailed Warning "10m"
        "ipam_operator_condition{$sel, condition=~\"ClusterMatches|SelfCheck\"} == 0 and ignoring \
         (condition) ipam_operator_condition{$sel, condition=\"Synced\"} == 1"
        "ipam-operator$cluster may be connected to the wrong cluster ({{ $labels.condition }})."
        "Replica {{ $labels.instance }} is not releasing addresses. Either the cluster's GUID \
         does not match `datastore.clusterGUID`, or the replica cannot find its own pod, node or \
         address in the cluster. Run `ipamctl status` to see which check failed.";
    IPAMOperatorListEmpty Warning "15m"
        "M(ipam_operator_condition{condition=\"EmptyKind\"}) == 1"
        "ipam-operator$cluster sees an empty pod or node list, although addresses are allocated \
         to pods or nodes."
        "ipam-operator does not release any of these addresses, even if they are leaked. Run \
         `ipamctl status` to see which list is empty, then compare with the output of `kubectl \
         get pods -A` or `kubectl get nodes`.";
    IPAMOperatorAPIGroupUnstable Warning "5m"
        "changes(ipam_operator_condition{$sel, condition=\"APIGroupStable\"}[1h]) > 4"
        "The API group of Calico's objects$cluster keeps changing."
        "After each change, replica {{ $labels.instance }} stops releasing addresses until it has \
         reloaded all objects. Run `ipamctl version` to see the current API group, and find out \
         what is changing Calico's CRDs or `datastoreReady`. To pin the API group, set \
         `datastore.apiGroup`.";
    IPAMOperatorDependencySilent Warning "1m"
        "ipam_operator_dependency_silence_seconds{$sel} > \
         ipam_operator_dependency_deadline_seconds{$sel}"
        "The API server is not responding to ipam-operator$cluster ({{ $labels.dependency }})."
        "Replica {{ $labels.instance }} has been waiting {{ $value | humanizeDuration }} for a \
         response ({{ $labels.dependency }}), which exceeds the deadline. The replica may be \
         unable to release leaked addresses. Check the API server with `kubectl get --raw \
         '/readyz?verbose'`, then check the replica's network connection.";
    IPAMOperatorWritesForbidden Warning "15m"
        "m(ipam_operator_condition{condition=\"WritesPermitted\"}) == 0 and on (cluster, namespace) \
         M(ipam_operator_mode{mode=\"enforce\"}) == 1"
        "The API server is rejecting writes from ipam-operator$cluster."
        "The operator may be unable to release leaked addresses. Run `ipamctl status` to see the \
         server's message, which names the admission policy, webhook or permission.";
    IPAMOperatorReleasesFailing Warning "30m"
        "sum without (action, $replica) (increase(ipam_gc_failures_total{$sel, \
         class!=\"forbidden\", action!~\"audit|confirm\"}[15m])) > 0"
        "ipam-operator actions$cluster keep failing ({{ $labels.class }})."
        "The affected addresses and blocks have not been released. ipam-operator keeps retrying \
         with backoff. To find the cause, run `kubectl -n ipam-operator logs -l \
         app.kubernetes.io/name=ipam-operator --tail=-1 --ignore-errors | grep 'action failed'`.";
    IPAMOperatorAuditsFailing Warning "90m"
        "sum without (class, $replica) (increase(ipam_gc_failures_total{$sel, \
         action=\"audit\"}[1h])) > 0"
        "The IPAM consistency check$cluster keeps failing."
        "ipam-operator cannot read all IPAM objects, or times out while reading them, so its \
         findings may be out of date. The operator still releases leaked addresses. Run `ipamctl \
         check` to see whether the objects can be read.";
    IPAMOperatorReadsFailing Warning "15m"
        "sum without (action, class, $replica) (increase(ipam_gc_failures_total{$sel, \
         action=\"confirm\"}[10m])) > 0"
        "ipam-operator$cluster cannot confirm a possible problem with an address."
        "An address may be in conflict, unallocated, or wrongly classified as leaked, but the \
         operator cannot read its objects. Run `ipamctl doctor` to check the cluster, and search \
         the operator's log for \"cannot confirm\".";
    IPAMOperatorConfigRejected Warning "15m"
        "ipam_operator_condition{$sel, condition=\"ConfigAccepted\"} == 0"
        "The ipam-operator configuration$cluster is invalid."
        "Depending on the error, replica {{ $labels.instance }} keeps its previous configuration, \
         suspends all releases because an opt-out is invalid, or ignores an invalid \
         `leakGracePeriod` in KubeControllersConfiguration. Run `ipamctl status` to see the \
         error.";
    IPAMConfigInvalid Warning "10m"
        "m(ipam_operator_condition{condition=\"IPAMConfigValid\"}) == 0"
        "Calico's IPAM configuration$cluster is invalid."
        "ipam-operator is not releasing leaked addresses, and Calico may refuse to assign \
         addresses to new pods. Run `ipamctl status` to see what is wrong with the configuration.";
    IPAMDatastoreLocked Warning "1h"
        "m(ipam_operator_condition{condition=\"DatastoreReady\"}) == 0"
        "The Calico datastore$cluster is locked."
        "The ClusterInformation object is missing, cannot be decoded, or has `datastoreReady: \
         false`. ipam-operator is not releasing addresses, and new pods may be unable to get an \
         address. Run `ipamctl status` to see the cause, and find out who locked the datastore \
         before you unlock it. If Calico has migrated to projectcalico.org/v3, leave \
         crd.projectcalico.org/v1 locked, and remove that API group from `datastore.apiGroup` \
         instead.";
    IPAMOperatorPaused Warning "24h"
        "M(ipam_operator_condition{condition=\"Paused\"}) == 1"
        "ipam-operator$cluster is still paused."
        "The operator does not release leaked addresses while it is paused, so pools may fill up. \
         Run `ipamctl check --only leaked --limit 0` to review the leaks, then remove `paused` \
         from your values file, and apply the file.";
    IPAMOperatorRestarting Warning "5m"
        "changes(process_start_time_seconds{$sel}[1h]) > 3"
        "ipam-operator$cluster keeps restarting."
        "Every restart resets all grace periods. If the operator keeps restarting before the \
         grace period ends, leaked addresses are never released. To find the cause, run `kubectl \
         -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator --previous --tail=50 \
         --prefix --ignore-errors`.";
    IPAMOperatorClockSkew Warning "10m"
        "abs(ipam_operator_clock_skew_seconds{$sel}) > 30"
        "The clocks of ipam-operator and the API server$cluster differ by {{ $value | \
         humanizeDuration }}."
        "Until the clocks agree, ipam-operator does not free addresses whose cooldown has ended. \
         Run `timedatectl` on the control plane nodes and on the node that runs replica {{ \
         $labels.instance }}.";
    IPAMReclaimingDisabled Warning "15m"
        "M(ipam_operator_condition{condition=\"ReclaimingDisabled\"}) == 1"
        "ipam-operator$cluster is not releasing leaked addresses on existing nodes."
        "ipam-operator inherits a leak grace period of 0 from Calico's \
         KubeControllersConfiguration. This value disables these releases, so pools may fill up. \
         Run `ipamctl check --only leaked --limit 0` to list the leaked addresses. In your values \
         file, set `leakGracePeriod` under `config` and `gc` to at least Calico's previous period \
         to release them, or to `0s` to keep them.";
    IPAMNoCollectorActive Warning "30m"
        "sum without (ippool, state) (M(ipam_gc_leaks{state=\"audit\"})) > 0 and on (cluster, \
         namespace) M(ipam_operator_condition{condition=\"OtherCollectorActive\"}) == 0 unless on \
         (cluster) M(ipam_operator_mode{mode=\"enforce\"}) == 1"
        "Nothing is releasing leaked addresses$cluster."
        "{{ $value }} leaked [address is||addresses are] past the grace period, but ipam-operator \
         is in audit mode and Calico's garbage collection is off. An upgrade may have reset the \
         mode. Run `ipamctl check --only leaked --limit 0` to review the leaks. Unless audit \
         mode is intended, as after a wrong release, set `mode: enforce` under `config` in your \
         values file, or turn Calico's garbage collection back on.";
    // A replica that has not synced also exports 0 for `OtherCollectorActive`.
    IPAMOtherCollectorReturned Warning "5m"
        "M(ipam_operator_condition{condition=\"OtherCollectorActive\"}) == 1 and on (cluster, \
         namespace) M(ipam_operator_mode{mode=\"enforce\"}) == 1 and on (cluster, namespace) \
         count_over_time((group by (cluster, namespace) (ipam_operator_condition{$sel, \
         condition=\"OtherCollectorActive\"} == 0 and ignoring (condition) \
         ipam_operator_condition{$sel, condition=\"Synced\"} == 1 and ignoring (condition) \
         ipam_operator_leader{$sel} == 1))[24h:1m]) >= 30"
        "Calico's garbage collection$cluster has been turned on again."
        "calico-kube-controllers ignores ipam-operator's pause, circuit breaker and opt-outs. An \
         upgrade of Calico may have restored its settings. Run `kubectl get deploy -A -l \
         k8s-app=calico-kube-controllers` to find the Deployment, then disable its IPAM garbage \
         collection in the manifest that you apply.";
    IPAMOtherCollectorActive Info "1h"
        "M(ipam_operator_condition{condition=\"OtherCollectorActive\"}) == 1 and on (cluster, namespace) \
         M(ipam_operator_mode{mode=\"enforce\"}) == 1"
        "calico-kube-controllers$cluster also releases leaked addresses."
        "calico-kube-controllers ignores ipam-operator's audit mode, pause, circuit breaker and \
         opt-outs. Run `kubectl get deploy -A -l k8s-app=calico-kube-controllers` to find the \
         Deployment, then disable its IPAM garbage collection.";
}

fn severity_label(severity: AlertSeverity) -> &'static str {
    match severity {
        AlertSeverity::Critical => "critical",
        AlertSeverity::Warning => "warning",
        AlertSeverity::Info => "info",
    }
}

/// Expands the short form of an annotation into a Prometheus template. `$cluster` stands for
/// [`CLUSTER`], and `[node||nodes]` selects the singular if the value of the alert is 1.
/// Other brackets, such as those of a range selector, stay.
fn annotation(short: &str) -> String {
    let mut parts = short.split('[');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        if let Some((inside, rest)) = part.split_once(']')
            && let Some((singular, plural)) = inside.split_once("||")
        {
            text.extend([
                "{{ if eq $value 1.0 }}",
                singular,
                "{{ else }}",
                plural,
                "{{ end }}",
                rest,
            ]);
        } else {
            text.extend(["[", part]);
        }
    }
    text.replace("$cluster", CLUSTER)
}

/// Returns the rule groups, as in a PrometheusRule or a rule file.
pub fn groups() -> Value {
    let recorded: Vec<Value> = RECORDED
        .iter()
        .map(|(name, query)| json!({ "record": name, "expr": rule_query(query) }))
        .collect();
    let alert = |a: &Alert| {
        json!({
            "alert": a.name,
            "expr": rule_query(a.query),
            "for": a.lasts,
            "labels": { "severity": severity_label(a.severity) },
            "annotations": {
                "summary": annotation(a.summary),
                "description": annotation(a.description),
                "runbook_url": format!("{RUNBOOKS}#{}", a.name.to_lowercase()),
            },
        })
    };
    // Rules of one group are evaluated in order, so alerts see the values recorded in the same
    // evaluation.
    let rules = recorded
        .into_iter()
        .chain(ALERTS.iter().map(alert))
        .collect::<Vec<_>>();
    json!({ "groups": [{ "name": "ipam-operator", "rules": rules }] })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_choice_of_words_is_expanded() {
        assert_eq!(
            annotation("rate(x[5m]) || y[1h:1m] [is||are] ["),
            "rate(x[5m]) || y[1h:1m] {{ if eq $value 1.0 }}is{{ else }}are{{ end }} ["
        );
    }

    #[test]
    fn every_summary_mentions_the_cluster() {
        for alert in ALERTS {
            let summary = annotation(alert.summary);
            assert!(summary.contains(CLUSTER), "{}", alert.name);
        }
    }
}
