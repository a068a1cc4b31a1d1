//! Number of store requests and round trips of each library call. One round trip is one turn of the
//! store: concurrent requests end together.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use futures::executor::block_on;
use futures::future::join_all;
use ipam::ids::HandleId;
use ipam::mem::Verb;
use ipam::model::HandleKind;
use ipam::owners::OwnerUpdate;
use ipam::{AssignIp, AutoAssign, Family, KnownHandles, Outcome, Release, Use};
use ipam_lab::say;
use ipam_lab::{Lab, net, want};

/// Returns the result of a call, with its requests and round trips.
fn counted<T>(lab: &Lab, call: impl Future<Output = T>) -> (T, u64, usize) {
    let before = lab.store.requests();
    let mut call = pin!(call);
    let mut context = Context::from_waker(Waker::noop());
    let mut trips = 0;
    let got = loop {
        match call.as_mut().poll(&mut context) {
            Poll::Ready(got) => break got,
            Poll::Pending => trips += 1,
        }
    };
    (got, lab.requests_since(&before), trips)
}

/// Returns the requests and round trips of a request for one address.
fn cost(lab: &Lab, request: &AutoAssign) -> (u64, usize) {
    let (got, requests, trips) = counted(lab, lab.ipam.auto_assign(request));
    assert_eq!(got.expect("assigned").v4.expect("requested").ips.len(), 1);
    (requests, trips)
}

#[test]
fn one_address_needs_few_requests() {
    let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
    let (requests, trips) = cost(&lab, &want("a", 1).handle("h1"));
    say(format_args!(
        "first block of a host: {requests} requests in {trips} round trips"
    ));
    assert!(
        requests <= 14 && trips <= 7,
        "{requests} requests, {trips} round trips"
    );
    let (requests, trips) = cost(&lab, &want("a", 1).handle("h2"));
    say(format_args!(
        "existing block: {requests} requests in {trips} round trips"
    ));
    assert!(
        requests <= 8 && trips <= 4,
        "{requests} requests, {trips} round trips"
    );
    let known = cost(&lab, &want("a", 1).handle("h3").snapshot(lab.snapshot("a")));
    assert_eq!(
        known,
        (3, 3),
        "with a snapshot: GET block, POST handle, PUT block"
    );
    let again = cost(&lab, &want("a", 1).handle("h3").snapshot(lab.snapshot("a")));
    assert_eq!(again, (5, 5), "an existing handle needs two more requests");
    let before = lab.store.requests();
    block_on(lab.ipam.utilization(&[])).expect("read");
    assert_eq!(lab.requests_since(&before), 3, "utilization");
}

/// IPv4 and IPv6 share what can be shared: the first read, and the write that creates the handle.
#[test]
fn addresses_of_both_families_need_few_requests() {
    let lab = Lab::new(&["10.0.0.0/24", "fd00::/120", "fd01::/120"], &["a"]);
    // The host also has a block in an IPv6 pool that the requests do not name.
    let pools = [net("fd01::/120")];
    lab.ips(&AutoAssign::new("a", Use::Workload).v6(1));
    let request = |handle: &str| {
        let both = want("a", 1).v6(1).handle(handle);
        both.pools(Family::V6, &pools)
    };
    block_on(lab.ipam.auto_assign(&request("h1"))).expect("assigned");
    let (got, requests, trips) = counted(&lab, lab.ipam.auto_assign(&request("h2")));
    let got = got.expect("assigned");
    assert!(got.v4.is_some_and(|g| g.ips.len() == 1) && got.v6.is_some_and(|g| g.ips.len() == 1));
    say(format_args!(
        "existing blocks of both families: {requests} requests in {trips} round trips"
    ));
    assert!(
        requests <= 10 && trips <= 5,
        "{requests} requests, {trips} round trips"
    );
    assert_eq!(lab.count("h2"), Some(2));
    lab.assert_clean();
}

/// The lists that decide about a new IPv4 block serve the IPv6 block, too.
#[test]
fn first_blocks_of_both_families_need_few_requests() {
    let lab = Lab::new(&["10.0.0.0/24", "fd00::/120"], &["a"]);
    let request = want("a", 1).v6(1).handle("h");
    let (got, requests, trips) = counted(&lab, lab.ipam.auto_assign(&request));
    let got = got.expect("assigned");
    assert!(got.v4.is_some_and(|g| g.ips.len() == 1) && got.v6.is_some_and(|g| g.ips.len() == 1));
    say(format_args!(
        "first blocks of both families: {requests} requests in {trips} round trips"
    ));
    assert!(
        requests <= 20 && trips <= 14,
        "{requests} requests, {trips} round trips"
    );
    lab.assert_clean();
}

