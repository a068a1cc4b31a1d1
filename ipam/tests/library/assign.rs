//! Automatic assignment, borrowing and limits.

mod all_or_nothing;
mod boundaries;
mod ensure;
mod failures;
mod reservations;

use futures::executor::block_on;
use ipam::mem::Verb;
use ipam::model::{Affinity, AffinityKind, AffinityState, BlockKind, PoolKind, ReservationKind};
use ipam::store::{Kind as _, StoreError};
use ipam::{AssignIp, AutoAssign, EnsureBlock, Error, Family, HandleId, HostReserve, Owner, Use};
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, all_in, cidr, ip, net, want, windows};
use ipnet::IpNet;

const V6: &str = "fd80:24e2:f998:72d6::/120";

#[test]
fn uses_the_same_block_until_its_pool_is_deleted() {
    let lab = Lab::new(&["10.0.0.0/24"], &["host-a", "host-b"]);
    let first = lab.ips(&want("host-a", 1))[0];
    let block = lab.block_of(first);
    assert_eq!(
        (block.affinity.as_deref(), block.claim_time.is_some()),
        (Some("host:host-a"), true)
    );
    assert_eq!(
        lab.rows(),
        [format!("host:host-a {} confirmed", block.cidr)]
    );
    let second = lab.ips(&want("host-a", 1))[0];
    assert!(block.cidr.ordinal(second).is_some() && second != first);
    assert_eq!(lab.rows().len(), 1);
    lab.store.take::<PoolKind>(&"10.0.0.0/24".into());
    lab.put::<PoolKind>("20.0.0.0/24".into(), ipam_lab::pool("20.0.0.0/24"));
    all_in(&lab.ips(&want("host-b", 1)), "20.0.0.0/24");
    all_in(&lab.ips(&want("host-a", 1)), "20.0.0.0/24");
    lab.assert_clean();
}

#[test]
fn returns_addresses_with_the_prefix_length_of_their_block() {
    for (v4, v6, m4, m6) in [
        (
            "192.168.1.0/24@32",
            "fd80:24e2:f998:72d6::/120@128",
            32,
            128,
        ),
        (
            "192.168.0.0/16@20",
            "fd80:24e2:f998:72d6::/110@116",
            20,
            116,
        ),
        (
            "192.168.1.0/24@26",
            "fd80:24e2:f998:72d6::/120@122",
            26,
            122,
        ),
    ] {
        let lab = Lab::new(&[v4, v6], &["a"]);
        let got = lab
            .assign(
                &AutoAssign::new("a", Use::Workload)
                    .v4(1)
                    .v6(1)
                    .pools(Family::V4, &[net(v4.split('@').next().expect("text"))]),
            )
            .expect("assigned");
        let g4 = got.v4.expect("requested");
        let g6 = got.v6.expect("requested");
        assert_eq!(
            (
                g4.ips[0].prefix_len(),
                g6.ips[0].prefix_len(),
                g4.requested,
                g4.messages.len()
            ),
            (m4, m6, 1, 0)
        );
    }
    let lab = Lab::new(&["10.0.0.0/30@30"], &["a"]);
    lab.reserve("r", &["10.0.0.0/31", "10.0.0.3"]);
    let got = lab.assign(&want("a", 64)).expect("assigned");
    assert_eq!(got.v4.expect("requested").ips, [net("10.0.0.2/30")]);
    assert!(
        got.v6.is_none(),
        "a family that was not requested has no result"
    );
}

#[test]
fn assigns_every_address_of_a_pool() {
    let lab = Lab::new(&["192.168.1.0/24", V6], &["a"]);
    let got = lab
        .assign(&AutoAssign::new("a", Use::Workload).v4(256).v6(256))
        .expect("assigned");
    for g in [got.v4.expect("requested"), got.v6.expect("requested")] {
        assert_eq!(
            (g.ips.len(), g.messages.len(), g.shortfall(Family::V4)),
            (256, 0, None)
        );
    }
    let small = Lab::new(
        &["192.168.1.0/24@30", "fd80:24e2:f998:72d6::/120@126"],
        &["a"],
    );
    let got = small
        .assign(
            &AutoAssign::new("a", Use::Workload)
                .v4(256)
                .v6(256)
                .max_blocks(256),
        )
        .expect("assigned");
    assert_eq!(
        (got.v4.map(|g| g.ips.len()), got.v6.map(|g| g.ips.len())),
        (Some(256), Some(256))
    );
    for (v6, pool) in [(false, "192.168.1.0/24"), (true, V6)] {
        let lab = Lab::new(&["192.168.1.0/24", V6], &["a"]);
        let (n4, n6) = if v6 { (0, 257) } else { (257, 0) };
        let got = lab
            .assign(&AutoAssign::new("a", Use::Workload).v4(n4).v6(n6))
            .expect("no error");
        let g = if v6 { got.v6 } else { got.v4 }.expect("requested");
        assert_eq!((g.ips.len(), g.requested, g.stopped), (256, 257, None));
        assert!(
            g.messages.len() == 1 && g.messages[0].contains(pool),
            "{:?}",
            g.messages
        );
        lab.assert_clean();
    }
}

