//! Small clusters, each with the changes that happen while the operator runs.

use super::events::Event::{self, *};
use super::events::{Node, Pod};

/// A disturbance of the operator. At most one happens in a schedule of a small cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disturbance {
    /// A read fails.
    Read,
    /// A write is lost, its reply is lost, or it takes effect later.
    Write,
    /// The process restarts.
    Restart,
    /// The replica loses the lease.
    Lease,
    /// A watch breaks, and lists all objects again.
    Watch,
}

/// The initial cluster, and what can happen to it.
#[derive(Clone, Debug)]
pub(super) struct Setup {
    /// Pool, with the size of its blocks.
    pub(super) pool: &'static str,
    pub(super) nodes: Vec<Node>,
    /// Pods that run at first, each with its node and number of addresses.
    pub(super) pods: Vec<(Pod, Node, usize)>,
    /// Events before the operator starts.
    pub(super) before: Vec<Event>,
    /// Events that happen in any possible order, or never.
    pub(super) events: Vec<Event>,
    pub(super) replicas: usize,
    /// Number of times that half a grace period passes.
    pub(super) waits: u32,
    pub(super) disturbances: Vec<Disturbance>,
    /// Maximum number of disturbances in a schedule.
    pub(super) most_disturbances: u32,
    /// Block that the operator cannot decode.
    pub(super) undecodable: Option<&'static str>,
    /// Number of leaks from which the circuit breaker can engage.
    pub(super) brake: u64,
    /// Number of halves of a grace period for which objects may be missing by mistake.
    pub(super) patience: u32,
    /// Whether the operator has run a pass before anything happens.
    pub(super) warm: bool,
    /// Whether a new leader inherits no history, and trusts the absence of nodes at once.
    pub(super) forgetful: bool,
}

