//! Test vectors computed by Calico: this library must give the same results, except for the
//! deliberate differences that the tests name.

use std::net::IpAddr;

use chrono::{TimeDelta, Utc};
use ipam::block::{Attribute, Block, HandleCheck, ReleaseOption, Released};
use ipam::clock::Time;
use ipam::ids::{HandleId, Owner};
use ipam_accounting::facts::{Attrs, sanitise};
use ipam_accounting::reserved::{reserved_in_cidr, reserved_set};
use ipam_accounting::set::Ranges;
use ipam_lab::data;
use ipnet::IpNet;
use serde_json::{Value, json};

fn now() -> Time {
    chrono::DateTime::<Utc>::UNIX_EPOCH + TimeDelta::days(20_000)
}

fn attrs(v: &Value) -> Attrs {
    serde_json::from_value::<Option<Attrs>>(v.clone())
        .expect("attributes")
        .unwrap_or_default()
}

fn block(v: &Value) -> Block {
    let attribute = |a: &Value| Attribute {
        handle: a["handle"].as_str().map(Into::into),
        active: attrs(&a["active"]),
        alternate: attrs(&a["alternate"]),
        released_at: a["releasedAgeSeconds"]
            .as_f64()
            .map(|age| now() - TimeDelta::milliseconds((age * 1000.0).round() as i64)),
        ..Attribute::default()
    };
    Block {
        cidr: v["cidr"].as_str().expect("a CIDR").parse().expect("a CIDR"),
        affinity: v["affinity"].as_str().map(Into::into),
        claim_time: None,
        allocations: serde_json::from_value(v["allocations"].clone()).expect("allocations"),
        unallocated: serde_json::from_value(v["unallocated"].clone()).expect("unallocated"),
        attributes: v["attributes"]
            .as_array()
            .into_iter()
            .flatten()
            .map(attribute)
            .collect(),
        seq: v["sequenceNumber"].as_i64().expect("a number"),
        seqs: serde_json::from_value(v["sequenceNumberForAllocation"].clone()).expect("numbers"),
    }
}

/// Returns whether two blocks are equal, with release times within a second of each other.
fn same(ours: &Block, theirs: &Block) -> bool {
    let close = |a: &Attribute, b: &Attribute| match (a.released_at, b.released_at) {
        (Some(x), Some(y)) => (x - y).abs() <= TimeDelta::seconds(1),
        (x, y) => x == y,
    };
    let plain = |a: &Attribute| Attribute {
        released_at: None,
        ..a.clone()
    };
    let entries = ours.attributes.len() == theirs.attributes.len()
        && ours
            .attributes
            .iter()
            .zip(&theirs.attributes)
            .all(|(a, b)| close(a, b) && plain(a) == plain(b));
    entries
        && Block {
            attributes: vec![],
            ..ours.clone()
        } == Block {
            attributes: vec![],
            ..theirs.clone()
        }
}

fn option(v: &Value) -> ReleaseOption {
    ReleaseOption {
        ip: v["ip"]
            .as_str()
            .expect("an address")
            .parse()
            .expect("an address"),
        handle: v["handle"]
            .as_str()
            .map_or(HandleCheck::Any, |h| HandleCheck::Is(HandleId::new(h))),
        seq: v["sequenceNumber"].as_i64(),
        entry: None,
        unused: false,
    }
}

/// Applies a step to our block and returns the result in the format of the vectors; for a release,
/// also the options that our library reports as stale.
fn step(ours: &mut Block, op: &str, args: &Value, reserved: &Ranges) -> (Value, Vec<IpAddr>) {
    let cooldown = TimeDelta::seconds(args["cooldownSeconds"].as_i64().unwrap_or(0));
    let handle = args["handle"].as_str();
    let owner = args["host"]
        .as_str()
        .map(|h| Owner::Host(h.into()))
        .filter(|_| args["strictAffinity"] == json!(true));
    match op {
        "autoAssign" => {
            let num = args["num"].as_u64().expect("a number") as usize;
            let got = ours.auto_assign(
                num,
                handle,
                &attrs(&args["attrs"]),
                owner.as_ref(),
                reserved,
            );
            let ips: Vec<String> = got.iter().flatten().map(ToString::to_string).collect();
            (json!({ "error": got.is_err(), "ips": ips }), vec![])
        }
        "assign" => {
            let ip = args["ip"]
                .as_str()
                .expect("an address")
                .parse()
                .expect("an address");
            (
                json!({ "error": ours.assign(ip, handle, &attrs(&args["attrs"]),
                    owner.as_ref()).is_err() }),
                vec![],
            )
        }
        "release" => {
            let options: Vec<_> = args["options"]
                .as_array()
                .into_iter()
                .flatten()
                .map(option)
                .collect();
            let out = ours.release(&options, now(), cooldown).expect("inside");
            let which = |want: fn(&Released) -> bool| {
                out.results
                    .iter()
                    .filter(|(_, r)| want(r))
                    .map(|(ip, _)| *ip)
                    .collect::<Vec<_>>()
            };
            let mut free = which(|r| *r == Released::AlreadyFree);
            free.sort_by_key(ToString::to_string);
            let counts: serde_json::Map<_, _> = out
                .counts
                .iter()
                .map(|(h, n)| (h.to_string(), json!(n)))
                .collect();
            let stale = which(|r| matches!(r, Released::Stale(_)));
            (
                json!({ "error": !stale.is_empty(), "alreadyFree": free, "countByHandle": counts }),
                stale,
            )
        }
        "releaseByHandle" => (
            json!({ "released": ours.release_by_handle(&HandleId::new(handle.expect("a handle")),
                None, now(), cooldown).len() }),
            vec![],
        ),
        "agePlusCollect" => {
            let age = TimeDelta::seconds(args["ageSeconds"].as_i64().expect("an age"));
            ours.attributes
                .iter_mut()
                .for_each(|a| a.released_at = a.released_at.map(|t| t - age));
            (json!({ "changed": ours.collect(now(), cooldown) }), vec![])
        }
        other => panic!("unknown operation {other}"),
    }
}

