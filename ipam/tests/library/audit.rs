//! The audit of a whole store: the snapshot is compact, the findings equal those of a plain
//! comparison of the objects, and a concurrent write causes no finding.

use std::collections::{BTreeMap, BTreeSet};

use futures::FutureExt as _;
use futures::executor::block_on;
use ipam::UndecodableObject;
use ipam::audit::{
    AuditSnapshot, Finding, FindingKind, MissingKinds, SubjectRow, WantedRows, audit,
};
use ipam::mem::Verb;
use ipam::model::{
    Affinity, AffinityKind, AffinityState, BlockKind, Handle, HandleKind, PoolKind, ReservationKind,
};
use ipam::store::{Kind as _, Revision, Scanned, Table};
use ipam::{
    AutoAssign, Block, BlockCidr, Clock as _, HandleId, Ipam, MemStore, Owner, StoreError,
    SystemClock,
};
use ipam_lab::{Lab, cidr, want};
use proptest::prelude::*;

fn read(lab: &Lab) -> AuditSnapshot {
    block_on(AuditSnapshot::read(
        &lab.faulty,
        Vec::new(),
        MissingKinds::default(),
    ))
    .expect("readable")
}

fn findings(lab: &Lab) -> Vec<Finding> {
    audit(&read(lab), None, lab.clock.now())
}

