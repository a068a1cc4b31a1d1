//! The calls that a network plugin makes for pods and virtual machines, with their results.

use std::net::IpAddr;

use futures::executor::block_on;
use ipam::handle_ids;
use ipam::owners::{OwnerRef, OwnerUpdate, Side};
use ipam::{AssignIp, AutoAssign, Error, Family, HandleId, Use};
use ipam_accounting::facts::Attrs;
use ipam_lab::{Lab, all_in, ip, net, want};

const V4: &str = "192.168.0.0/16";
const V6: &str = "fd80:24e2:f998:72d6::/64";

fn delete(lab: &Lab, handle: &str) -> usize {
    match block_on(lab.ipam.release_by_handle(&HandleId::new(handle))) {
        Ok(done) => done.ips.len(),
        Err(Error::HandleNotFound(_)) => 0,
        Err(e) => panic!("{e}"),
    }
}

#[test]
fn assigns_and_releases_one_address_per_requested_family() {
    for (n4, n6) in [(1, 0), (0, 1), (1, 1)] {
        let lab = Lab::new(&[V4, V6], &["a"]);
        let got = lab
            .assign(
                &AutoAssign::new("a", Use::Workload)
                    .v4(n4)
                    .v6(n6)
                    .handle("k8s-pod-network.c1"),
            )
            .expect("assigned");
        let masks = |got: Option<ipam::FamilyAssignment>| {
            got.map(|g| {
                g.ips
                    .iter()
                    .map(ipnet::IpNet::prefix_len)
                    .collect::<Vec<_>>()
            })
        };
        assert_eq!(
            (masks(got.v4), masks(got.v6)),
            ((n4 > 0).then(|| vec![26]), (n6 > 0).then(|| vec![122]))
        );
        assert_eq!(delete(&lab, "k8s-pod-network.c1"), n4 + n6);
        assert_eq!(
            delete(&lab, "k8s-pod-network.c1"),
            0,
            "a repeated release is no error"
        );
        lab.assert_clean();
    }
}

#[test]
fn assigns_addresses_from_the_requested_pools() {
    let lab = Lab::new(&["192.168.0.0/16", "192.169.0.0/24"], &["a"]);
    let from = |pools: &[&str]| {
        lab.assign(&want("a", 1).pools(
            Family::V4,
            &pools.iter().map(|p| net(p)).collect::<Vec<_>>(),
        ))
    };
    let ips = |pools: &[&str]| {
        from(pools)
            .expect("assigned")
            .v4
            .expect("requested")
            .ips
            .iter()
            .map(|n| n.addr())
            .collect::<Vec<_>>()
    };
    all_in(&ips(&["192.168.0.0/16"]), "192.168.0.0/16");
    all_in(&ips(&["192.169.0.0/24"]), "192.169.0.0/24");
    all_in(
        &ips(&["192.168.0.0/16", "192.169.0.0/24"]),
        "192.168.0.0/15",
    );
    for pools in [
        &["192.169.1.0/24", "192.168.0.0/16"][..],
        &["192.168.0.0/16", "192.169.1.0/24"],
    ] {
        assert!(from(pools).is_err_and(|e| e.to_string().contains("192.169.1.0/24")));
    }
    // Disabled pools are not used.
    lab.change_pool("192.168.0.0/16", |p| p.disabled = true);
    lab.change_pool("192.169.0.0/24", |p| p.disabled = true);
    lab.change_pool("192.169.1.0/24", |p| p.disabled = false);
    all_in(&lab.ips(&want("a", 1)), "192.169.1.0/24");
}

#[test]
fn assigns_a_requested_address() {
    let lab = Lab::new(&[V4, "10.123.0.0/16"], &["a"]);
    lab.change_pool("10.123.0.0/16", |p| p.allowed_uses = vec!["Tunnel".into()]);
    let assign = |text: &str, handle: &str| {
        block_on(
            lab.ipam.assign_ip(
                &AssignIp::new(ip(text), "a")
                    .handle(handle)
                    .intended_use(Use::Workload),
            ),
        )
    };
    let there = ip("192.168.123.123");
    assert_eq!(assign("192.168.123.123", "one"), Ok(None));
    assert_eq!(
        block_on(lab.ipam.ips_by_handle("one")),
        Ok(Some(vec![there]))
    );
    assert_eq!(
        assign("192.168.123.123", "two"),
        Err(Error::AlreadyAssigned(there))
    );
    assert_eq!((delete(&lab, "two"), delete(&lab, "one")), (0, 1));
    assert_eq!(assign("192.168.123.123", "two"), Ok(None));
    assert!(matches!(assign("10.123.0.1", "three"), Err(Error::Pool(_))));
    assert_eq!(lab.count("three"), None);
    lab.assert_clean();
}

