//! Verdicts for every combination of owner and evidence, with an in-memory implementation of
//! [`Evidence`].

use super::*;

const POD: PodId = PodId(0);
const OTHER_POD: PodId = PodId(1);
const VM: VmId = VmId(0);
const HERE: NodeId = NodeId(0);
const THERE: NodeId = NodeId(1);

struct World {
    node: Lookup<()>,
    pod: Lookup<PodFacts>,
    vm: Lookup<()>,
    vmi: Lookup<VmiFacts>,
    reporter: Option<PodId>,
    node_reporter: Option<NodeId>,
}

impl Evidence for World {
    fn node(&self, _: NodeId) -> Lookup<()> {
        self.node
    }
    fn pod(&self, _: PodId) -> Lookup<&PodFacts> {
        match &self.pod {
            Lookup::Seen(facts) => Lookup::Seen(facts),
            Lookup::Absent => Lookup::Absent,
            Lookup::Unsure => Lookup::Unsure,
        }
    }
    fn vm(&self, _: VmId) -> Lookup<()> {
        self.vm
    }
    fn vmi(&self, _: VmId) -> Lookup<VmiFacts> {
        self.vmi
    }
    fn reporter(&self, _: IpAddr, _: Option<PodId>) -> Option<PodId> {
        self.reporter
    }
    fn node_reporter(&self, _: IpAddr, _: Option<NodeId>) -> Option<NodeId> {
        self.node_reporter
    }
}

fn world() -> World {
    World {
        node: Lookup::Seen(()),
        pod: Lookup::Absent,
        vm: Lookup::Absent,
        vmi: Lookup::Absent,
        reporter: None,
        node_reporter: None,
    }
}