#[track_caller]
fn assert_found(findings: &[Finding], expected: &[(FindingKind, &str)]) {
    let found = findings.iter().map(|f| (f.kind, f.object.to_string()));
    let expected = expected
        .iter()
        .map(|(kind, object)| (*kind, (*object).into()));
    assert_eq!(found.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
}

fn block(lab: &Lab) -> String {
    lab.store.rows::<BlockKind>()[0].key.to_string()
}

fn handle(id: &str, blocks: &[(&str, i64)]) -> Handle {
    Handle {
        id: id.into(),
        blocks: blocks.iter().map(|(block, n)| (cidr(block), *n)).collect(),
    }
}

/// Returns the library as another process would use it.
fn library(store: &MemStore) -> Ipam<MemStore, SystemClock> {
    Ipam::new(store.clone(), SystemClock)
}

fn assigns(store: &MemStore, args: &AutoAssign) {
    let got = library(store)
        .auto_assign(args)
        .now_or_never()
        .expect("memory never blocks");
    assert_eq!(got.expect("assigned").v4.expect("requested").ips.len(), 1);
}

#[test]
fn lists_each_kind_once() {
    let lab = Lab::with_two_handles();
    let before = lab.store.requests();
    assert_eq!(findings(&lab), []);
    for kind in [
        AffinityKind::NAME,
        HandleKind::NAME,
        BlockKind::NAME,
        PoolKind::NAME,
        ReservationKind::NAME,
    ] {
        let lists = |counts: &BTreeMap<(Verb, &'static str), u64>| {
            counts.get(&(Verb::List, kind)).copied().unwrap_or(0)
        };
        assert_eq!(lists(&lab.store.requests()) - lists(&before), 1, "{kind}");
    }
    let gets = |counts: &BTreeMap<(Verb, &'static str), u64>| {
        counts
            .iter()
            .filter(|((v, _), _)| *v == Verb::Get)
            .map(|(_, n)| n)
            .sum::<u64>()
    };
    assert_eq!(
        gets(&lab.store.requests()),
        gets(&before),
        "without a suspected inconsistency, nothing is read again"
    );
}

#[test]
fn a_scan_returns_every_object_once_and_marks_half_deleted_ones() {
    let lab = Lab::with_two_handles();
    lab.put::<HandleKind>(HandleId::new("half"), handle("half", &[]));
    let row = lab
        .store
        .take::<HandleKind>(&HandleId::new("half"))
        .expect("found");
    lab.store.put::<HandleKind>(row, true);
    let mut seen = Vec::new();
    block_on(Table::<HandleKind>::scan(&lab.store, &mut |s| seen.push(s))).expect("scanned");
    let live = seen.iter().filter_map(|s| {
        if let Scanned::Row(r) = s {
            Some(r.key.as_str())
        } else {
            None
        }
    });
    let half = seen.iter().filter_map(|s| {
        if let Scanned::HalfDeleted(r) = s {
            Some(r.key.as_str())
        } else {
            None
        }
    });
    assert_eq!(
        (
            live.collect::<Vec<_>>(),
            half.collect::<Vec<_>>(),
            seen.len()
        ),
        (vec!["h", "other"], vec!["half"], 3)
    );
}

/// A list whose pages expire restarts: objects read before the restart are discarded.
#[test]
fn a_restarted_scan_gives_the_same_findings() {
    let lab = Lab::with_two_handles();
    lab.put::<HandleKind>(HandleId::new("h"), handle("h", &[(&block(&lab), 3)]));
    lab.put::<HandleKind>(HandleId::new("gone"), handle("gone", &[("10.9.0.0/30", 1)]));
    lab.store.take::<HandleKind>(&HandleId::new("other"));
    lab.put::<AffinityKind>(
        (Owner::Host("b".into()), cidr("10.9.0.0/30")),
        Affinity {
            state: AffinityState::Confirmed,
            indexed: true,
        },
    );
    let want = findings(&lab);
    assert_eq!(
        want.iter().map(|f| f.kind).collect::<Vec<_>>(),
        [
            FindingKind::HandleCount,
            FindingKind::HandleOrphan,
            FindingKind::HandleMissing,
            FindingKind::AffinityWithoutBlock
        ]
    );
    lab.faulty.restart_scan::<AffinityKind>(2);
    lab.faulty.restart_scan::<HandleKind>(1);
    lab.faulty.restart_scan::<BlockKind>(2);
    lab.faulty.restart_scan::<PoolKind>(1);
    lab.faulty.restart_scan::<ReservationKind>(1);
    let snapshot = read(&lab);
    assert_eq!(audit(&snapshot, None, lab.clock.now()), want);
    assert_eq!(snapshot.pools.len(), 1);
}

#[test]
fn a_finding_has_four_fields_for_outputs() {
    let lab = Lab::with_two_handles();
    lab.store.take::<HandleKind>(&HandleId::new("other"));
    let finding = &findings(&lab)[0];
    let want = [
        ("kind", "handle-missing".into()),
        ("severity", "error".into()),
        ("object", "IPAMHandle/other".into()),
        ("message", finding.message.clone()),
    ];
    assert_eq!(finding.fields(), want.into());
}

#[test]
fn a_concurrent_allocation_causes_no_finding() {
    // The handle is created after the handles were listed.
    let lab = Lab::with_two_handles();
    lab.faulty.before_scan::<BlockKind>(|store| {
        assigns(store, &want("a", 1).handle("new"));
    });
    assert_eq!(findings(&lab), []);
    // The count of an existing handle increases.
    lab.faulty.before_scan::<BlockKind>(|store| {
        assigns(store, &want("a", 1).handle("h"));
    });
    assert_eq!(findings(&lab), []);
    // A host claims its first block.
    lab.faulty.before_scan::<BlockKind>(|store| {
        assigns(store, &want("b", 1).handle("b"));
    });
    assert_eq!(findings(&lab), []);
    lab.assert_clean();
}

#[test]
fn a_concurrent_release_causes_no_finding() {
    let lab = Lab::with_two_handles();
    lab.faulty.before_scan::<BlockKind>(|store| {
        let released = library(store)
            .release_by_handle(&HandleId::new("h"))
            .now_or_never()
            .expect("memory never blocks");
        assert_eq!(released.expect("released").ips.len(), 1);
    });
    assert_eq!(findings(&lab), []);
    // A real inconsistency is reported despite concurrent writes.
    lab.store.take::<HandleKind>(&HandleId::new("other"));
    lab.faulty.before_scan::<BlockKind>(|store| {
        assigns(store, &want("a", 1).handle("new"));
    });
    assert_found(
        &findings(&lab),
        &[(FindingKind::HandleMissing, "IPAMHandle/other")],
    );
}

#[test]
fn any_number_of_findings_is_confirmed_with_one_more_list() {
    let lab = Lab::with_two_handles();
    let name = |n: usize| format!("ending-{n}");
    for n in 0..1500 {
        let counted = handle(&name(n), &[(&block(&lab), 1)]);
        lab.put::<HandleKind>(HandleId::new(&name(n)), counted);
    }
    lab.faulty.before_scan::<BlockKind>(move |store| {
        (1..1500).for_each(|n| drop(store.take::<HandleKind>(&HandleId::new(&name(n)))));
    });
    let before = lab.store.requests();
    let want = [(FindingKind::HandleOrphan, "IPAMHandle/ending-0")];
    assert_found(&findings(&lab), &want);
    // Five lists, the handles again, and their block.
    assert_eq!(lab.requests_since(&before), 7);
}

#[test]
fn a_block_that_is_read_again_has_one_entry_for_all_owners_not_asked_for() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    let assign = |n: usize| lab.ips(&want("a", 1).handle(&format!("h{n}")))[0];
    let ips: Vec<_> = (0..40).map(assign).collect();
    let whole = lab.block_of(ips[7]);
    let mut wanted = WantedRows::default();
    wanted.block(whole.cidr, Some(ips[7]));
    let rows = block_on(wanted.read(&lab.store, 0)).expect("readable");
    let row = block_on(rows.block(whole.cidr)).expect("decodable");
    let slim = row.expect("exists").value;
    assert_eq!(slim.attributes.len(), 2);
    assert_eq!(slim.in_use(), whole.in_use());
    let asked = whole.cidr.ordinal(ips[7]).expect("in the block");
    let entry = slim.entry(asked).expect("allocated");
    assert_eq!(entry.handle.as_deref(), Some("h7"));
    assert_eq!(Some(entry), whole.entry(asked));
    let with_handle = slim.allocated().filter(|(_, e)| e.handle.is_some());
    assert_eq!(with_handle.count(), 1);
}