macro_rules! scenarios {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A small cluster, and what happens to it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Scenario {
            $($(#[$doc])* $name,)*
        }

        impl Scenario {
            /// All scenarios.
            pub const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}
scenarios! {
    /// A leaked address of a departed node is released by another client, and assigned to another
    /// pod.
    Reassigned,
    /// A departed node returns, and a pod gets its leaked address again under the same handle.
    AssignedAgain,
    /// A node joins, and a pod runs on it before the operator knows either.
    NewNode,
    /// Pods are deleted by force, and one gets the leaked address of another.
    Forced,
    /// A pod is deleted by force, and its kubelet falls silent and returns.
    SilentKubelet,
    /// A pod has two addresses and reports one of them.
    TwoAddresses,
    /// As `TwoAddresses`, and the address that the pod reports is in an undecodable block.
    Undecodable,
    /// A pod reports an address that is allocated to a pod that has ended.
    Adopted,
    /// A namespace with a leak is excluded from releases.
    ExcludedNamespace,
    /// A node with a leak is excluded from releases.
    ExcludedNode,
    /// Two replicas: the lease passes from one to the other.
    Lease,
    /// The operator restarts.
    Restart,
    /// A watch breaks and lists all objects again.
    Watch,
    /// A node with a block of its own departs and returns.
    ReturningNode,
    /// A node has a spare empty block, whose range another node may claim.
    SpareBlock,
    /// Most pods disappear from the API server by mistake.
    VanishedPods,
    /// Most nodes disappear from the API server by mistake.
    VanishedNodes,
    /// As `VanishedNodes`, and the leader restarts or fails over.
    VanishedNodesAndRestarts,
    /// After some releases, a pod disappears by mistake, and the leader restarts or fails over.
    BrakeAndRestarts,
}

impl Default for Setup {
    /// Returns a cluster with one block, in which three pods have one address each.
    fn default() -> Self {
        Self {
            pool: "10.0.0.0/30@30",
            nodes: vec!['a'],
            pods: vec![(7, 'a', 1), (8, 'a', 1), (9, 'a', 1)],
            before: Vec::new(),
            events: Vec::new(),
            replicas: 1,
            waits: 0,
            disturbances: Vec::new(),
            most_disturbances: 1,
            undecodable: None,
            brake: 100,
            patience: 1,
            warm: false,
            forgetful: false,
        }
    }
}

impl Setup {
    /// Returns a cluster with these events, in which half a grace period passes `waits` times.
    fn new(events: &[Event], waits: u32) -> Self {
        Self {
            events: events.to_vec(),
            waits,
            ..Self::default()
        }
    }

    /// Returns a cluster in which the fourth address is leaked, and the node of its pod has
    /// departed.
    fn leak(events: &[Event], disturbances: &[Disturbance]) -> Self {
        Self {
            nodes: vec!['a', 'b'],
            before: vec![Lose(0), Depart('b')],
            disturbances: disturbances.to_vec(),
            ..Self::new(events, 0).with((0, 'b', 1))
        }
    }

    fn with(mut self, pod: (Pod, Node, usize)) -> Self {
        self.pods.push(pod);
        self
    }

    /// Returns a larger cluster with random pods, and many events.
    pub(super) fn random(random: &mut fastrand::Rng) -> Self {
        let nodes = ['a', 'b', 'c'];
        let pods = (0..3).map(|pod| (pod, nodes[random.usize(..3)], random.usize(1..3)));
        let pods = pods.chain([(7, 'a', 2), (8, 'b', 1)]).collect();
        let mut events = [Join('b'), Join('c'), Depart('b'), Depart('c')].repeat(2);
        events.extend([
            Silence('b'),
            Return('b'),
            Silence('c'),
            Return('c'),
            Fence('c'),
        ]);
        for pod in 0..4 {
            events.extend(nodes.map(|node| Start(pod, node)));
            events.extend(nodes.map(|node| StartAgain(pod, node)));
            events.extend([Report(pod), Lose(pod), Force(pod), Stop(pod)].repeat(2));
            events.extend([End(pod), Release(pod)]);
        }
        use Disturbance as D;
        Self {
            pool: "10.0.0.0/28@30",
            nodes: nodes.into(),
            pods,
            events,
            replicas: 2,
            waits: 8,
            disturbances: vec![D::Read, D::Write, D::Restart, D::Lease, D::Watch],
            most_disturbances: 4,
            ..Self::default()
        }
    }

    /// Returns the cluster of a scenario.
    pub(super) fn of(scenario: Scenario) -> Self {
        use Disturbance as D;
        match scenario {
            Scenario::Reassigned => {
                let disturbances = [D::Read, D::Write, D::Lease, D::Restart];
                Self::leak(&[Release(0), Start(1, 'a'), Report(1)], &disturbances)
            }
            Scenario::AssignedAgain => {
                Self::leak(&[Join('b'), StartAgain(0, 'b'), Report(0)], &[D::Write])
            }
            Scenario::NewNode => Self {
                disturbances: vec![D::Read],
                most_disturbances: 2,
                ..Self::new(&[Join('b'), Start(0, 'b'), Report(0), Force(0), Stop(0)], 0)
            },
            Scenario::Forced => {
                let next = [Release(0), Start(1, 'a'), Force(1), Stop(1)];
                Self::new(&[&[Force(0), Stop(0)], &next[..]].concat(), 3).with((0, 'a', 1))
            }
            Scenario::SilentKubelet => {
                let events = [Silence('b'), Force(0), Return('b'), Stop(0)];
                Self {
                    nodes: vec!['a', 'b'],
                    ..Self::new(&events, 3).with((0, 'b', 1))
                }
            }
            Scenario::TwoAddresses => Self {
                pods: vec![(7, 'a', 1), (8, 'a', 1), (0, 'a', 2)],
                ..Self::new(&[Lose(0)], 2)
            },
            Scenario::Undecodable => Self {
                pool: "10.0.0.0/29@30",
                undecodable: Some("10.0.0.4/30"),
                ..Self::new(&[], 2).with((0, 'a', 2))
            },
            Scenario::Adopted => Self::leak(&[Adopt(1, 0), Lose(1)], &[D::Restart]),
            Scenario::ExcludedNamespace => Self::leak(&[ExcludeNamespace], &[D::Write]),
            Scenario::ExcludedNode => Self {
                before: vec![Lose(0)],
                ..Self::new(&[ExcludeNode('a')], 2).with((0, 'a', 1))
            },
            Scenario::Lease => Self {
                replicas: 2,
                ..Self::leak(&[Start(1, 'a')], &[D::Lease])
            },
            Scenario::Restart => Self::leak(&[Start(1, 'a')], &[D::Restart]),
            Scenario::Watch => Self::leak(&[Start(1, 'a')], &[D::Watch]),
            Scenario::ReturningNode => Self {
                pool: "10.0.0.0/29@30",
                nodes: vec!['a', 'b'],
                ..Self::new(&[Lose(0), Depart('b'), Join('b'), Start(1, 'b')], 0).with((0, 'b', 1))
            },
            Scenario::SpareBlock => Self {
                pool: "10.0.0.0/29@30",
                nodes: vec!['a', 'b'],
                pods: vec![(7, 'a', 2), (8, 'a', 2), (0, 'a', 1)],
                before: vec![End(0)],
                disturbances: vec![D::Read, D::Write, D::Restart, D::Lease],
                ..Self::new(&[Start(1, 'b')], 2)
            },
            Scenario::VanishedPods => Self {
                pods: vec![(0, 'a', 1), (1, 'a', 1), (2, 'a', 1), (7, 'a', 1)],
                brake: 2,
                patience: u32::MAX,
                ..Self::new(&[VanishPods, Restore], 3)
            },
            Scenario::VanishedNodes => Self {
                pool: "10.0.0.0/28@30",
                nodes: vec!['a', 'b', 'c'],
                pods: vec![(7, 'a', 1), (0, 'b', 1), (1, 'c', 1)],
                warm: true,
                disturbances: vec![D::Watch],
                ..Self::new(&[VanishNodes, Restore], 1)
            },
            Scenario::VanishedNodesAndRestarts => Self {
                replicas: 2,
                disturbances: vec![D::Restart, D::Lease],
                ..Self::of(Scenario::VanishedNodes)
            },
            Scenario::BrakeAndRestarts => Self {
                pool: "10.0.0.0/29@29",
                pods: [0, 1, 2, 7, 8].map(|pod| (pod, 'a', 1)).into(),
                before: vec![Lose(0), Lose(1)],
                replicas: 2,
                disturbances: vec![D::Restart, D::Lease],
                brake: 2,
                patience: u32::MAX,
                ..Self::new(&[VanishPods], 5)
            },
        }
    }
}
