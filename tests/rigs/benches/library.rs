//! CPU time of library calls in large clusters: `cargo bench -p ipam-rigs --bench library`. The store is in memory,
//! so the figures include copying what a call lists.

use divan::{Bencher, black_box};
use futures::executor::block_on;
use futures::future::join_all;
use ipam::{AutoAssign, Release, Use};
use ipam_tests::lab::{Lab, want};

fn main() {
    divan::main();
}

/// A host without a block asks for an address while every block of every other host is full.
#[divan::bench(args = [false, true], sample_count = 20, sample_size = 1)]
fn full_pool_of_4096_blocks(bencher: Bencher<'_, '_>, strict: bool) {
    let lab = Lab::new(&["10.0.0.0/18@30"], &["new"]);
    lab.strict(strict);
    lab.put_blocks(4096, 0, |n| format!("node-{}", n % 100));
    let request = want("new", 1).handle("h");
    bencher.bench_local(|| black_box(lab.assign(&request)));
}

/// The calls take turns and share what the first one reads.
#[divan::bench(args = [1, 100], sample_count = 5, sample_size = 1)]
fn calls_at_once_on_a_full_pool(bencher: Bencher<'_, '_>, calls: usize) {
    let lab = Lab::new(&["10.0.0.0/18@30"], &["new"]);
    lab.put_blocks(4096, 0, |n| format!("node-{}", n % 100));
    let request = want("new", 1).handle("h");
    let all = || join_all((0..calls).map(|_| lab.ipam.auto_assign(&request)));
    bencher.bench_local(|| black_box(block_on(all())));
}

/// All 4 000 blocks of a host are full, so it claims another one.
#[divan::bench(sample_count = 10, sample_size = 1)]
fn host_with_4000_full_blocks(bencher: Bencher<'_, '_>) {
    let full = || {
        let lab = Lab::new(&["10.0.0.0/18@30"], &["a"]);
        lab.put_blocks(4000, 0, |_| "a".into());
        lab
    };
    let request = want("a", 1).max_blocks(5000);
    bencher
        .with_inputs(full)
        .bench_local_refs(|lab| lab.ips(&request));
}

/// Each of 12 hosts claims its first block of a pool of which half is reserved.
#[divan::bench(sample_count = 20, sample_size = 1)]
fn first_blocks_of_a_half_reserved_ipv6_pool(bencher: Bencher<'_, '_>) {
    let hosts: Vec<String> = (0..12).map(|n| format!("host-{n}")).collect();
    let names: Vec<&str> = hosts.iter().map(String::as_str).collect();
    let reserved = || {
        let lab = Lab::new(&["fd00::/64"], &names);
        lab.reserve("half", &["fd00::/65"]);
        lab
    };
    bencher.with_inputs(reserved).bench_local_refs(|lab| {
        for host in &hosts {
            lab.ips(&AutoAssign::new(host, Use::Workload).v6(1));
        }
    });
}

/// The block of each address is not known to the caller.
#[divan::bench(args = [10_000, 100_000], sample_count = 5, sample_size = 1)]
fn release_without_blocks(bencher: Bencher<'_, '_>, addresses: u32) {
    let assigned = || {
        let lab = Lab::new(&["10.0.0.0/8"], &["a"]);
        lab.put_large_blocks(addresses.div_ceil(64));
        let ips = (0..addresses).map(|n| std::net::Ipv4Addr::from(0x0a00_0000 + n).into());
        let releases: Vec<Release> = ips.map(Release::anything).collect();
        (lab, releases)
    };
    bencher
        .with_inputs(assigned)
        .bench_local_refs(|(lab, releases)| block_on(lab.ipam.release_ips(releases)));
}