#[test]
fn reports_a_finding_if_its_object_cannot_be_read_again() {
    let lab = Lab::with_two_handles();
    lab.store.take::<HandleKind>(&HandleId::new("other"));
    lab.faulty.fail_reading(
        ipam_lab::faulty::row_name::<HandleKind>(&HandleId::new("other")),
        StoreError::Unavailable("away".into()),
    );
    assert_found(
        &findings(&lab),
        &[(FindingKind::HandleMissing, "IPAMHandle/other")],
    );
}

fn bad(object: &str, block: Option<&str>, handle: Option<&str>) -> UndecodableObject {
    let (kind, name) = object.split_once('/').expect("a kind and a name");
    UndecodableObject {
        kind: kind.into(),
        name: name.into(),
        message: "spec: is missing".into(),
        block: block.map(cidr),
        handle: handle.map(Into::into),
    }
}

/// A handle object that cannot be decoded exists: it must not be reported as missing or created
/// again.
#[test]
fn undecodable_objects_are_findings_and_suppress_those_that_depend_on_them() {
    let lab = Lab::with_two_handles();
    lab.store.take::<HandleKind>(&HandleId::new("other"));
    lab.faulty
        .bad::<HandleKind>(bad("IPAMHandle/other", None, Some("other")));
    assert_found(
        &findings(&lab),
        &[(FindingKind::BadObject, "IPAMHandle/other")],
    );
    // Both handles are missing, and one object without a readable name exists.
    lab.store.take::<HandleKind>(&HandleId::new("h"));
    assert_found(
        &findings(&lab),
        &[
            (FindingKind::HandleMissing, "IPAMHandle/h"),
            (FindingKind::BadObject, "IPAMHandle/other"),
        ],
    );
    lab.faulty
        .bad::<HandleKind>(bad("IPAMHandle/?", None, None));
    assert_found(
        &findings(&lab),
        &[
            (FindingKind::BadObject, "IPAMHandle/?"),
            (FindingKind::BadObject, "IPAMHandle/other"),
        ],
    );
    // An object that the caller could not decode is reported once, as the scan saw it.
    let given = vec![
        bad("IPAMHandle/other", None, Some("other")),
        bad("Pod/ns/p", None, None),
    ];
    let snapshot = block_on(AuditSnapshot::read(
        &lab.faulty,
        given,
        MissingKinds::default(),
    ))
    .expect("readable");
    assert_eq!(
        snapshot
            .bad
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>(),
        ["IPAMHandle/?", "IPAMHandle/other", "Pod/ns/p"]
    );
}

