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
    /// Summary in one line.
    pub summary: &'static str,
    /// Meaning, and the first steps to take.
    pub description: &'static str,
}

/// End of each summary: the cluster, if the metrics or the external labels of Prometheus name it.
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
         M(ipam_ippool_allocatable) == 1) == 0"
        "No IPv{{ $labels.ip_version }} addresses are left for pods"
        "Every pool that pods use by default is full, and new pods stay in ContainerCreating. Run \
         `ipamctl doctor` to see what frees or adds addresses.";
    IPAMAddressConflict Critical "2m"
        "M(ipam_findings{kind=~\"used-by-other|used-twice|node-address-used\"}) > 0"
        "Several pods or nodes may use the same address"
        "Addresses that are used by a pod or node other than their owner, or by several of \
         them: {{ $value }} (finding {{ $labels.kind }}). Traffic to these addresses may reach the wrong pod. \
         Run `ipamctl doctor` to see which pods to restart.";
    IPAMAddressesNotAllocated Critical "1m"
        "sum without (ippool) (M(ipam_used_unallocated) unless on (cluster, ippool) \
         M(ipam_ippool_allocatable) == 0) > 0"
        "Addresses that are in use, but not allocated: {{ $value }}"
        "Calico IPAM considers these addresses of running pods or tunnels unallocated, and may \
         assign them to new pods. This can happen after a restore of etcd. Run `ipamctl adopt` to \
         allocate them again, and then `ipamctl doctor` to check for address conflicts.";
    IPAMAuditDecisionContradicted Warning "1m"
        "sum without ($replica) (increase(ipam_gc_audit_contradicted_total{$sel}[1h])) > 0"
        "In enforce mode, ipam-operator would have released an address that was used later"
        "In audit mode, ipam-operator decided to release an address. A pod or node then reported \
         the address under the same allocation. Nothing was released. Stay in audit mode until you \
         know the cause. Run `kubectl -n ipam-operator logs -l \
         app.kubernetes.io/name=ipam-operator --tail=-1 --ignore-errors | grep 'audit decision \
         contradicted'` to see the address.";
    IPAMPoolFull Warning "10m"
        "M(ipam_ippool_available) == 0 and on (cluster, ippool) M(ipam_ippool_allocatable) == 1"
        "IP pool {{ $labels.ippool }} is full"
        "New pods that must use pool {{ $labels.ippool }} get no address and stay in \
         ContainerCreating. Run `ipamctl doctor` to see these pods, and what gives them addresses.";
    IPAMPoolNearlyFull Warning "15m"
        "ippool:ipam_fill:ratio > 0.9 and on (cluster, ippool) M(ipam_ippool_size) >= 64 and on \
         (cluster, ippool) M(ipam_ippool_allocatable) == 1 and on (cluster, ippool) \
         M(ipam_ippool_available) > 0"
        "IP pool {{ $labels.ippool }} is {{ $value | humanizePercentage }} full"
        "When pool {{ $labels.ippool }} is full, new pods that use it get no address. Add a pool, \
         or run `ipamctl check` to see why leaked addresses are not released.";
    IPAMPoolFullSoon Warning "1h"
        "predict_linear(ippool:ipam_available:max[6h], 86400) < 0 and \
         deriv(ippool:ipam_available:max[30m]) < 0 and on (cluster, ippool) \
         ippool:ipam_fill:ratio > 0.6 and on (cluster, ippool) M(ipam_ippool_allocatable) == 1"
        "IP pool {{ $labels.ippool }} will be full within a day"
        "If the number of available addresses keeps falling as in the last six hours, new pods \
         that use pool {{ $labels.ippool }} get no address. Run `ipamctl top namespaces` to find \
         the workload that creates the pods, or add a pool.";
    IPAMCoolingFillsPool Warning "15m"
        "M(ipam_allocations_cooling) / on (cluster, ippool) group_left () max by (cluster, ippool) \
         (ippool:ipam_usable:max) > 0.2 and on (cluster, ippool) ippool:ipam_fill:ratio > 0.9"
        "Addresses in cooldown fill IP pool {{ $labels.ippool }}"
        "{{ $value | humanizePercentage }} of the addresses of pool {{ $labels.ippool }} are \
         released, but cannot be assigned before their cooldown ends. Run `ipamctl show \
         --configuration` to see the cooldown. Lower `ipCooldownSeconds`, or add a pool.";
    IPAMBlockLimitReached Warning "15m"
        "M(ipam_nodes_at_block_limit) > 0"
        "Nodes at the limit of IPv{{ $labels.ip_version }} blocks per node: {{ $value }}"
        "When the blocks of these nodes are full, new pods there get no address, even if the pool \
         has some. Run `ipamctl top nodes --limit 0` to see the blocks of each node. Raise \
         `maxBlocksPerHost`, or spread the pods over more nodes.";
    IPAMNodesLowOnRoom Warning "5m"
        "M(ipam_ippool_nodes_low_on_room) > 0"
        "Nodes of IP pool {{ $labels.ippool }} that are about to run out of addresses: {{ $value }}"
        "These nodes can get only a few more addresses, or none, although their kubelets accept \
         more pods. Further pods there stay in ContainerCreating, even if the pool is not full. Run \
         `ipamctl room` to see the nodes, what limits them, and the remedy.";
    IPAMNoRoomForNewNodes Info "15m"
        "M(ipam_ippool_new_node_room) == 0 and on (cluster, ippool) M(ipam_ippool_available) > 0"
        "A new node would get no address of IP pool {{ $labels.ippool }}"
        "Pool {{ $labels.ippool }} has available addresses, but a further node can neither claim a \
         block nor borrow from the blocks of others. Run `ipamctl room` to see the blocks of each \
         pool, and add a pool before you add nodes.";
    IPAMLeaksNotReclaimed Warning "1h"
        "M(ipam_gc_leaks{state=\"due\"}) > 0"
        "Leaked addresses of IP pool {{ $labels.ippool }} are not released"
        "Addresses that are due for release, but stay allocated and unusable: {{ $value }}. \
         Run `ipamctl check --only leaked` to list them. The log of ipam-operator has the \
         reasons.";
    IPAMLeaksRecurring Info "6h"
        "sum without (ippool, reason, $replica) (increase(ipam_gc_reclamations_total{$sel, \
         reason=~\"pod.*\"}[1h])) > 10"
        "Addresses of pods leak all the time"
        "ipam-operator releases them, but pods keep ending without a call of the CNI plugin. Run \
         `ipamctl check --only leaked` to see which nodes are affected.";
    IPAMLeaksHigh Warning "15m"
        "sum without (ippool, state) \
         (M(ipam_gc_leaks{state!~\"opted[-_]out|handle[-_]held|node[-_]not[-_]ready|kept\"})) > 100 \
         and sum without (ippool, state) \
         (M(ipam_gc_leaks{state!~\"opted[-_]out|handle[-_]held|node[-_]not[-_]ready|kept\"})) > 0.25 \
         * sum without (ippool, node) (M(ipam_allocations_in_use))"
        "Many of the allocated addresses are leaked"
        "No existing pod, virtual machine or node uses {{ $value }} of the allocated addresses. \
         Either pods end without releasing their addresses, or ipam-operator does not see all \
         pods. Examine some addresses with `ipamctl explain ADDRESS`.";
    IPAMLeaksOnUnreadyNodes Warning "1h"
        "M(ipam_gc_leaks{state=~\"node[-_]not[-_]ready\"}) > 0"
        "Nodes that are not ready keep leaked addresses of IP pool {{ $labels.ippool }}"
        "Addresses that are not released, because their containers may still run: {{ $value }}. \
         Run `ipamctl doctor` to see the nodes. Repair them or, if the machines are off, taint \
         them as out of service or delete their Nodes.";
    IPAMReleasesBraked Warning "5m"
        "M(ipam_operator_condition{condition=\"BrakeEngaged\"}) == 1 and on (cluster, namespace) \
         M(ipam_operator_mode{mode=\"enforce\"}) == 1"
        "The circuit breaker stops the release of leaked addresses"
        "More addresses of pods and virtual machines are due for release, or were released \
         recently, than `brake.maxShare` permits. This may indicate a mistake. Examine some of \
         them with `ipamctl explain ADDRESS`. If their release is correct, permit it: \
         `ipamctl status` shows the numbers and the necessary `brake.allow`.";
    IPAMHandlesHeld Info "24h"
        "M(ipam_gc_held_handles{reason!~\"opted[-_]out\"}) > 0"
        "{{ $value }} IPAM handles with leaked addresses are kept ({{ $labels.reason }})"
        "The addresses of a handle are released together or not at all, and another address of \
         these handles is or may be in use. Run `ipamctl check --only leaked` to list the \
         addresses.";
    IPAMDepartedNodesStuck Warning "2h"
        "M(ipam_departed_nodes{state=~\"due|in[-_]use|unknown|cooling\"}) > 0"
        "Deleted nodes that still have blocks or addresses: {{ $value }} ({{ $labels.state }})"
        "These addresses are missing from the pools. Run `ipamctl top nodes --limit 0 -o wide` to \
         find the nodes, and `ipamctl explain node/NAME` for the reason.";
    IPAMFindings Warning "3h"
        "M(ipam_findings{severity=~\"warning|error\", kind!~\"used-by-other|used-twice|node-address-used\"}) > 0"
        "Audits found {{ $value }} IPAM inconsistencies ({{ $labels.kind }})"
        "IPAM objects contradict each other, or the addresses that pods and nodes report. Running \
         pods are usually not affected. Run `ipamctl doctor` to see the causes and remedies.";
    IPAMOperatorAbsent Warning "15m"
        "(group by (cluster) (last_over_time(up{$sel, cluster!=\"\"}[24h])) unless on (cluster) \
         up{$sel} == 1) or on () absent(up{$sel} == 1)"
        "ipam-operator is down or cannot be scraped"
        "Prometheus cannot scrape any replica. Running pods are not affected, but leaked \
         addresses are not released while the operator is down. Run `kubectl get pods -A -l \
         app.kubernetes.io/name=ipam-operator`. If the pods run, check the scrape configuration.";
    IPAMOperatorReplicaDown Info "30m"
        "up{$sel} == 0"
        "A replica of ipam-operator is down or cannot be scraped"
        "Prometheus does not reach {{ $labels.instance }}, so no standby may be ready if the \
         leader fails. Run `kubectl describe pods -A -l app.kubernetes.io/name=ipam-operator` to \
         find the cause.";
    IPAMOperatorLeaderless Warning "5m"
        "group without ($replica) (ipam_operator_leader{$sel}) unless on (cluster, namespace) \
         ipam_operator_leader{$sel} == 1"
        "No replica of ipam-operator is the leader"
        "Leaked addresses are not released. Run `kubectl -n ipam-operator logs -l \
         app.kubernetes.io/name=ipam-operator --tail=-1 --ignore-errors | grep 'leader election'` \
         to see the reason.";
    IPAMOperatorTwoLeaders Warning "5m"
        "group without (namespace, $replica) (ipam_operator_leader{$sel}) * on (cluster) \
         group_left () sum by (cluster) (ipam_operator_leader{$sel}) > 1"
        "{{ $value }} replicas of ipam-operator are active at the same time"
        "No address is released wrongly, but metrics and events are duplicated. Run `ipamctl \
         status` to see whether ipam-operator is installed in several namespaces.";
    IPAMOperatorNoClusterSeries Warning "15m"
        "max by (cluster) (up{$sel}) == 1 unless on (cluster) ipam_ippool_size{$sel}"
        "ipam-operator runs but exports no metrics about the cluster"
        "Either its caches have not synced since it started, no replica is the leader, or the \
         cluster has no IP pool. Leaked addresses are not released. Run `ipamctl status` to see \
         the reason.";
    IPAMOperatorStale Warning "10m"
        "time() - M(ipam_operator_last_successful_pass_timestamp_seconds) > 1800 and on (cluster, namespace) \
         m(ipam_operator_condition{condition=\"Synced\"}) == 1 and on (cluster, namespace) \
         m(ipam_operator_condition{condition=\"DatastoreReady\"}) == 1"
        "ipam-operator has not completed a pass without failures for half an hour"
        "At least one action has failed in every pass for {{ $value | humanizeDuration }}, so \
         some leaked addresses may not be released. Run `kubectl -n ipam-operator logs -l \
         app.kubernetes.io/name=ipam-operator --tail=-1 --ignore-errors | grep 'action failed'` to \
         see the cause.";
    IPAMOperatorNotSynced Warning "15m"
        "ipam_operator_watch_synced{$sel} == 0"
        "ipam-operator has no complete list of objects of kind {{ $labels.kind }}"
        "{{ $labels.instance }} releases no addresses until the list is complete. Run `ipamctl \
         status` to see the reason, for example a missing permission.";
    IPAMMassDeparture Warning "2m"
        "M(ipam_operator_condition{condition=\"MassDeparture\"}) == 1"
        "Many nodes have disappeared at once"
        "The addresses of these nodes are released when the leak grace period ends, even if this \
         alert has resolved before. Run `kubectl get nodes`. If the nodes are missing by mistake, \
         set `paused: true` in the configuration of ipam-operator before the period ends.";
    IPAMOperatorClusterCheckFailed Warning "10m"
        "ipam_operator_condition{$sel, condition=~\"ClusterMatches|SelfCheck\"} == 0 and ignoring \
         (condition) ipam_operator_condition{$sel, condition=\"Synced\"} == 1"
        "ipam-operator may be connected to the wrong cluster ({{ $labels.condition }})"
        "{{ $labels.instance }} releases no addresses, because the GUID of the cluster is not the \
         configured one, or the operator's own pod, node or address is missing. Run `ipamctl \
         status` to see the reason.";
    IPAMOperatorListEmpty Warning "15m"
        "M(ipam_operator_condition{condition=\"EmptyKind\"}) == 1"
        "The list of pods or nodes is empty, although addresses are allocated to them"
        "ipam-operator keeps all of these addresses, including leaked ones. Run `ipamctl status` \
         to see which list is empty, and compare it with `kubectl get pods -A` or `kubectl get \
         nodes`.";
    IPAMOperatorAPIGroupUnstable Warning "5m"
        "changes(ipam_operator_condition{$sel, condition=\"APIGroupStable\"}[1h]) > 4"
        "The API group of Calico's objects changes repeatedly"
        "After each change, {{ $labels.instance }} reads all objects again and releases no \
         addresses meanwhile. Run `ipamctl version` to see the group, and check who changes \
         Calico's CRDs or `datastoreReady`. To use a fixed group, set `datastore.apiGroup`.";
    IPAMOperatorDependencySilent Warning "1m"
        "ipam_operator_dependency_silence_seconds{$sel} > \
         ipam_operator_dependency_deadline_seconds{$sel}"
        "ipam-operator gets no response from the API server ({{ $labels.dependency }})"
        "{{ $labels.instance }} has waited for {{ $value | humanizeDuration }} for a response \
         from dependency {{ $labels.dependency }}, longer than its deadline. Leaked addresses may \
         not be released. Run `kubectl get --raw '/readyz?verbose'` to check the API server, then \
         check the network of the replica.";
    IPAMOperatorWritesForbidden Warning "15m"
        "m(ipam_operator_condition{condition=\"WritesPermitted\"}) == 0 and on (cluster, namespace) \
         M(ipam_operator_mode{mode=\"enforce\"}) == 1"
        "ipam-operator lacks a permission to write"
        "The API server rejects writes with status 403, so leaked addresses may not be released. \
         Run `ipamctl status` to see the missing permission.";
    IPAMOperatorReleasesFailing Warning "30m"
        "sum without (action, $replica) (increase(ipam_gc_failures_total{$sel, \
         class!=\"forbidden\", action!=\"audit\"}[15m])) > 0"
        "Actions of ipam-operator fail repeatedly ({{ $labels.class }})"
        "The affected addresses and blocks are not released. ipam-operator retries at increasing \
         intervals. Run `kubectl -n ipam-operator logs -l app.kubernetes.io/name=ipam-operator \
         --tail=-1 --ignore-errors | grep 'action failed'` to see the cause.";
    IPAMOperatorAuditsFailing Warning "90m"
        "sum without (class, $replica) (increase(ipam_gc_failures_total{$sel, \
         action=\"audit\"}[1h])) > 0"
        "Audits of ipam-operator fail"
        "IPAM objects cannot be read completely or in time, so the reported inconsistencies are \
         as old as the last successful audit. Leaked addresses are still released. Run `ipamctl \
         check` to see whether the objects can be read.";
    IPAMOperatorConfigRejected Warning "15m"
        "ipam_operator_condition{$sel, condition=\"ConfigAccepted\"} == 0"
        "The configuration of ipam-operator is invalid"
        "{{ $labels.instance }} keeps its previous configuration, releases nothing because of a \
         mistake in its opt-outs, or ignores an invalid `leakGracePeriod` of \
         KubeControllersConfiguration. Run `ipamctl status` to see which.";
    IPAMConfigInvalid Warning "10m"
        "m(ipam_operator_condition{condition=\"IPAMConfigValid\"}) == 0"
        "The IPAM configuration of the cluster is invalid"
        "Leaked addresses are not released, and Calico may refuse to assign addresses to new \
         pods. Run `ipamctl status` to see which rule the configuration violates.";
    IPAMDatastoreLocked Warning "1h"
        "m(ipam_operator_condition{condition=\"DatastoreReady\"}) == 0"
        "The Calico datastore is locked"
        "ClusterInformation has `datastoreReady: false`, does not exist or cannot be decoded, so \
         no address is released and new pods may get none. Run `ipamctl status` to see which. \
         Find out who has locked the datastore before you unlock it. After Calico's migration to \
         projectcalico.org/v3, crd.projectcalico.org/v1 must stay locked: remove it from \
         `datastore.apiGroup` instead.";
    IPAMOperatorPaused Warning "24h"
        "M(ipam_operator_condition{condition=\"Paused\"}) == 1"
        "ipam-operator is still paused"
        "Leaked addresses are not released during the pause, and pools may fill up. Run `ipamctl \
         check --only leaked` to see which addresses wait, then remove `paused: true` from the \
         configuration of ipam-operator.";
    IPAMOperatorRestarting Warning "5m"
        "changes(process_start_time_seconds{$sel}[1h]) > 3"
        "ipam-operator restarts repeatedly"
        "Every restart resets all grace periods. If the restarts are more frequent than the grace \
         period, no leaked address is released. Run `kubectl -n ipam-operator logs -l \
         app.kubernetes.io/name=ipam-operator --previous --tail=50 --prefix --ignore-errors` to \
         find the cause.";
    IPAMOperatorClockSkew Warning "10m"
        "abs(ipam_operator_clock_skew_seconds{$sel}) > 30"
        "The clocks of ipam-operator and the API server differ by {{ $value | humanizeDuration }}"
        "Released addresses whose cooldown has ended cannot be assigned to pods until the clocks \
         agree. Run `timedatectl` on the node of {{ $labels.instance }} and on the control plane.";
    IPAMReclaimingDisabled Warning "15m"
        "M(ipam_operator_condition{condition=\"ReclaimingDisabled\"}) == 1"
        "ipam-operator releases no leaked addresses on existing nodes"
        "ipam-operator inherits a leak grace period of 0 from Calico's \
         KubeControllersConfiguration, so pools may fill up. Run `ipamctl check --only leaked` to \
         see the leaked addresses. Set `gc.leakGracePeriod` in the configuration of ipam-operator \
         to `15m` to release them, or to `0s` to keep them.";
    IPAMOtherCollectorActive Info "1h"
        "M(ipam_operator_condition{condition=\"OtherCollectorActive\"}) == 1 and on (cluster, namespace) \
         M(ipam_operator_mode{mode=\"enforce\"}) == 1"
        "Calico's kube-controllers also releases leaked addresses"
        "kube-controllers ignores the audit mode, pause, circuit breaker and opt-outs of \
         ipam-operator. Run `kubectl get deploy -A -l k8s-app=calico-kube-controllers` to find \
         it, and disable its garbage collection.";
}

fn severity_label(severity: AlertSeverity) -> &'static str {
    match severity {
        AlertSeverity::Critical => "critical",
        AlertSeverity::Warning => "warning",
        AlertSeverity::Info => "info",
    }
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
                "summary": format!("{}{CLUSTER}", a.summary),
                "description": a.description,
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
