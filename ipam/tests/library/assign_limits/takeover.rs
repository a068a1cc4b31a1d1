//! Empty blocks of other hosts that an assignment takes over.

use super::*;

#[test]
fn takes_over_empty_blocks_of_other_hosts_after_a_minute() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.strict(true);
    let a = lab.ips(&want("a", 1))[0];
    assert!(lab.ips(&want("b", 1)).is_empty());
    lab.release(a);
    lab.wait(58);
    assert!(
        lab.ips(&want("b", 1)).is_empty(),
        "claimed less than a minute ago"
    );
    lab.wait(3);
    assert_eq!(lab.ips(&want("b", 1)).len(), 1);
    assert_eq!(lab.rows(), ["host:b 10.0.0.0/26 confirmed"]);
    lab.assert_clean();
    // A block without a claim time counts as old. It is taken over only if it has assignable
    // addresses.
    let change = |lab: &Lab, change: &dyn Fn(&mut ipam::Block)| {
        let mut b = lab.block("10.0.0.0/26").expect("found");
        change(&mut b);
        b.seq += 1;
        lab.put::<BlockKind>(cidr("10.0.0.0/26"), b);
    };
    lab.release(lab.block("10.0.0.0/26").expect("found").in_use()[0]);
    change(&lab, &|b| b.claim_time = None);
    lab.reserve("all", &["10.0.0.0/24"]);
    assert!(lab.ips(&want("a", 1)).is_empty());
    lab.reserve("all", &[]);
    assert_eq!(lab.ips(&want("a", 1)).len(), 1);
    // An empty block without an owner.
    lab.release(lab.block("10.0.0.0/26").expect("found").in_use()[0]);
    change(&lab, &|b| (b.affinity, b.claim_time) = (None, None));
    lab.store
        .take::<AffinityKind>(&(Owner::Host("a".into()), cidr("10.0.0.0/26")));
    assert_eq!(lab.ips(&want("b", 1)).len(), 1);
    // A block with a cooling address is not taken over.
    lab.config(|c| c.cooldown_seconds = 600);
    lab.release(lab.block("10.0.0.0/26").expect("found").in_use()[0]);
    lab.wait(120);
    assert!(lab.ips(&want("a", 1)).is_empty());
    lab.wait(600);
    assert_eq!(lab.ips(&want("a", 1)).len(), 1);
    lab.assert_clean();
}

#[test]
fn does_not_take_over_a_block_that_is_larger_than_its_pool() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.release(lab.ips(&want("a", 1))[0]);
    lab.wait(61);
    lab.change_pool("10.0.0.0/26", |p| p.cidr = Ok(cidr("10.0.0.0/28").net()));
    assert!(lab.ips(&want("b", 1)).is_empty());
    assert_eq!(lab.rows(), ["host:a 10.0.0.0/26 confirmed"]);
}

#[test]
fn a_failed_takeover_does_not_fail_the_request() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.strict(true);
    lab.release(lab.ips(&want("a", 1))[0]);
    lab.wait(61);
    lab.faulty.fail(
        row_name::<BlockKind>(&cidr("10.0.0.0/26")),
        Some(StoreError::Invalid("no".into())),
    );
    // A definite error on the block of another host does not fail the request, but no address of
    // that block may be assigned.
    let got = lab
        .assign(&want("b", 1))
        .expect("no error")
        .v4
        .expect("requested");
    assert_eq!(
        (got.ips, got.messages),
        (
            Vec::new(),
            vec!["No more free affine blocks and strict affinity enabled".to_owned()]
        )
    );
    assert_eq!(
        lab.blocks(),
        [("10.0.0.0/26".to_owned(), "host:a".to_owned())]
    );
}

#[test]
fn does_not_take_over_a_block_that_is_in_use_again() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.strict(true);
    lab.release(lab.ips(&want("a", 1))[0]);
    lab.wait(61);
    // The owner assigns an address after the block was listed as empty, and before the block is
    // taken over.
    let (mut row, _) = lab
        .store
        .peek::<BlockKind>(&cidr("10.0.0.0/26"))
        .expect("found");
    row.value
        .assign(ip("10.0.0.7"), None, &Default::default(), None)
        .expect("free");
    row.value.seq += 1;
    row.revision = Revision("used again".into());
    lab.faulty.race(row);
    assert!(lab.ips(&want("b", 1)).is_empty());
    let block = lab.block("10.0.0.0/26").expect("found");
    assert_eq!(
        (block.affinity.as_deref(), block.in_use()),
        (Some("host:a"), vec![ip("10.0.0.7")])
    );
}

#[test]
fn takes_over_a_block_that_contains_only_host_reservations() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.strict(true);
    block_on(
        lab.ipam
            .ensure_block(&EnsureBlock::new("a").family(Family::V4, windows())),
    )
    .expect("ensured");
    assert_eq!(lab.block("10.0.0.0/26").expect("found").in_use().len(), 4);
    lab.wait(58);
    assert!(
        lab.ips(&want("b", 1)).is_empty(),
        "claimed less than a minute ago"
    );
    lab.wait(3);
    assert_eq!(
        lab.ips(&want("b", 64)).len(),
        64,
        "the takeover removes the reservations"
    );
    assert_eq!(lab.rows(), ["host:b 10.0.0.0/26 confirmed"]);
}

#[test]
fn does_not_take_over_a_block_that_was_claimed_again() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.strict(true);
    lab.release(lab.ips(&want("a", 1))[0]);
    lab.wait(61);
    // After the list, the owner releases the block and claims it again: the block is still empty,
    // but about to be used.
    let (mut row, _) = lab
        .store
        .peek::<BlockKind>(&cidr("10.0.0.0/26"))
        .expect("found");
    row.value.claim_time = Some(lab.clock.now());
    row.value.seq += 1;
    row.revision = Revision("claimed again".into());
    lab.faulty.race(row);
    assert!(lab.ips(&want("b", 1)).is_empty());
    assert_eq!(lab.rows(), ["host:a 10.0.0.0/26 confirmed"]);
}

#[test]
fn does_not_take_over_a_block_after_the_cooldown_was_extended() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.config(|c| (c.strict_affinity, c.cooldown_seconds) = (true, 60));
    lab.release(lab.ips(&want("a", 1))[0]);
    lab.wait(61);
    let lists = || lab.store.requests()[&(Verb::List, "IPAMBlock")];
    let request = want("b", 1);
    let before = lists();
    let mut call = pin!(lab.ipam.auto_assign(&request));
    go_until(&mut call, || lists() > before);
    // The block was empty according to the configuration that the call has read.
    lab.config(|c| c.cooldown_seconds = 600);
    assert_eq!(
        block_on(call).expect("no error").v4.expect("requested").ips,
        []
    );
    assert_eq!(
        lab.blocks(),
        [("10.0.0.0/26".to_owned(), "host:a".to_owned())]
    );
}