/// A block whose CIDR cannot be decoded may be the block that seems to be missing.
#[test]
fn a_block_with_an_invalid_cidr_suppresses_findings_on_missing_blocks() {
    let lab = Lab::with_two_handles();
    lab.put::<HandleKind>(HandleId::new("gone"), handle("gone", &[("10.9.0.0/30", 1)]));
    lab.put::<HandleKind>(HandleId::new("h"), handle("h", &[(&block(&lab), 3)]));
    lab.put::<AffinityKind>(
        (Owner::Host("b".into()), cidr("10.9.0.0/30")),
        Affinity {
            state: AffinityState::Confirmed,
            indexed: true,
        },
    );
    lab.faulty
        .bad::<BlockKind>(bad("IPAMBlock/10-9-0-0-30", None, None));
    let found = findings(&lab);
    assert_found(
        &found,
        &[
            (FindingKind::HandleCount, "IPAMHandle/h"),
            (FindingKind::BadObject, "IPAMBlock/10-9-0-0-30"),
        ],
    );
    assert!(
        matches!(&found[0].subject, Some(s) if s.row == SubjectRow::Handle(HandleId::new("h"),
            vec![cidr(&block(&lab))]))
    );
}

#[test]
fn does_not_check_kinds_that_are_missing_or_not_served() {
    let lab = Lab::with_two_handles();
    for name in ["h", "other"] {
        lab.store.take::<HandleKind>(&HandleId::new(name));
    }
    lab.put::<AffinityKind>(
        (Owner::Host("b".into()), cidr("10.9.0.0/30")),
        Affinity {
            state: AffinityState::Confirmed,
            indexed: true,
        },
    );
    let with = |missing| {
        audit(
            &block_on(AuditSnapshot::read(&lab.faulty, Vec::new(), missing)).expect("readable"),
            None,
            lab.clock.now(),
        )
    };
    let found = |missing| with(missing).iter().map(|f| f.kind).collect::<Vec<_>>();
    let all = MissingKinds::default();
    let handles = [FindingKind::HandleMissing, FindingKind::HandleMissing];
    assert_eq!(
        found(all),
        [&handles[..], &[FindingKind::AffinityWithoutBlock]].concat()
    );
    assert_eq!(
        found(MissingKinds {
            handles: true,
            ..all
        }),
        [FindingKind::AffinityWithoutBlock]
    );
    assert_eq!(
        found(MissingKinds {
            affinities: true,
            ..all
        }),
        handles
    );
    assert_eq!(
        found(MissingKinds {
            blocks: true,
            ..all
        }),
        handles,
        "an affinity or handle may name a block that is not in the source"
    );
    lab.faulty
        .fail_reading(HandleKind::NAME.into(), StoreError::NotServed("IPAMHandle"));
    assert_eq!(found(all), [FindingKind::AffinityWithoutBlock]);
    lab.faulty.fail_reading(
        ReservationKind::NAME.into(),
        StoreError::NotServed("IPReservation"),
    );
    assert_eq!(found(all), [FindingKind::AffinityWithoutBlock]);
    lab.faulty
        .fail_reading(BlockKind::NAME.into(), StoreError::NotServed("IPAMBlock"));
    let failed = block_on(AuditSnapshot::read(&lab.faulty, Vec::new(), all)).map(drop);
    assert_eq!(failed, Err(StoreError::NotServed("IPAMBlock")));
}

/// Kind, object, message, revision of the object, and affected blocks.
type Compared = (
    FindingKind,
    String,
    String,
    Option<Revision>,
    Vec<BlockCidr>,
);