#[test]
fn assigns_a_released_address_again_only_after_the_others() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["wrap-node"]);
    let mut seen = Vec::new();
    for _ in 0..5 {
        let got = lab.ips(&want("wrap-node", 1))[0];
        seen.push(got);
        lab.release(got);
    }
    let mut four = seen[..4].to_vec();
    four.sort();
    four.dedup();
    assert_eq!((four.len(), seen[4]), (4, seen[0]));
    assert_eq!(lab.blocks().len(), 1);
    let got = lab.ips(&want("wrap-node", 13));
    all_in(&got, "10.0.0.0/24");
    assert!(got.len() == 13 && lab.blocks().len() >= 4);
    lab.assert_clean();
}

#[test]
fn distinguishes_long_host_names_with_the_same_beginning() {
    let hosts = [
        format!("{}a", "h".repeat(251)),
        format!("{}b", "h".repeat(251)),
    ];
    let lab = Lab::new(
        &["10.0.0.0/24", "fe80:ba:ad:beef::/120"],
        &[&hosts[0], &hosts[1]],
    );
    for h in &hosts {
        let got = lab
            .assign(&AutoAssign::new(h, Use::Workload).v4(1).v6(1))
            .expect("assigned");
        assert_eq!(
            (got.v4.map(|g| g.ips.len()), got.v6.map(|g| g.ips.len())),
            (Some(1), Some(1))
        );
    }
    for h in &hosts {
        let six: Vec<String> = lab
            .rows()
            .into_iter()
            .filter(|r| r.starts_with(&format!("host:{h} fe80")))
            .collect();
        assert_eq!(six.len(), 1);
    }
}

#[test]
fn strict_affinity_and_disabled_block_creation_limit_a_request() {
    let lab = Lab::new(&["192.168.1.0/26", "192.168.1.64/26"], &["a"]);
    lab.strict(true);
    let got = lab
        .assign(&want("a", 256).pools(Family::V4, &[net("192.168.1.0/26")]))
        .expect("no error")
        .v4
        .expect("requested");
    assert_eq!(
        (got.ips.len(), got.stopped, got.messages),
        (
            64,
            None,
            vec!["No more free affine blocks and strict affinity enabled".to_owned()]
        )
    );
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    lab.strict(true);
    lab.ips(&want("a", 2));
    lab.config(|c| c.auto_allocate_blocks = false);
    let got = lab
        .assign(&want("a", 3))
        .expect("a partial result")
        .v4
        .expect("requested");
    assert_eq!(
        (got.ips.len(), got.stopped),
        (2, Some(Error::AutoAllocateDisabled))
    );
    assert_eq!(lab.assign(&want("a", 1)), Err(Error::AutoAllocateDisabled));
    assert_eq!(lab.blocks().len(), 1);
}

#[test]
fn assigns_addresses_although_affinities_and_blocks_disagree() {
    let row = |lab: &Lab, state| {
        lab.put::<AffinityKind>(
            (Owner::Host("a".into()), cidr("10.0.0.0/26")),
            Affinity {
                state,
                indexed: true,
            },
        )
    };
    // The affinity exists and its block does not, for example after an interrupted claim.
    for state in [
        AffinityState::Confirmed,
        AffinityState::Pending,
        AffinityState::PendingDeletion,
    ] {
        let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
        row(&lab, state);
        all_in(&lab.ips(&want("a", 1)), "10.0.0.0/26");
        assert_eq!(lab.rows(), ["host:a 10.0.0.0/26 confirmed"]);
        lab.assert_clean();
    }
    // The empty state of old affinities counts as confirmed.
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    lab.ips(&want("a", 1));
    row(&lab, AffinityState::Old);
    lab.ips(&want("a", 1));
    assert_eq!(lab.rows(), ["host:a 10.0.0.0/26 old"]);
    // A pending affinity whose block the host already owns: rewritten once, then confirmed.
    row(&lab, AffinityState::Pending);
    let seq = lab.block("10.0.0.0/26").expect("found").seq;
    lab.ips(&want("a", 1));
    assert_eq!(
        (lab.rows(), lab.block("10.0.0.0/26").map(|b| b.seq)),
        (
            vec!["host:a 10.0.0.0/26 confirmed".to_owned()],
            Some(seq + 2)
        )
    );
    // The block belongs to another host.
    let lab = Lab::new(&["10.0.0.0/25"], &["a", "b"]);
    lab.strict(true);
    let theirs = lab.block_of(lab.ips(&want("b", 1))[0]).cidr;
    lab.put::<AffinityKind>(
        (Owner::Host("a".into()), theirs),
        Affinity {
            state: AffinityState::Confirmed,
            indexed: true,
        },
    );
    let ours = lab.block_of(lab.ips(&want("a", 1))[0]).cidr;
    assert_ne!(ours, theirs);
    lab.assert_clean();
}