#[test]
fn releases_handles_of_every_earlier_format() {
    let lab = Lab::new(&[V4], &["a"]);
    for handle in ["0123abcd", "default.pod-1", "net1.0123abcd"] {
        lab.ips(&want("a", 1).handle(handle));
    }
    // A plugin releases by every form of handle that it may have used.
    for (handle, n) in [
        ("k8s-pod-network.0123abcd", 0),
        ("0123abcd", 1),
        ("net1.0123abcd", 1),
        ("default.pod-1", 1),
    ] {
        assert_eq!(delete(&lab, handle), n, "{handle}");
    }
    assert!(lab.store.rows::<ipam::model::HandleKind>().is_empty());
}

fn pod(name: &str) -> Attrs {
    [
        ("pod".into(), name.into()),
        ("namespace".into(), "ns".into()),
    ]
    .into()
}

fn owner(name: &str) -> OwnerRef {
    OwnerRef {
        namespace: "ns".into(),
        name: name.into(),
    }
}

/// Creates a VM with one address, whose active owner is the first pod.
fn vm() -> (Lab, String, IpAddr) {
    let lab = Lab::new(&[V4], &["a"]);
    let handle = handle_ids::vm("", "ns", "vm").expect("short");
    let got = lab.ips(
        &want("a", 1)
            .handle(&handle)
            .attrs(pod("pod-1"))
            .max_per_handle(1),
    );
    (lab, handle, got[0])
}

fn set(lab: &Lab, handle: &str, ip: IpAddr, active: Side, alternate: Side) -> Result<(), Error> {
    block_on(
        lab.ipam
            .set_owner_attributes(ip, handle, &OwnerUpdate { active, alternate }),
    )
}

fn owners(lab: &Lab, ip: IpAddr) -> (Attrs, Attrs) {
    let now = block_on(lab.ipam.assignment_attributes(ip)).expect("assigned");
    (now.active, now.alternate)
}

#[test]
fn a_vm_that_restarts_keeps_its_address() {
    let (lab, handle, address) = vm();
    // A new pod of the VM requests an address with the same handle. The handle is at its limit, so
    // the request returns the existing address.
    assert_eq!(
        lab.ips(
            &want("a", 1)
                .handle(&handle)
                .attrs(pod("pod-2"))
                .max_per_handle(1)
        ),
        [address]
    );
    assert_eq!(
        owners(&lab, address).0,
        pod("pod-1"),
        "the request changes no attributes"
    );
    set(
        &lab,
        &handle,
        address,
        Side {
            set: Some(pod("pod-2")),
            ..Side::default()
        },
        Side::default(),
    )
    .expect("no condition");
    assert_eq!(owners(&lab, address), (pod("pod-2"), Attrs::new()));
    assert_eq!(lab.count(&handle), Some(1));
}

#[test]
fn the_target_of_a_migration_is_the_alternate_owner() {
    let (lab, handle, address) = vm();
    let has = block_on(lab.ipam.ips_by_handle(&handle))
        .expect("readable")
        .expect("found");
    assert_eq!(has, [address]);
    set(
        &lab,
        &handle,
        address,
        Side::default(),
        Side {
            set: Some(pod("target")),
            ..Side::default()
        },
    )
    .expect("set");
    assert_eq!(owners(&lab, address), (pod("pod-1"), pod("target")));
    let none = handle_ids::vm("", "ns", "other").expect("short");
    assert_eq!(
        block_on(lab.ipam.ips_by_handle(&none)),
        Ok(None),
        "the plugin reports that there is nothing to migrate"
    );
}

#[test]
fn keeps_the_address_of_a_vm_until_the_vm_is_deleted() {
    let clear = |name: &str| Side {
        clear: true,
        expect: Some(owner(name)),
        ..Side::default()
    };
    let (lab, handle, address) = vm();
    set(
        &lab,
        &handle,
        address,
        Side::default(),
        Side {
            set: Some(pod("target")),
            ..Side::default()
        },
    )
    .expect("set");
    // The pod is neither the active nor the alternate owner: refused, and nothing changes.
    assert!(matches!(
        set(&lab, &handle, address, clear("stranger"), Side::default()),
        Err(Error::OtherOwner(..))
    ));
    assert_eq!(owners(&lab, address), (pod("pod-1"), pod("target")));
    set(&lab, &handle, address, clear("pod-1"), Side::default()).expect("cleared");
    assert_eq!(owners(&lab, address), (Attrs::new(), pod("target")));
    set(&lab, &handle, address, Side::default(), clear("target")).expect("cleared");
    assert_eq!(owners(&lab, address), (Attrs::new(), Attrs::new()));
    assert_eq!(lab.count(&handle), Some(1), "the VM keeps its address");
    assert_eq!(delete(&lab, &handle), 1, "the VM is deleted");
}
