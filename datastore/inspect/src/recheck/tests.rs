//! Tests of the objections of the recheck, and of its deadline.

use std::task::Poll;

use futures::executor::block_on;
use ipam_accounting::judge::InUse;
use ipam_objects::Update;
use serde_json::json;

use super::*;
use crate::fixture::{cache, first_allocation, of_pod, running};

const TERMS: Terms = Terms {
    scheduled: true,
    unowned: false,
    cooldown: TimeDelta::zero(),
};

#[test]
fn queries_without_a_timely_answer_are_unsure() {
    struct ShortTimeout;
    impl Recheck for ShortTimeout {
        fn time_limit(&self) -> impl Future<Output = ()> + Send {
            let mut times = 0;
            std::future::poll_fn(move |context| {
                times += 1;
                context.waker().wake_by_ref();
                if times < 20 {
                    Poll::Pending
                } else {
                    Poll::Ready(())
                }
            })
        }
    }
    let answers = read_concurrently([1, 2, 3, 4].into(), &ShortTimeout, |n| async move {
        match n {
            1 => Some(Lookup::Seen("here")),
            2 => Some(Lookup::Absent),
            3 => None,
            _ => std::future::pending().await,
        }
    });
    let want = [
        (1, Lookup::Seen("here")),
        (2, Lookup::Absent),
        (4, Lookup::Unsure),
    ];
    assert_eq!(block_on(answers), want.into());
}

/// Returns the objection to the release of 10.0.0.0.
fn objection(cache: &Inventory, recheck: &impl Recheck, terms: Terms) -> Option<Objection> {
    let at = first_allocation(cache);
    let evidence = block_on(LiveEvidence::gather(cache, recheck, [at].into_iter()));
    evidence.objection(at, Wait::Grace, terms)
}

#[test]
fn an_address_without_an_owner_is_released_only_if_a_user_vouches_for_that() {
    let cache = cache(&["a"], &[json!({})]);
    let unknown = Objection::NotLeaked(Verdict::Unknown(Unknown::NoOwner));
    for (unowned, want) in [(false, Some(unknown)), (true, None)] {
        let terms = Terms { unowned, ..TERMS };
        assert_eq!(objection(&cache, &NoRecheck, terms), want);
    }
}

/// A block without a node is deleted with its last allocation.
#[test]
fn a_leak_stays_while_its_pod_uses_an_unallocated_address_of_a_block_that_may_be_deleted() {
    struct Reports(&'static str);
    impl Recheck for Reports {
        async fn pod(&self, _: &str, _: &str) -> Option<Lookup<PodFacts<String>>> {
            Some(running("a", self.0))
        }
    }
    let cache = cache(&["a"], &[of_pod("p"), of_pod("p")]);
    for (ip, want) in [
        ("10.0.0.1", None),
        ("10.0.0.7", Some(Objection::FreesUsed)),
        ("10.0.0.8", None),
    ] {
        assert_eq!(objection(&cache, &Reports(ip), TERMS), want, "{ip}");
    }
}

#[test]
fn only_the_launcher_of_a_virtual_machine_counts_as_the_pod_of_its_address() {
    for (pod, why) in [
        ("virt-launcher-vm-x7k2p", InUse::ReportedByPod),
        ("web", InUse::ReportedByOther),
    ] {
        let mut cache = cache(&["a"], &[json!({"namespace": "ns", "vmi-name": "vm"})]);
        Update::Pod("ns".into(), pod.into(), running("a", "10.0.0.0")).apply(&mut cache);
        let want = Objection::NotLeaked(Verdict::InUse(why));
        assert_eq!(objection(&cache, &NoRecheck, TERMS), Some(want));
    }
}
