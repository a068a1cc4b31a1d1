//! Assignment of a given address.

use super::*;

#[test]
fn explicit_addresses_ignore_the_default_block_limit() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    let assign = |text: &str, max| {
        block_on(
            lab.ipam
                .assign_ip(&AssignIp::new(ip(text), "a").max_blocks(max)),
        )
    };
    for n in 0..25 {
        assert_eq!(
            assign(&format!("10.0.0.{}", n * 4), 0),
            Ok(None),
            "the default limit of 20 does not apply"
        );
    }
    assert_eq!(assign("10.0.0.200", 25), Err(Error::BlockLimit(25)));
    assert_eq!(
        assign("10.0.0.1", 25),
        Ok(None),
        "an existing block needs no claim"
    );
    lab.config(|c| (c.strict_affinity, c.auto_allocate_blocks) = (true, false));
    assert_eq!(assign("10.0.0.200", 0), Err(Error::AutoAllocateDisabled));
}

#[test]
fn explicit_addresses_count_only_blocks_of_pools_that_allow_the_use() {
    let lab = Lab::new(&["10.0.0.0/24@30", "20.0.0.0/24@30"], &["a"]);
    for (pool, allowed) in [("10.0.0.0/24", "Workload"), ("20.0.0.0/24", "Tunnel")] {
        lab.change_pool(pool, |pool| pool.allowed_uses = vec![allowed.into()]);
    }
    let assign = |text: &str, intended| {
        let request = AssignIp::new(ip(text), "a").intended_use(intended);
        block_on(lab.ipam.assign_ip(&request.max_blocks(1)))
    };
    assert_eq!(assign("10.0.0.0", Use::Workload), Ok(None));
    assert_eq!(assign("20.0.0.0", Use::Tunnel), Ok(None));
    assert_eq!(assign("10.0.0.4", Use::Workload), Err(Error::BlockLimit(1)));
}

#[test]
fn the_pool_must_allow_the_intended_use_unless_that_is_empty() {
    let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
    let assign = |intended: &str| {
        let request = AssignIp::new(ip("10.0.0.7"), "a").intended_use(intended);
        block_on(lab.ipam.assign_ip(&request))
    };
    assert!(matches!(assign("LoadBalancer"), Err(Error::Pool(_))));
    assert_eq!(assign(""), Ok(None));
}

#[test]
fn assigns_explicit_addresses() {
    let lab = Lab::new(&["192.168.1.0/24", V6], &[]);
    let assign =
        |text: &str, host: &str| block_on(lab.ipam.assign_ip(&AssignIp::new(ip(text), host)));
    assert_eq!(assign("192.168.1.0", "a"), Ok(None), "no node is needed");
    assert_eq!(lab.rows(), ["host:a 192.168.1.0/26 confirmed"]);
    assert_eq!(assign("fd80:24e2:f998:72d6::", "a"), Ok(None));
    assert!(matches!(assign("1.1.1.1", "a"), Err(Error::Pool(_))));
    assert_eq!(
        assign("192.168.1.0", "a"),
        Err(Error::AlreadyAssigned(ip("192.168.1.0")))
    );
    assert_eq!(assign("192.168.1.1", "b"), Ok(None));
    lab.strict(true);
    assert!(matches!(assign("192.168.1.2", "b"), Err(Error::Block(_))));
    assert_eq!(
        lab.block("192.168.1.0/26")
            .map(|b| (b.affinity.clone(), b.in_use().len())),
        Some((Some("host:a".into()), 2))
    );
    lab.assert_clean();
}

#[test]
fn explicit_assignment_retries_conflicts_and_reverts_counts_after_errors() {
    for max in [0, 1] {
        let lab = Lab::new(&["10.0.0.0/26"], &[]);
        block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.1"), "a"))).expect("assigned");
        lab.faulty.race_write(cidr("10.0.0.0/26"));
        block_on(
            lab.ipam.assign_ip(
                &AssignIp::new(ip("10.0.0.2"), "a")
                    .handle("h")
                    .max_per_handle(max),
            ),
        )
        .expect("assigned");
        assert_eq!(lab.count("h"), Some(1));
    }
    let lab = Lab::new(&["10.0.0.0/26"], &[]);
    block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.1"), "b"))).expect("assigned");
    block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.2"), "a"))).expect("in b's block");
    lab.faulty.fail(
        row_name::<HandleKind>(&HandleId::new("h")),
        Some(StoreError::Invalid("no".into())),
    );
    assert!(matches!(
        block_on(
            lab.ipam
                .assign_ip(&AssignIp::new(ip("10.0.0.3"), "a").handle("h"))
        ),
        Err(Error::Store(_))
    ));
    assert!(
        !lab.block("10.0.0.0/26")
            .expect("found")
            .in_use()
            .contains(&ip("10.0.0.3"))
    );
    lab.faulty
        .fail(row_name::<HandleKind>(&HandleId::new("h")), None);
    lab.faulty.fail(
        row_name::<BlockKind>(&cidr("10.0.0.0/26")),
        Some(StoreError::Invalid("no".into())),
    );
    assert_eq!(
        block_on(
            lab.ipam
                .assign_ip(&AssignIp::new(ip("10.0.0.3"), "a").handle("h"))
        ),
        Err(Error::Store(StoreError::Invalid("no".into())))
    );
    assert_eq!(lab.count("h"), None, "the count is reverted");
}

#[test]
fn explicit_assignment_increments_the_sequence_number_of_the_block() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    lab.ips(&want("a", 1));
    let before = lab.block("10.0.0.0/26").expect("found").seq;
    block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.7"), "a"))).expect("assigned");
    let block = lab.block("10.0.0.0/26").expect("found");
    assert_eq!((block.seq_of(7), block.seq), (before, before + 1));
}