/// Reads that do not depend on each other run at once.
#[test]
fn operations_on_one_address_need_few_round_trips() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    let ips = lab.ips(&want("a", 12).handle("h"));
    let trips = |what: &str, most, (requests, trips): (u64, usize)| {
        say(format_args!(
            "{what}: {requests} requests in {trips} round trips"
        ));
        assert!(trips <= most, "{what}: {trips} round trips");
    };
    let (got, requests, n) = counted(&lab, lab.ipam.ips_by_handle("h"));
    assert_eq!(got.expect("read").map(|ips| ips.len()), Some(12));
    trips("addresses in three blocks", 2, (requests, n));
    let (got, requests, n) = counted(&lab, lab.ipam.assignment_attributes(ips[0]));
    got.expect("allocated");
    trips("attributes of an address", 2, (requests, n));
    let update = OwnerUpdate::default();
    let (got, requests, n) = counted(&lab, lab.ipam.set_owner_attributes(ips[0], "h", &update));
    got.expect("set");
    trips("owners of an address", 3, (requests, n));
    let free = AssignIp::new("10.0.0.200".parse().expect("an address"), "a");
    let (got, requests, n) = counted(&lab, lab.ipam.assign_ip(&free));
    got.expect("assigned");
    trips("a given address in a new block", 7, (requests, n));
    let block = "10.0.0.200/30".parse().expect("a CIDR");
    let (got, requests, n) = counted(&lab, lab.ipam.release_affinity(block, "a", false));
    got.expect("released");
    trips("affinity of a block", 6, (requests, n));
    let block = "10.0.0.240/30".parse().expect("a CIDR");
    let (got, requests, n) = counted(&lab, lab.ipam.claim_affinity(block, "a"));
    assert_eq!(got.expect("claimed").claimed.len(), 1);
    trips("claim of a block", 4, (requests, n));
}

#[test]
fn a_host_is_removed_several_blocks_at_a_time() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    lab.put_blocks(40, 4, |_| "a".into());
    let mut call = pin!(lab.ipam.remove_host("a"));
    let mut context = Context::from_waker(Waker::noop());
    let mut at_once = Vec::new();
    loop {
        let before = lab.store.requests();
        let done = call.as_mut().poll(&mut context);
        at_once.push(lab.requests_since(&before));
        if let Poll::Ready(done) = done {
            assert!(done.expect("listed").complete() && lab.blocks().is_empty());
            break;
        }
    }
    assert_eq!(at_once.iter().max(), Some(&16), "{at_once:?}");
}

/// The pool of the blocks no longer selects the node.
#[test]
fn a_release_reads_each_node_once() {
    for by_handle in [false, true] {
        let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
        let ips = lab.ips(&want("a", 40).handle("h"));
        lab.change_pool("10.0.0.0/24", |pool| pool.node_selector = "has(x)".into());
        let reads = || lab.store.requests().get(&(Verb::Get, "Node")).copied();
        let before = reads().unwrap_or_default();
        if by_handle {
            block_on(lab.ipam.release_by_handle(&HandleId::new("h"))).expect("released");
        } else {
            let releases: Vec<Release> = ips.into_iter().map(Release::anything).collect();
            let _ = block_on(lab.ipam.release_ips(&releases)).expect("released");
        }
        assert_eq!(lab.blocks(), []);
        assert_eq!(reads().unwrap_or_default() - before, 1);
    }
}

/// Two full blocks are read one by one. Then all blocks are listed, which shows where there is
/// room.
#[test]
fn reads_few_full_blocks_of_a_host() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    assert_eq!(lab.ips(&want("a", 12)).len(), 12);
    let reads = || {
        lab.store
            .requests()
            .get(&(Verb::Get, "IPAMBlock"))
            .copied()
            .unwrap_or(0)
    };
    let before = reads();
    assert_eq!(lab.ips(&want("a", 1)).len(), 1);
    assert_eq!((lab.blocks().len(), reads() - before), (4, 2));
}