/// Compares handles with blocks, object by object.
fn plain(store: &MemStore) -> BTreeSet<Compared> {
    let mut held: BTreeMap<HandleId, BTreeMap<BlockCidr, i64>> = BTreeMap::new();
    for row in store.rows::<BlockKind>() {
        for (_, entry) in row.value.allocated() {
            if let Some(handle) = entry.handle.as_deref() {
                *held
                    .entry(HandleId::new(handle))
                    .or_default()
                    .entry(row.key)
                    .or_default() += 1;
            }
        }
    }
    let text = |blocks: &BTreeMap<BlockCidr, i64>| {
        blocks
            .keys()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ")
    };
    let mut found = BTreeSet::new();
    for row in store.rows::<HandleKind>() {
        let (name, truth) = (
            format!("IPAMHandle/{}", row.key),
            held.remove(&row.key).unwrap_or_default(),
        );
        let blocks: Vec<BlockCidr> = row
            .value
            .blocks
            .keys()
            .chain(truth.keys())
            .copied()
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect();
        let seen = Some(row.revision.clone());
        if truth.is_empty() {
            let message = format!(
                "refers to {}, but no address is allocated to this handle",
                text(&row.value.blocks)
            );
            found.insert((FindingKind::HandleOrphan, name, message, seen, blocks));
            continue;
        }
        for block in &blocks {
            let [counted, there] =
                [&row.value.blocks, &truth].map(|counts| counts.get(block).copied().unwrap_or(0));
            if counted != there {
                let noun = if counted == 1 { "address" } else { "addresses" };
                let message =
                    format!("counts {counted} {noun} in block {block}, but the block has {there}");
                found.insert((
                    FindingKind::HandleCount,
                    name.clone(),
                    message,
                    seen.clone(),
                    blocks.clone(),
                ));
            }
        }
    }
    for (handle, blocks) in held {
        let message = format!(
            "does not exist, although addresses in {} are allocated to it",
            text(&blocks)
        );
        found.insert((
            FindingKind::HandleMissing,
            format!("IPAMHandle/{handle}"),
            message,
            None,
            blocks.into_keys().collect(),
        ));
    }
    found
}

/// Generates five blocks of four addresses, each allocated to one of six handles or free, and
/// handle objects with arbitrary counts.
fn any_store() -> impl Strategy<Value = MemStore> {
    let blocks = proptest::collection::vec(
        proptest::collection::vec(proptest::option::of(0..6u8), 4),
        5,
    );
    let rows = proptest::collection::btree_map(
        0..7u8,
        proptest::collection::btree_map(0..6u8, 0..4i64, 0..4),
        0..7,
    );
    (blocks, rows).prop_map(|(blocks, rows)| {
        let lab = Lab::default();
        let at = |n: usize| cidr(&format!("10.0.0.{}/30", 4 * n));
        for (n, slots) in blocks.iter().enumerate() {
            let mut block = Block::new(at(n), None, 7).expect("fits");
            for (ordinal, handle) in (0u32..).zip(slots) {
                if let Some(handle) = handle {
                    block
                        .assign(
                            at(n).ip(ordinal).expect("inside"),
                            Some(&format!("h{handle}")),
                            &Default::default(),
                            None,
                        )
                        .expect("free");
                }
            }
            lab.put::<BlockKind>(at(n), block);
        }
        for (handle, counts) in rows {
            let blocks = counts
                .into_iter()
                .map(|(block, n)| (at(block.into()), n))
                .collect();
            lab.put::<HandleKind>(
                HandleId::new(&format!("h{handle}")),
                Handle {
                    id: format!("h{handle}"),
                    blocks,
                },
            );
        }
        lab.store.clone()
    })
}

proptest! {
    #[test]
    fn the_audit_finds_the_same_as_a_plain_comparison(store in any_store()) {
        let snapshot = block_on(AuditSnapshot::read(&store, Vec::new(),
            MissingKinds::default())).expect("readable");
        let found = snapshot.findings.iter().filter_map(|f| {
            let subject = f.subject.as_ref()?;
            let SubjectRow::Handle(_, blocks) = &subject.row else { return None };
            Some((f.kind, f.object.to_string(), f.message.clone(), subject.seen.clone(),
                blocks.clone()))
        });
        prop_assert_eq!(found.collect::<BTreeSet<_>>(), plain(&store));
    }
}
