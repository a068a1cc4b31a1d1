//! Every call of the library can run in a task of its own, over every datastore.

use std::sync::Arc;

use ipam::affinity::ReleaseConditions;
use ipam::audit::{AuditSnapshot, Finding};
use ipam::model::ReservationKind;
use ipam::owners::{OwnerRef, OwnerUpdate};
use ipam::{
    AssignIp, AutoAssign, Change, Clock, Config, Datastore, EnsureBlock, HandleId, Ipam,
    KnownHandles, MemStore, Owner, Release, SystemClock, Use, modify,
};
use ipam_client::KubeStore;
use ipam_tests::faulty::Faulty;
use ipam_tests::lab::{cidr, ip, net};

fn can_be_spawned(_: impl Future + Send + 'static) {}

/// Creates the future of each call. None of them runs.
fn futures<S: Datastore, C: Clock + 'static>(ipam: &Arc<Ipam<S, C>>, finding: &Finding) {
    macro_rules! spawn {
        (|$client:ident| $call:expr) => {{
            let $client = ipam.clone();
            can_be_spawned(async move { drop($call.await) });
        }};
    }
    let (owner, finding) = (Owner::Host("a".into()), finding.clone());
    let pod = OwnerRef {
        namespace: "ns".into(),
        name: "p".into(),
    };
    let (target, of) = (pod.clone(), owner.clone());
    spawn!(|ipam| ipam.auto_assign(&AutoAssign::new("a", Use::Workload).v4(1).v6(1)));
    spawn!(|ipam| ipam.ensure_block(&EnsureBlock::new("a")));
    spawn!(|ipam| ipam.assign_ip(&AssignIp::new(ip("10.0.0.1"), "a")));
    spawn!(|ipam| ipam.release_ips(&[Release::anything(ip("10.0.0.1"))]));
    spawn!(|ipam| ipam.release_ips_with_handles(&[], &mut KnownHandles::default()));
    spawn!(|ipam| ipam.release_by_handle(&HandleId::new("h")));
    spawn!(|ipam| ipam.release_host("a", true));
    spawn!(|ipam| ipam.remove_host("a"));
    spawn!(|ipam| ipam.affinities_of_host("a"));
    spawn!(|ipam| ipam.get_config());
    spawn!(|ipam| ipam.get_config_on_windows());
    spawn!(|ipam| ipam.release_affinity(net("10.0.0.0/24"), "a", true));
    spawn!(|ipam| ipam.release_pool_affinities(net("10.0.0.0/24")));
    spawn!(|ipam| ipam.release_block_affinity(
        &of,
        cidr("10.0.0.0/30"),
        ReleaseConditions::default()
    ));
    spawn!(|ipam| ipam.claim_affinity(net("10.0.0.0/24"), "a"));
    spawn!(|ipam| ipam.upgrade_host("a"));
    spawn!(|ipam| ipam.collect_cold(&Config::default(), cidr("10.0.0.0/30")));
    spawn!(|ipam| ipam.set_config(&Config::default()));
    spawn!(|ipam| ipam.utilization(&[]));
    spawn!(|ipam| ipam.ips_by_handle("h"));
    spawn!(|ipam| ipam.assignment_attributes(ip("10.0.0.1")));
    spawn!(|ipam| ipam.num_reserved_ips(net("10.0.0.0/24")));
    spawn!(|ipam| ipam.set_owner_attributes(ip("10.0.0.1"), "h", &OwnerUpdate::default()));
    spawn!(|ipam| ipam.move_ip_to_handle(ip("10.0.0.1"), "h", &pod, None));
    spawn!(|ipam| ipam.promote("h", &target));
    spawn!(|ipam| ipam.repair(&finding));
    spawn!(
        |ipam| modify::<ReservationKind, _, _, (), _>(ipam.store(), &"r".into(), |_| {
            Ok(Change::Keep(()))
        })
    );
    let ipam = ipam.clone();
    can_be_spawned(async move {
        drop(AuditSnapshot::read(ipam.store(), Vec::new(), Default::default()).await);
    });
}

type Calls<S> = fn(&Arc<Ipam<S, SystemClock>>, &Finding);

/// Compiling this is the test.
#[test]
fn every_call_can_be_spawned_over_every_datastore() {
    let _: Calls<MemStore> = futures;
    let _: Calls<KubeStore> = futures;
    let _: Calls<Faulty> = futures;
}
