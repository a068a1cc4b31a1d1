//! Blocks in an unusual state: over another block, as after a pool was created again with another
//! block size, or without a sequence number for further allocations.

use futures::executor::block_on;
use ipam::model::BlockKind;
use ipam::{AssignIp, Block, Error};
use ipam_lab::{Lab, cidr, net, want};

/// Block of host `a`.
const BLOCK: &str = "10.0.0.0/26";
/// Older block that covers a quarter of it.
const OLD: &str = "10.0.0.16/28";

/// An empty block of another host is deleted and created again when it is taken over, and no block
/// may be created over another one.
#[test]
fn a_block_that_overlaps_another_one_is_not_taken_over() {
    for undecodable in [true, false] {
        let lab = Lab::new(&[BLOCK], &["a", "b"]);
        block_on(lab.ipam.claim_affinity(net(BLOCK), "a")).expect("claimed");
        let mut old = Block::new(cidr(OLD), None, 1000).expect("fits");
        old.affinity = Some("host:a".into());
        lab.put::<BlockKind>(cidr(OLD), old);
        if undecodable {
            lab.spoil(OLD);
        }
        lab.strict(true);
        lab.wait(600);
        let before = lab.blocks();
        let got = lab.assign(&want("b", 1)).expect("no error").v4;
        assert_eq!(got.expect("requested").ips, []);
        let refused = Err(Error::Overlap(cidr(OLD)));
        assert_eq!(block_on(lab.ipam.claim_affinity(net(BLOCK), "b")), refused);
        assert_eq!(lab.blocks(), before);
    }
}

/// At the highest sequence number, allocations could not be told apart: an outdated release would
/// free the address of a newer owner.
#[test]
fn a_block_without_further_sequence_numbers_assigns_nothing() {
    let lab = Lab::new(&["10.0.0.0/29@30"], &["a"]);
    let used = lab.block_of(lab.ips(&want("a", 1))[0]);
    let last = Block {
        seq: i64::MAX,
        ..used.clone()
    };
    lab.put::<BlockKind>(used.cidr, last);
    let got = lab.ips(&want("a", 1).handle("h"));
    assert!(!used.cidr.net().contains(&got[0]), "{got:?}");
    let free = used.cidr.ip(used.unallocated[0]).expect("inside");
    let refused = block_on(lab.ipam.assign_ip(&AssignIp::new(free, "a")));
    assert!(refused.is_err());
}
