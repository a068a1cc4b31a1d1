//! Assignment of a given address in a block that has no owner.

use futures::executor::block_on;
use ipam::model::{AffinityKind, BlockKind};
use ipam::{AssignIp, Block, Error, Owner, Release};
use ipam_lab::{Lab, cidr, ip, want, windows};

const BLOCK: &str = "10.0.0.0/30";

/// Takes the owner away from the only block.
fn abandon(lab: &Lab) {
    let block = lab.block(BLOCK).expect("a block");
    let key = (Owner::Host("a".into()), cidr(BLOCK));
    lab.store.take::<AffinityKind>(&key);
    lab.put::<BlockKind>(
        cidr(BLOCK),
        Block {
            affinity: None,
            ..block
        },
    );
}

#[test]
fn a_block_is_kept_if_it_is_too_small_for_the_reserve_of_the_host() {
    let lab = Lab::new(&["10.0.0.0/30@30"], &["b"]);
    lab.put_blocks(1, 4, |_| "a".into());
    abandon(&lab);
    let request = AssignIp::new(ip("10.0.0.1"), "b").reserve(windows());
    let refused = block_on(lab.ipam.assign_ip(&request));
    assert!(
        matches!(refused, Err(Error::InvalidArgument(_))),
        "{refused:?}"
    );
    assert_eq!(lab.blocks().len(), 1);
}

#[test]
fn a_block_is_claimed_once_the_cooldown_of_its_addresses_is_over() {
    let lab = Lab::new(&["10.0.0.0/30@30"], &["a", "b"]);
    lab.config(|config| config.cooldown_seconds = 60);
    let used = lab.ips(&want("a", 1))[0];
    let _ = block_on(lab.ipam.release_ips(&[Release::anything(used)])).expect("released");
    abandon(&lab);
    let owner = || lab.block(BLOCK).expect("a block").owner();
    let other = if used == ip("10.0.0.1") {
        "10.0.0.2"
    } else {
        "10.0.0.1"
    };
    lab.wait(59);
    block_on(lab.ipam.assign_ip(&AssignIp::new(ip(other), "b"))).expect("assigned");
    assert_eq!(owner(), None, "the block is not empty yet");
    lab.release(ip(other));
    lab.wait(61);
    block_on(lab.ipam.assign_ip(&AssignIp::new(used, "b"))).expect("assigned");
    assert_eq!(owner(), Some(Owner::Host("b".into())));
}