#[test]
fn concurrent_assignments_need_few_requests() {
    let hosts: Vec<String> = (0..8).map(|n| format!("host-{n}")).collect();
    let lab = Lab::new(
        &["10.0.0.0/16"],
        &hosts.iter().map(String::as_str).collect::<Vec<_>>(),
    );
    let requests: Vec<_> = (0..400)
        .map(|n| want(&hosts[n % 8], 1).handle(&format!("handle-{n}")))
        .collect();
    let before = lab.store.requests();
    let got = block_on(join_all(requests.iter().map(|r| lab.ipam.auto_assign(r))));
    let cost = lab.requests_since(&before);
    say(format_args!("400 at once on 8 hosts: {cost} requests"));
    let ips: BTreeSet<_> = got
        .into_iter()
        .flat_map(|g| g.expect("assigned").v4.expect("requested").ips)
        .collect();
    assert_eq!(ips.len(), 400);
    assert!(cost <= 1_600, "{cost} requests: {:?}", lab.store.requests());
    assert_eq!(
        lab.blocks().len(),
        8,
        "no host claims a second block while its first has room"
    );
    lab.assert_clean();
}

/// Assigns one address per handle to host `a`, and returns the releases of exactly these
/// allocations.
fn assigned(lab: &Lab, handles: &[String]) -> Vec<Release> {
    let calls: Vec<_> = handles
        .iter()
        .map(|h| want("a", 1).handle(h).max_blocks(100))
        .collect();
    let got = block_on(join_all(calls.iter().map(|r| lab.ipam.auto_assign(r))));
    let ips = got
        .into_iter()
        .map(|g| g.expect("assigned").v4.expect("requested").ips[0].addr());
    ips.zip(handles)
        .map(|(ip, handle)| exact(lab, ip, handle))
        .collect()
}

fn exact(lab: &Lab, ip: IpAddr, handle: &str) -> Release {
    let block = lab.block_of(ip);
    Release::exact(
        ip,
        Some(handle),
        block.seq_of(block.cidr.ordinal(ip).expect("inside")),
        Some(block.cidr),
    )
}

#[test]
fn a_release_of_1920_addresses_needs_few_requests() {
    let lab = Lab::new(&["10.0.0.0/16"], &["a"]);
    let handles: Vec<String> = (0..1_920).map(|n| format!("h{n}")).collect();
    let releases = assigned(&lab, &handles);
    let blocks = lab.blocks().len();
    let before = lab.store.requests();
    let report = block_on(lab.ipam.release_ips(&releases)).expect("released");
    assert!(
        report.outcomes.len() == 1_920 && report.outcomes.values().all(|o| *o == Outcome::Released)
    );
    let requests = lab.requests_since(&before);
    say(format_args!(
        "release of 1920 addresses in {blocks} blocks: {requests} requests"
    ));
    assert!(
        requests <= 2_200,
        "{requests} requests: {:?}",
        lab.store.requests()
    );
    lab.assert_clean();
}

/// A list of all handles serves later calls too, except for allocations newer than the list: their
/// handles are read individually.
#[test]
fn later_releases_use_the_listed_handles() {
    let lab = Lab::new(&["10.0.0.0/16"], &["a"]);
    let handles: Vec<String> = (0..600).map(|n| format!("h{n:03}")).collect();
    let mut releases = assigned(&lab, &handles);
    let mut known = KnownHandles::default();
    known.expect(releases[1..].to_vec());
    let mut release = |some: &[Release]| {
        let before = lab.store.requests();
        let report =
            block_on(lab.ipam.release_ips_with_handles(some, &mut known)).expect("released");
        assert!(
            report.outcomes.values().all(|o| *o == Outcome::Released)
                && report.handles_behind.is_empty(),
            "{report:?}"
        );
        let cost = |verb| {
            lab.store
                .requests()
                .get(&(verb, "IPAMHandle"))
                .unwrap_or(&0)
                - before.get(&(verb, "IPAMHandle")).unwrap_or(&0)
        };
        (cost(Verb::List), cost(Verb::Get), cost(Verb::Delete))
    };
    assert_eq!(
        release(&releases[..1]),
        (1, 0, 1),
        "one list: 599 more releases are expected"
    );
    assert_eq!(release(&releases[1..11]), (0, 0, 10));
    // The next handle is released and allocated again, so its listed object is stale.
    let next = handles[11].clone();
    block_on(lab.ipam.release_by_handle(&HandleId::new(&next))).expect("released");
    let again = block_on(
        lab.ipam
            .auto_assign(&want("a", 1).handle(&next).max_blocks(100)),
    )
    .expect("assigned");
    releases[11] = exact(&lab, again.v4.expect("requested").ips[0].addr(), &next);
    assert_eq!(release(&releases[11..12]), (0, 1, 1));
    assert_eq!(release(&releases[12..]), (0, 0, 588));
    lab.assert_clean();
}

