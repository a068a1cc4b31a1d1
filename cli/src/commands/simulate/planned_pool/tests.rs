use std::collections::BTreeSet;

use futures::executor::block_on;
use ipam::audit::TunnelPools;
use ipam::model::Config;
use ipam::{MemStore, Owner, Time};
use ipam_diagnosis::placement::{Placement, PlacementResult};

use super::*;

/// Really assigns the addresses of the nodes, one after the other.
fn place(pool: &PlannedPool<'_>) -> BlockSizePlan {
    let empty = pool_figures(&pool.capacity);
    let family = Family::of(pool.cidr);
    let first = host(0).name;
    let mut placement = Placement::new(
        pool.capacity.clone(),
        TunnelPools::default(),
        Time::UNIX_EPOCH,
    );
    for index in 0..pool.plan.nodes {
        for (purpose, wanted) in pool.demand(index) {
            placement.addresses(&host(index), purpose, family, &[], wanted);
        }
    }
    let PlacementResult {
        capacity,
        shortfalls,
    } = placement.finish();
    // The first node has the most pods, and finds nothing to borrow.
    let fits = shortfalls.first().is_none_or(|s| s.node != first);
    let first = Some(Owner::Host(first));
    let blocks_of_first = capacity.block_values().filter(|b| b.owner() == first);
    let max_nodes = (empty.free_blocks).checked_div(blocks_of_first.count() as u128);
    let pod_shortfalls = shortfalls.iter().filter(|s| s.is_of_pods());
    BlockSizePlan {
        addresses_per_block: 1 << (family.bits() - empty.block_size),
        max_nodes: if fits { max_nodes.unwrap_or(0) } else { 0 },
        pods_without_address: pod_shortfalls.map(|s| s.missing).sum(),
        recommended: false,
        pool: pool_figures(&capacity),
        first_failure: shortfalls.into_iter().next(),
    }
}

/// Compares both ways, and returns the result. Spaces separate the `reserved` CIDRs.
fn compare(plan: &Plan, cidr: &str, block_size: u8, reserved: &str) -> BlockSizePlan {
    let net = |text: &str| text.parse::<IpNet>().expect("a CIDR");
    let reserved: Vec<IpNet> = reserved.split_whitespace().map(net).collect();
    let empty = block_on(Capacity::read(&MemStore::new(), Vec::new())).expect("read");
    let mut capacity = empty.with_config(plan.config.clone());
    capacity.reserve(&reserved);
    capacity.put_pool(POOL, ipam_diagnosis::default_pool(net(cidr), block_size));
    let pool = PlannedPool {
        plan,
        cidr: net(cidr),
        reserved: &reserved,
        capacity,
    };
    let counted = pool.count();
    assert_eq!(
        format!("{counted:?}"),
        format!("{:?}", place(&pool)),
        "{} in {cidr} without {reserved:?}",
        plan.describe()
    );
    counted
}

fn plans() -> Vec<Plan> {
    let mut plans = Vec::new();
    for (strict, limit) in [(false, 0), (true, 0), (true, 2)] {
        for (nodes, tunnels) in [(1, 1), (3, 0), (4, 1), (7, 2), (12, 1)] {
            for pods in [0, 2, 29, 48, 61, 64, 130] {
                let config = Config {
                    strict_affinity: strict,
                    max_blocks_per_host: limit,
                    ..Config::default()
                };
                plans.push(Plan {
                    nodes,
                    pods,
                    tunnels,
                    config,
                });
            }
        }
    }
    plans
}

/// Compares all plans in each pool, and requires that they reach every case.
fn compare_all(pools: &[(&str, u8, &str)]) {
    let mut reasons = BTreeSet::new();
    let mut borrowed = 0;
    for plan in plans() {
        for (cidr, block_size, reserved) in pools {
            let result = compare(&plan, cidr, *block_size, reserved);
            borrowed += result.pool.borrowed;
            reasons.extend(result.first_failure.map(|failure| failure.reason));
        }
    }
    // Both limits, strict affinity, and an exhausted pool.
    assert_eq!(reasons.len(), 4, "{reasons:?}");
    assert!(borrowed > 0);
}

#[test]
fn counting_gives_the_result_of_real_assignments() {
    compare_all(&[
        ("10.0.0.0/28", 28, ""),
        ("10.0.0.0/26", 29, ""),
        ("10.0.0.0/26", 31, ""),
        ("10.0.0.0/26", 32, ""),
        ("fd00::/48", 125, ""),
    ]);
}

#[test]
fn counting_passes_over_blocks_that_are_wholly_reserved() {
    compare_all(&[
        ("10.0.0.0/26", 29, "10.0.0.0/29 10.0.0.48/28"),
        ("10.0.0.0/26", 30, "10.0.0.8/31 10.0.0.10/31 10.0.0.8/32"),
        ("10.0.0.0/26", 32, "10.0.0.16/28 10.0.0.63/32"),
        ("10.0.0.0/26", 29, "10.0.0.0/26"),
        ("10.0.0.0/26", 29, "10.0.0.0/8"),
        ("255.255.255.192/26", 29, "255.255.255.224/27"),
        ("fd00::/48", 125, "fd00::/49"),
    ]);
}

/// Here, it matters which node claims which block.
#[test]
fn counting_knows_which_blocks_are_partly_reserved() {
    compare_all(&[
        ("10.0.0.0/28", 28, "10.0.0.4/30"),
        (
            "10.0.0.0/26",
            29,
            "10.0.0.0/30 10.0.0.20/30 10.0.0.24/29 10.0.0.32/31",
        ),
        (
            "10.0.0.0/25",
            29,
            "10.0.0.1/32 10.0.0.7/32 10.0.0.40/32 10.0.0.99/32 10.0.0.127/32",
        ),
        ("10.0.0.0/26", 31, "10.0.0.3/32 10.0.0.4/32 10.0.0.33/32"),
        (
            "fd00::/121",
            124,
            "fd00::8/125 fd00::21/128 fd00::40/123 fd00::7c/126",
        ),
        (
            "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffc0/122",
            125,
            "ffff:ffff:ffff:ffff:ffff:ffff:ffff:fffc/126",
        ),
    ]);
}
