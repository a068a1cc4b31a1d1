//! Number of store requests of calls in large clusters: it depends on what a call changes, not on
//! the number of blocks.

use futures::executor::block_on;
use futures::future::join_all;
use ipam::model::BlockKind;
use ipam::{Release, Use};
use ipam_lab::say;
use ipam_lab::{Lab, cidr, want};

/// Runs a call and asserts how many requests it needs at most.
fn assert_cost<T>(lab: &Lab, what: &str, most: u64, call: impl FnOnce() -> T) -> T {
    let before = lab.store.requests();
    let clock = ipam::MonotonicClock::start();
    let got = call();
    let cost = lab.requests_since(&before);
    say(format_args!(
        "{what}: {cost} requests, {:?}",
        clock.elapsed()
    ));
    assert!(cost <= most, "{what}: {cost} requests, at most {most}");
    got
}

#[test]
fn a_full_pool_costs_few_requests() {
    for strict in [false, true] {
        let lab = Lab::new(&["10.0.0.0/18@30"], &["new"]);
        lab.strict(strict);
        lab.put_blocks(4096, 0, |n| format!("node-{}", n % 100));
        let request = want("new", 1).handle("h");
        let what = format!("full pool, strict affinity {strict}");
        let got = assert_cost(&lab, &what, 12, || lab.assign(&request));
        assert_eq!(got.expect("no error").v4.expect("requested").ips, []);
        let calls: Vec<_> = (0..100).map(|_| lab.ipam.auto_assign(&request)).collect();
        assert_cost(&lab, "100 such calls at once", 36, || {
            block_on(join_all(calls))
        });
    }
}

#[test]
fn many_full_blocks_of_one_host_cost_few_requests() {
    let lab = Lab::new(&["10.0.0.0/18@30"], &["a"]);
    lab.put_blocks(4000, 0, |_| "a".into());
    let request = want("a", 1).max_blocks(5000);
    let got = assert_cost(&lab, "4000 full blocks of the host", 15, || {
        lab.ips(&request)
    });
    assert_eq!((got.len(), lab.blocks().len()), (1, 4001));
}

#[test]
fn blocks_of_a_drained_pool_cost_few_requests() {
    let lab = Lab::new(&["10.0.0.0/24@30", "10.1.0.0/24"], &["a"]);
    lab.change_pool("10.1.0.0/24", |_| {});
    lab.put_blocks(20, 2, |_| "a".into());
    lab.change_pool("10.0.0.0/24", |pool| {
        pool.node_selector = "has(other)".into();
    });
    lab.ips(&want("a", 1));
    assert_cost(&lab, "20 blocks of a drained pool", 12, || {
        lab.ips(&want("a", 1))
    });
}

#[test]
fn reserved_halves_of_huge_pools_are_skipped() {
    let hosts: Vec<String> = (0..12).map(|n| format!("host-{n}")).collect();
    let names: Vec<&str> = hosts.iter().map(String::as_str).collect();
    let lab = Lab::new(&["fd00::/64"], &names);
    lab.reserve("half", &["fd00::/65"]);
    for host in &hosts {
        let request = ipam::AutoAssign::new(host, Use::Workload).v6(1);
        let got = assert_cost(&lab, host, 20, || lab.ips(&request));
        assert_eq!(got.len(), 1, "{host}");
    }
}

#[test]
fn releases_find_each_block_once() {
    let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
    let ips = lab.ips(&want("a", 64));
    let releases: Vec<Release> = ips.into_iter().map(Release::anything).collect();
    let report = assert_cost(&lab, "release of 64 addresses of one block", 4, || {
        block_on(lab.ipam.release_ips(&releases)).expect("released")
    });
    assert_eq!(report.outcomes.len(), 64);
}

#[test]
fn removing_a_host_costs_three_requests_a_block() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    lab.put_blocks(20, 4, |_| "a".into());
    let done = assert_cost(&lab, "host with 20 blocks", 70, || {
        block_on(lab.ipam.remove_host("a")).expect("listed")
    });
    assert!(done.complete() && lab.blocks().is_empty() && lab.rows().is_empty());
}

/// A half-deleted object in the way of a new one is read by name.
#[test]
fn a_half_deleted_object_costs_one_read() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    lab.put_blocks(1, 4, |_| "a".into());
    let (row, _) = lab
        .store
        .peek::<BlockKind>(&cidr("10.0.0.0/30"))
        .expect("there");
    lab.store.put::<BlockKind>(row, true);
    let lists = || {
        lab.store
            .requests()
            .get(&(ipam::mem::Verb::List, "IPAMBlock"))
            .copied()
            .unwrap_or_default()
    };
    let before = lists();
    assert_eq!(lab.ips(&want("a", 1)).len(), 1);
    assert_eq!(lists() - before, 1, "the one that decides about new blocks");
}