/// Returns the options that differ from the allocation before the step: Calico must have refused
/// them.
fn expected_stale(before: &Block, args: &Value) -> Vec<IpAddr> {
    let options: Vec<ReleaseOption> = args["options"]
        .as_array()
        .into_iter()
        .flatten()
        .map(option)
        .collect();
    let mut stale = Vec::new();
    for (i, o) in options.iter().enumerate() {
        let last = !options[i + 1..].iter().any(|later| later.ip == o.ip);
        let ordinal = before.cidr.ordinal(o.ip).expect("inside");
        let Some(entry) = before.entry(ordinal).filter(|a| a.released_at.is_none()) else {
            continue;
        };
        let wrong_seq = o.seq.is_some_and(|s| s != before.seq_of(ordinal));
        let stored = entry.handle.as_deref().map(sanitise);
        let wrong_handle = matches!(&o.handle, HandleCheck::Is(h) if stored != Some(h.as_str()));
        if last && (wrong_seq || wrong_handle) {
            stale.push(o.ip);
        }
    }
    stale
}

#[test]
fn block_operations_match_calico_step_by_step() {
    // Calico rejects a whole release if one of its options is stale; this library does not.
    // (seed, step) of the rows in which the block differs, and of those where only the result does.
    let block_differs = [
        (4, 33),
        (6, 32),
        (7, 31),
        (16, 9),
        (17, 35),
        (18, 3),
        (18, 36),
        (19, 38),
    ];
    let result_differs = [(6, 35), (14, 5)];
    let mut rows = 0;
    let mut differing = 0;
    for trace in data("block-traces.json").as_array().expect("traces") {
        let seed = trace["seed"].as_u64().expect("a seed");
        let reserved = reserved_set(
            trace["reservations"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str),
        )
        .ranges();
        let mut current = block(&trace["start"]);
        for (i, s) in trace["steps"].as_array().expect("steps").iter().enumerate() {
            let at = (seed, i as u64);
            let op = s["op"].as_str().expect("a name");
            let args = &s["args"];
            let want = &s["result"];
            current.seq += 1;
            let before = current.clone();
            let (got, stale) = step(&mut current, op, args, &reserved);
            let theirs = block(&s["after"]);
            rows += 1;
            if op == "release" {
                assert_eq!(stale, expected_stale(&before, args), "{at:?}");
            }
            if block_differs.contains(&at) {
                assert!(!same(&current, &theirs), "{at:?} is listed as different");
                differing += 1;
            } else {
                assert!(
                    same(&current, &theirs),
                    "{at:?} {op}\nours   {current:?}\ntheirs {theirs:?}"
                );
                assert_eq!(current.is_empty(), want["empty"] == json!(true), "{at:?}");
                assert_eq!(json!(current.free(&reserved)), want["free"], "{at:?}");
            }
            let partly = block_differs.contains(&at) || result_differs.contains(&at);
            for (field, value) in got.as_object().expect("an object") {
                let theirs = if want[field].is_null() && field == "countByHandle" {
                    &json!({})
                } else {
                    &want[field]
                };
                assert!(
                    value == theirs || partly,
                    "{at:?} {op} {field}: {value} {theirs}"
                );
            }
            // Our block may differ in a row; the trace continues from the block that Calico
            // computed.
            current = theirs;
        }
    }
    assert_eq!((rows, differing), (24 * 40, 8));
}

#[test]
fn reserved_counts_match_calico() {
    let rows = data("reserved-counts.json");
    for row in rows.as_array().expect("rows") {
        let pool: IpNet = row["pool"]
            .as_str()
            .expect("a CIDR")
            .parse()
            .expect("a CIDR");
        let entries = row["reserved"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str);
        assert_eq!(row["error"], json!(false), "{row}");
        assert_eq!(
            json!(reserved_in_cidr(pool, entries)),
            row["count"],
            "{row}"
        );
    }
    assert_eq!(rows.as_array().map(Vec::len), Some(300));
}