fn ip(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

fn alloc(class: OwnerClass) -> Allocation {
    Allocation {
        ip: ip("192.168.0.4"),
        class,
        node: Some(HERE),
        allocated: None,
    }
}

fn pod(node: Option<NodeId>, ips: &[&str]) -> PodFacts {
    PodFacts {
        node,
        ips: ips.iter().map(|i| ip(i)).collect(),
        reported: !ips.is_empty(),
        ..PodFacts::default()
    }
}

fn with_pod(facts: PodFacts) -> World {
    World {
        pod: Lookup::Seen(facts),
        ..world()
    }
}

#[test]
fn host_reserved_is_left_alone_even_on_a_gone_node() {
    let gone = World {
        node: Lookup::Absent,
        ..world()
    };
    assert_eq!(
        judge(&alloc(OwnerClass::Windows), &gone),
        Verdict::InUse(InUse::HostReserved)
    );
}

#[test]
fn unknown_owners_stay_whatever_happens() {
    let gone = World {
        node: Lookup::Absent,
        ..world()
    };
    assert_eq!(
        judge(&alloc(OwnerClass::Other), &gone),
        Verdict::Unknown(Unknown::NoOwner)
    );
}

#[test]
fn tunnels_live_and_die_with_their_node() {
    let tunnel = alloc(OwnerClass::Tunnel);
    assert_eq!(
        judge(&tunnel, &world()),
        Verdict::InUse(InUse::TunnelOfLiveNode)
    );
    assert_eq!(
        judge(
            &tunnel,
            &World {
                node: Lookup::Absent,
                ..world()
            }
        ),
        Verdict::Leaked(Leak::NodeGone)
    );
    assert_eq!(
        judge(
            &tunnel,
            &World {
                node: Lookup::Unsure,
                ..world()
            }
        ),
        Verdict::Unknown(Unknown::NodeUnsure)
    );
    let homeless = Allocation {
        node: None,
        ..tunnel
    };
    assert_eq!(
        judge(
            &homeless,
            &World {
                node: Lookup::Absent,
                ..world()
            }
        ),
        Verdict::Unknown(Unknown::NodeUnsure)
    );
}

#[test]
fn vms_keep_their_addresses_while_they_exist() {
    let vm = alloc(OwnerClass::Vm(Some(VM)));
    let free = VmiFacts { owned_by_vm: false };
    let owned = VmiFacts { owned_by_vm: true };
    assert_eq!(
        judge(
            &vm,
            &World {
                vm: Lookup::Seen(()),
                ..world()
            }
        ),
        Verdict::InUse(InUse::VmExists)
    );
    assert_eq!(
        judge(
            &vm,
            &World {
                vmi: Lookup::Seen(free),
                ..world()
            }
        ),
        Verdict::InUse(InUse::VmiExists)
    );
    assert_eq!(
        judge(
            &vm,
            &World {
                vmi: Lookup::Seen(owned),
                ..world()
            }
        ),
        Verdict::Leaked(Leak::VmGone)
    );
    assert_eq!(judge(&vm, &world()), Verdict::Leaked(Leak::VmGone));
}

#[test]
fn vms_in_doubt_stay() {
    assert_eq!(
        judge(&alloc(OwnerClass::Vm(None)), &world()),
        Verdict::Unknown(Unknown::VmNameless)
    );
    let vm = alloc(OwnerClass::Vm(Some(VM)));
    assert_eq!(
        judge(
            &vm,
            &World {
                vm: Lookup::Unsure,
                ..world()
            }
        ),
        Verdict::Unknown(Unknown::VmUnsure)
    );
    // A VM allocation is leaked only if both the VM and the VM instance are absent.
    assert_eq!(
        judge(
            &vm,
            &World {
                vmi: Lookup::Unsure,
                ..world()
            }
        ),
        Verdict::Unknown(Unknown::VmUnsure)
    );
}

#[test]
fn a_pod_that_has_not_reported_keeps_its_address() {
    assert_eq!(
        judge(
            &alloc(OwnerClass::Pod(POD)),
            &with_pod(pod(Some(HERE), &[]))
        ),
        Verdict::InUse(InUse::NotReportedYet)
    );
    assert_eq!(
        judge(&alloc(OwnerClass::Pod(POD)), &with_pod(pod(None, &[]))),
        Verdict::InUse(InUse::NotReportedYet)
    );
}

#[test]
fn what_the_pod_reports_is_in_use() {
    for ips in [&["192.168.0.4"][..], &["fe80::1", "192.168.0.4"][..]] {
        assert_eq!(
            judge(
                &alloc(OwnerClass::Pod(POD)),
                &with_pod(pod(Some(HERE), ips))
            ),
            Verdict::InUse(InUse::ReportedByPod)
        );
    }
}

#[test]
fn other_addresses_only() {
    let world = with_pod(pod(Some(HERE), &["192.168.30.5"]));
    assert_eq!(
        judge(&alloc(OwnerClass::Pod(POD)), &world),
        Verdict::Leaked(Leak::PodOtherAddress)
    );
}

#[test]
fn the_node_matters_only_when_the_address_is_not_reported() {
    let a = alloc(OwnerClass::Pod(POD));
    assert_eq!(
        judge(&a, &with_pod(pod(Some(THERE), &[]))),
        Verdict::Leaked(Leak::PodOtherNode)
    );
    assert_eq!(
        judge(&a, &with_pod(pod(Some(THERE), &["192.168.0.4"]))),
        Verdict::InUse(InUse::ReportedByPod),
        "the pod reports the address, whatever its node"
    );
    let no_node = Allocation { node: None, ..a };
    assert_eq!(
        judge(&no_node, &with_pod(pod(Some(THERE), &[]))),
        Verdict::InUse(InUse::NotReportedYet)
    );
}

#[test]
fn no_pod_and_no_answer() {
    assert_eq!(
        judge(&alloc(OwnerClass::Pod(POD)), &world()),
        Verdict::Leaked(Leak::PodGone)
    );
    assert_eq!(
        judge(
            &alloc(OwnerClass::Pod(POD)),
            &World {
                pod: Lookup::Unsure,
                ..world()
            }
        ),
        Verdict::Unknown(Unknown::PodUnsure)
    );
}

#[test]
fn finished_pods_hold_nothing_reported_or_not() {
    for how in [Finished::Succeeded, Finished::Failed, Finished::NetworkGone] {
        for ips in [&[][..], &["192.168.0.4"][..]] {
            let facts = PodFacts {
                finished: Some(how),
                ..pod(Some(HERE), ips)
            };
            assert_eq!(
                judge(&alloc(OwnerClass::Pod(POD)), &with_pod(facts)),
                Verdict::Leaked(Leak::PodFinished(how))
            );
        }
    }
}

#[test]
fn a_pod_that_was_not_understood_keeps_everything() {
    let facts = PodFacts {
        unclear: true,
        ..pod(Some(THERE), &["192.168.30.5"])
    };
    assert_eq!(
        judge(&alloc(OwnerClass::Pod(POD)), &with_pod(facts)),
        Verdict::Unknown(Unknown::PodUnclear)
    );
}

#[test]
fn a_pending_namesake_does_not_vouch_on_a_node_that_is_gone() {
    let gone = World {
        node: Lookup::Absent,
        ..with_pod(pod(None, &[]))
    };
    assert_eq!(
        judge(&alloc(OwnerClass::Pod(POD)), &gone),
        Verdict::Leaked(Leak::PodUnscheduled)
    );
    let unsure = World {
        node: Lookup::Unsure,
        ..with_pod(pod(None, &[]))
    };
    assert_eq!(
        judge(&alloc(OwnerClass::Pod(POD)), &unsure),
        Verdict::InUse(InUse::NotReportedYet)
    );
    let scheduled = World {
        node: Lookup::Absent,
        ..with_pod(pod(Some(HERE), &[]))
    };
    assert_eq!(
        judge(&alloc(OwnerClass::Pod(POD)), &scheduled),
        Verdict::InUse(InUse::NotReportedYet)
    );
}

#[test]
fn reported_by_anybody_is_in_use_before_every_other_rule() {
    let gone = World {
        node: Lookup::Absent,
        reporter: Some(OTHER_POD),
        ..world()
    };
    for class in [OwnerClass::Pod(POD), OwnerClass::Tunnel, OwnerClass::Other] {
        assert_eq!(
            judge(&alloc(class), &gone),
            Verdict::InUse(InUse::ReportedByOther),
            "{class:?}"
        );
    }
    assert_eq!(
        judge(&alloc(OwnerClass::Vm(Some(VM))), &gone),
        Verdict::InUse(InUse::ReportedByPod)
    );
    let own = World {
        reporter: Some(POD),
        ..gone
    };
    assert_eq!(
        judge(&alloc(OwnerClass::Pod(POD)), &own),
        Verdict::InUse(InUse::ReportedByPod)
    );
}

#[test]
fn an_address_that_a_node_reports_is_in_use_whoever_owns_it() {
    let gone = World {
        node: Lookup::Absent,
        node_reporter: Some(THERE),
        ..world()
    };
    for class in [
        OwnerClass::Pod(POD),
        OwnerClass::Tunnel,
        OwnerClass::Vm(Some(VM)),
        OwnerClass::Vm(None),
        OwnerClass::Unowned,
        OwnerClass::Other,
    ] {
        assert_eq!(
            judge(&alloc(class), &gone),
            Verdict::InUse(InUse::ReportedByNode),
            "{class:?}"
        );
    }
    let finished = PodFacts {
        finished: Some(Finished::Failed),
        ..pod(Some(HERE), &[])
    };
    let world = World {
        node_reporter: Some(THERE),
        ..with_pod(finished)
    };
    assert_eq!(
        judge(&alloc(OwnerClass::Pod(POD)), &world),
        Verdict::InUse(InUse::ReportedByNode)
    );
    let own = World {
        node: Lookup::Unsure,
        node_reporter: Some(HERE),
        ..gone
    };
    assert_eq!(
        judge(&alloc(OwnerClass::Tunnel), &own),
        Verdict::InUse(InUse::TunnelOfLiveNode)
    );
    assert_eq!(
        judge(&alloc(OwnerClass::Windows), &own),
        Verdict::InUse(InUse::HostReserved)
    );
}

#[test]
fn an_entry_that_names_nobody_belongs_to_the_pod_that_reports_it() {
    let reported = World {
        reporter: Some(POD),
        ..world()
    };
    assert_eq!(
        judge(&alloc(OwnerClass::Unowned), &reported),
        Verdict::InUse(InUse::ReportedByPod)
    );
    assert_eq!(
        judge(&alloc(OwnerClass::Other), &reported),
        Verdict::InUse(InUse::ReportedByOther)
    );
    assert_eq!(
        judge(&alloc(OwnerClass::Unowned), &world()),
        Verdict::Unknown(Unknown::NoOwner),
        "never released"
    );
}

#[test]
fn an_allocation_much_older_than_a_pod_that_reports_nothing_is_an_earlier_pods() {
    let at = |text: &str| UnixSeconds::parse(text).expect("a time");
    let allocated = Allocation {
        allocated: Some(at("2026-01-01 10:00:00.9 +0000 UTC")),
        ..alloc(OwnerClass::Pod(POD))
    };
    let created = |text: &str| PodFacts {
        created: Some(at(text)),
        ..pod(Some(HERE), &[])
    };
    let leaked = Verdict::Leaked(Leak::PodRecreated);
    let kept = Verdict::InUse(InUse::NotReportedYet);
    assert_eq!(
        judge(&allocated, &with_pod(created("2026-01-01T10:10:01Z"))),
        leaked
    );
    assert_eq!(
        judge(&allocated, &with_pod(created("2026-01-01T10:10:00Z"))),
        kept,
        "not more than 10 minutes"
    );
    assert_eq!(
        judge(&allocated, &with_pod(created("2026-01-01T09:00:00Z"))),
        kept,
        "younger than its pod"
    );
    let newer = created("2026-01-01T12:00:00Z");
    assert_eq!(
        judge(
            &Allocation {
                allocated: None,
                ..allocated
            },
            &with_pod(newer.clone())
        ),
        kept,
        "no time of the allocation"
    );
    assert_eq!(
        judge(
            &allocated,
            &with_pod(PodFacts {
                created: None,
                ..newer.clone()
            })
        ),
        kept,
        "no time of the pod"
    );
    // The annotation of a pod may contain the address before its status does, or another address
    // while the pod is being set up.
    let announced = PodFacts {
        ips: [ip("192.168.0.9")].into_iter().collect(),
        ..newer.clone()
    };
    assert_eq!(
        judge(&allocated, &with_pod(announced)),
        kept,
        "the pod names an address"
    );
    let own = PodFacts {
        ips: [ip("192.168.0.4")].into_iter().collect(),
        ..newer.clone()
    };
    assert_eq!(
        judge(&allocated, &with_pod(own)),
        Verdict::InUse(InUse::ReportedByPod)
    );
    let unclear = PodFacts {
        unclear: true,
        ..newer.clone()
    };
    assert_eq!(
        judge(&allocated, &with_pod(unclear)),
        Verdict::Unknown(Unknown::PodUnclear)
    );
    let vm = Allocation {
        class: OwnerClass::Vm(Some(VM)),
        ..allocated
    };
    assert_eq!(
        judge(
            &vm,
            &World {
                vm: Lookup::Seen(()),
                ..with_pod(newer)
            }
        ),
        Verdict::InUse(InUse::VmExists),
        "not a VM's"
    );
}