#[test]
fn load_balancer_blocks_have_a_virtual_owner_and_need_no_node() {
    let lab = Lab::new(&["10.0.0.0/26"], &[]);
    lab.change_pool("10.0.0.0/26", |p| {
        p.allowed_uses = vec!["LoadBalancer".into()]
    });
    lab.ips(&AutoAssign::new("load-balancer", Use::LoadBalancer).v4(1));
    assert_eq!(lab.rows(), ["virtual:load-balancer 10.0.0.0/26 confirmed"]);
    let lab = Lab::new(&["10.0.0.0/26"], &[]);
    lab.change_pool("10.0.0.0/26", |p| {
        p.allowed_uses = vec!["LoadBalancer".into()]
    });
    block_on(lab.ipam.assign_ip(
        &AssignIp::new(ip("10.0.0.5"), "load-balancer").intended_use(Use::LoadBalancer),
    ))
    .expect("assigned");
    assert_eq!(
        lab.blocks(),
        [("10.0.0.0/26".to_owned(), "virtual:load-balancer".to_owned())]
    );
}

#[test]
fn borrows_addresses_from_other_hosts_unless_affinity_is_strict() {
    let lab = Lab::new(&["10.0.0.0/28@28"], &["host1:foo=bar", "host2:foo=bar"]);
    lab.change_pool("10.0.0.0/28", |p| p.node_selector = "foo=='bar'".into());
    let both = |h1: &str, h2: &str| {
        (
            lab.ips(&want("host1", 1).handle(h1)).len(),
            lab.ips(&want("host2", 1).handle(h2)).len(),
        )
    };
    assert_eq!(both("handle-1", "handle-2"), (1, 1));
    let rows = lab.rows();
    lab.strict(true);
    assert_eq!(both("handle-3", "handle-4"), (1, 0));
    lab.strict(false);
    assert_eq!(both("handle-5", "handle-6"), (1, 1));
    assert_eq!((lab.rows(), lab.blocks().len()), (rows, 1));
    for h in ["handle-2", "handle-1"] {
        assert_eq!(
            block_on(lab.ipam.release_by_handle(&HandleId::new(h))).map(|done| done.ips.len()),
            Ok(1),
            "a borrowed address is released like any other"
        );
    }
    lab.assert_clean();
    let lab = Lab::new(&["10.0.0.0/25"], &["a", "b"]);
    lab.ips(&want("a", 1));
    lab.ips(&want("b", 1));
    let got = lab.ips(&want("a", 64));
    let own = lab
        .blocks()
        .iter()
        .find(|(_, o)| o == "host:a")
        .map(|(c, _)| net(c))
        .expect("found");
    assert_eq!(
        (got.len(), got.iter().filter(|i| own.contains(*i)).count()),
        (64, 63)
    );
    lab.assert_clean();
}

#[test]
fn a_node_that_no_pool_selects_gets_no_address() {
    let lab = Lab::new(&["10.0.0.0/30@30"], &["host1:foo=bar", "host2"]);
    lab.change_pool("10.0.0.0/30", |p| p.node_selector = "foo=='bar'".into());
    assert_eq!(lab.ips(&want("host1", 3)).len(), 3);
    lab.node("host1");
    lab.node("host2:foo=bar");
    assert!(
        lab.assign(&want("host1", 1))
            .is_err_and(|e| e.to_string().contains("host1"))
    );
    assert_eq!(lab.ips(&want("host2", 1)).len(), 1);
    assert_eq!(
        lab.blocks(),
        [("10.0.0.0/30".to_owned(), "host:host1".to_owned())]
    );
}