/// Returns how often a release lists handles, and how many it reads by name.
fn handle_reads(lab: &Lab, releases: &[Release], known: &mut KnownHandles) -> [u64; 2] {
    let so_far = |verb| {
        let requests = lab.store.requests();
        requests.get(&(verb, "IPAMHandle")).copied().unwrap_or(0)
    };
    let lists = so_far(Verb::List);
    let gets = so_far(Verb::Get);
    let report = block_on(lab.ipam.release_ips_with_handles(releases, known)).expect("released");
    let is_released = |outcome: &Outcome| *outcome == Outcome::Released;
    assert!(report.outcomes.values().all(is_released), "{report:?}");
    [so_far(Verb::List) - lists, so_far(Verb::Get) - gets]
}

#[test]
fn handles_are_listed_again_only_for_a_hundredth_of_them() {
    let lab = Lab::new(&["10.0.0.0/16"], &["a"]);
    let leaks = |number| {
        let handles: Vec<String> = (0..number).map(|n| format!("h{n}")).collect();
        assigned(&lab, &handles)
    };
    let first = leaks(500);
    let mut other = lab.store.rows::<HandleKind>().remove(0);
    for n in first.len()..50_100 {
        other.value.id = format!("other{n}");
        other.key = HandleId::new(&other.value.id);
        lab.store.put(other.clone(), false);
    }
    let known = &mut KnownHandles::default();
    assert_eq!(handle_reads(&lab, &first, known), [1, 0]);
    let second = leaks(500);
    assert!(!known.may_list(&second, 0) && known.may_list(&second, 1));
    assert_eq!(handle_reads(&lab, &second, known), [0, 500]);
    assert_eq!(handle_reads(&lab, &leaks(501), known), [1, 0]);
}

#[test]
fn a_listed_handle_with_two_addresses_is_deleted() {
    let lab = Lab::new(&["10.0.0.0/16"], &["a"]);
    let handles: Vec<String> = (0..500).map(|n| format!("h{n}")).collect();
    let mut releases = assigned(&lab, &handles);
    releases.extend(assigned(&lab, &handles[..1]));
    let known = &mut KnownHandles::default();
    assert_eq!(handle_reads(&lab, &releases, known), [1, 0]);
    assert_eq!(lab.store.rows::<HandleKind>().len(), 0);
}

#[test]
fn announced_releases_that_are_done_cause_no_further_list() {
    let lab = Lab::new(&["10.0.0.0/16"], &["a"]);
    let handles: Vec<String> = (0..500).map(|n| format!("h{n}")).collect();
    let releases = assigned(&lab, &handles);
    let known = &mut KnownHandles::default();
    known.expect(releases.clone());
    assert_eq!(handle_reads(&lab, &releases, known), [1, 0]);
    let further = assigned(&lab, &["further".into()]);
    assert_eq!(handle_reads(&lab, &further, known), [0, 1]);
}

/// `datastore.maxInFlight` limits the number of concurrent writes.
#[test]
fn limits_the_number_of_concurrent_writes() {
    let trips = [1, 16].map(|n| {
        let lab = Lab::new(&["10.0.0.0/16"], &["a"]);
        let handles: Vec<String> = (0..32).map(|n| format!("h{n}")).collect();
        let releases = assigned(&lab, &handles);
        let ipam = lab.ipam.clone().with_in_flight(n);
        let (report, _, trips) = counted(&lab, ipam.release_ips(&releases));
        assert!(
            report
                .expect("released")
                .outcomes
                .values()
                .all(|o| *o == Outcome::Released)
        );
        lab.assert_clean();
        trips
    });
    // 32 handles are read and decremented, one round trip each, plus a few for the block.
    assert!(trips[0] >= 64 && trips[1] < 40, "{trips:?}");
}
