//! No claim creates a block that overlaps another one.

use super::*;

/// Creates a pool of four blocks, where a smaller block of an earlier block size overlaps the
/// first.
fn with_an_older_block() -> Lab {
    let lab = Lab::new(&["10.0.0.0/24"], &["a", "b"]);
    lab.strict(true);
    put_block(&lab, "b", "10.0.0.16/28", 2);
    lab
}

/// All blocks after the free part of the pool has been claimed.
const REMAINING: [&str; 4] = [
    "10.0.0.16/28",
    "10.0.0.64/26",
    "10.0.0.128/26",
    "10.0.0.192/26",
];

#[test]
fn does_not_create_an_overlapping_block() {
    let lab = with_an_older_block();
    assert_eq!(lab.ips(&want("a", 256)).len(), 192);
    assert_eq!(cidrs(&lab), REMAINING);
}

#[test]
fn does_not_create_an_overlapping_block_after_a_lost_claim() {
    let lab = with_an_older_block();
    let request = want("a", 256);
    let mut call = pin!(lab.ipam.auto_assign(&request));
    go_until(&mut call, || lab.rows().len() == 2);
    let claimed = lab
        .store
        .rows::<AffinityKind>()
        .into_iter()
        .find(|r| r.key.0 == host("a"))
        .expect("pending")
        .key
        .1;
    put_block(&lab, "b", &claimed.to_string(), 0);
    assert_eq!(
        block_on(call)
            .expect("assigned")
            .v4
            .expect("requested")
            .ips
            .len(),
        128
    );
    assert_eq!(cidrs(&lab), REMAINING);
}

#[test]
fn does_not_create_an_overlapping_block_after_a_failed_takeover() {
    let lab = with_an_older_block();
    REMAINING[1..]
        .iter()
        .for_each(|c| put_block(&lab, "b", c, 0));
    // Only this block is old enough to be taken over; an address of it is assigned just before.
    put_block(&lab, "b", "10.0.0.64/26", 2);
    let (mut row, _) = lab
        .store
        .peek::<BlockKind>(&cidr("10.0.0.64/26"))
        .expect("found");
    row.value
        .assign(ip("10.0.0.70"), None, &Default::default(), None)
        .expect("free");
    row.value.seq = 1001;
    row.revision = Revision("used".into());
    lab.faulty.race(row);
    assert!(lab.ips(&want("a", 1)).is_empty());
    assert_eq!(cidrs(&lab), REMAINING);
}

#[test]
fn an_explicit_address_creates_no_block_that_overlaps_or_exceeds_its_pool() {
    let lab = Lab::new(&["10.0.0.0/24", "20.0.0.0/28@26"], &["a", "b"]);
    put_block(&lab, "b", "10.0.0.16/28", 2);
    let assign = |at: &str| block_on(lab.ipam.assign_ip(&AssignIp::new(ip(at), "a")));
    let refused = |why: &str| Err(Error::InvalidArgument(why.into()));
    assert_eq!(
        assign("10.0.0.3"),
        refused("block 10.0.0.0/26 overlaps block 10.0.0.16/28")
    );
    assert_eq!(
        assign("20.0.0.3"),
        refused("block 20.0.0.0/26 does not fit into pool 20.0.0.0/28")
    );
    assert_eq!(cidrs(&lab), ["10.0.0.16/28"]);
    assert_eq!(assign("10.0.0.70"), Ok(None));
}

/// While the call creates many blocks, another client creates one of an earlier size.
#[test]
fn a_long_call_creates_no_block_over_that_of_another_client() {
    let pool = net("10.0.0.0/24");
    for assigns in [false, true] {
        let lab = Lab::new(&["10.0.0.0/24@30"], &["a", "b"]);
        let request = want("a", 256).max_blocks(64);
        let mut call = pin!(async {
            if assigns {
                lab.ipam.auto_assign(&request).await.map(drop)
            } else {
                lab.ipam.claim_affinity(pool, "a").await.map(drop)
            }
        });
        go_until(&mut call, || lab.blocks().len() == 16);
        let mut order = if assigns {
            BlockOrder::new(pool, 30, "a", 0)
        } else {
            BlockOrder::ascending(pool, 30)
        };
        let later = order.nth(40).expect("one of 64").net().network();
        let theirs = IpNet::new(later, 28).expect("a prefix").trunc();
        put_block(&lab, "b", &theirs.to_string(), 0);
        assert_eq!(block_on(call).is_ok(), assigns, "a claim needs all blocks");
        lab.assert_clean();
    }
}
