//! Moves of an address to another handle.

use super::*;

fn move_to(lab: &Lab, to: &str, owner: &str, max: Option<u32>) -> Result<(), Error> {
    block_on(
        lab.ipam
            .move_ip_to_handle(ip("10.0.0.1"), to, &r(owner), max),
    )
    .map(|behind| assert_eq!(behind, None))
}

#[test]
fn moving_an_address_changes_its_handle_and_sequence_number() {
    let lab = with(Some("a"), None);
    let before = lab.block("10.0.0.0/26").expect("found");
    move_to(&lab, "new", "a", None).expect("moved");
    let after = lab.block("10.0.0.0/26").expect("found");
    assert_eq!((after.seq_of(1), after.seq), (before.seq, before.seq + 1));
    assert_eq!((lab.count(H), lab.count("new")), (None, Some(1)));
    assert_owners(&lab, Some("a"), None);
    assert_eq!(
        move_to(&lab, "new", "a", None),
        Ok(()),
        "a repeated move is no error"
    );
    assert_eq!(lab.block("10.0.0.0/26"), Some(after));
    lab.assert_clean();
}

#[test]
fn moving_an_address_reports_a_count_that_it_could_not_lower() {
    let lab = with(Some("a"), None);
    let row = row_name::<HandleKind>(&HandleId::new(H));
    lab.faulty.fail_once(row, StoreError::Invalid("no".into()));
    let moved = block_on(
        lab.ipam
            .move_ip_to_handle(ip("10.0.0.1"), "new", &r("a"), None),
    );
    let behind = moved.expect("moved").expect("a reason");
    assert_eq!(
        behind,
        "h: failed to write the object: rejected by the datastore: no"
    );
    assert_eq!((lab.count(H), lab.count("new")), (Some(1), Some(1)));
}

/// Another client moves the address to the same handle at the same time. The handle then counts the
/// address twice, and the count cannot be lowered.
#[test]
fn moving_an_address_reports_a_count_of_the_new_handle_that_stays_too_high() {
    let lab = with(Some("a"), None);
    let at = ip("10.0.0.1");
    let owner = r("a");
    let mut call = pin!(lab.ipam.move_ip_to_handle(at, "new", &owner, None));
    go_until(&mut call, || lab.count("new") == Some(1));
    let other = lab.client();
    let moved = block_on(other.move_ip_to_handle(at, "new", &owner, None));
    assert_eq!((moved, lab.count("new")), (Ok(None), Some(2)));
    let row = row_name::<HandleKind>(&HandleId::new("new"));
    lab.faulty.fail_once(row, StoreError::Invalid("no".into()));
    let behind = "new: failed to write the object: rejected by the datastore: no";
    assert_eq!(block_on(call), Ok(Some(behind.into())));
    let handle = read(&lab, "10.0.0.1").expect("assigned").handle;
    assert_eq!(
        (handle.as_deref(), lab.count(H), lab.count("new")),
        (Some("new"), None, Some(2))
    );
}

/// Another client moves the address to a third handle, whose count this call does not lower.
#[test]
fn moving_an_address_reports_the_handle_that_the_address_left_during_the_call() {
    let lab = with(Some("a"), None);
    let at = ip("10.0.0.1");
    let owner = r("a");
    let mut call = pin!(lab.ipam.move_ip_to_handle(at, "new", &owner, None));
    go_until(&mut call, || lab.count("new") == Some(1));
    let other = lab.client();
    let moved = block_on(other.move_ip_to_handle(at, "third", &owner, None));
    assert_eq!(moved, Ok(None));
    let behind = "third: the address left this handle during the call";
    assert_eq!(block_on(call), Ok(Some(behind.into())));
    assert_eq!(
        [H, "third", "new"].map(|handle| lab.count(handle)),
        [None, Some(1), Some(1)]
    );
}

#[test]
fn refuses_to_move_an_address_of_another_owner_or_beyond_the_handle_limit() {
    let lab = with(Some("a"), None);
    assert_eq!(
        move_to(&lab, "new", "b", None),
        Err(Error::OtherOwner(ip("10.0.0.1"), "active"))
    );
    block_on(
        lab.ipam
            .assign_ip(&AssignIp::new(ip("10.0.0.9"), "n").handle("new")),
    )
    .expect("assigned");
    assert_eq!(
        move_to(&lab, "new", "a", Some(1)),
        Err(Error::HandleFull("new".into()))
    );
    let nobody = OwnerRef {
        namespace: String::new(),
        name: "pod-a".into(),
    };
    let moved = block_on(
        lab.ipam
            .move_ip_to_handle(ip("10.0.0.1"), "new", &nobody, None),
    );
    assert!(matches!(moved, Err(Error::InvalidArgument(_))));
    assert_eq!((lab.count(H), lab.count("new")), (Some(1), Some(1)));
    lab.config(|c| c.cooldown_seconds = 60);
    lab.release(ip("10.0.0.1"));
    assert_eq!(
        move_to(&lab, "new", "a", None),
        Err(Error::InCooldown(ip("10.0.0.1")))
    );
    assert_eq!(lab.count("new"), Some(1));
}
