//! Tests of the format and the reader, and of single situations.

mod model;

use ipam::block::{Attribute, Block};
use ipam::ids::BlockCidr;
use ipam::store::{Extra, Revision, Row, RowEvent, Uid};
use ipam_objects::Update;
use ipam_objects::text::to_rfc3339;
use serde_json::json;

use super::*;

const ADDRESS: &str = "10.0.0.1";
const ENDED: &str = "tenancy=ended address=10.0.0.1 pool=default owner=shop/web-1 node=n1 \
    handle=net.c1 seq=7 from=2026-12-22T00:01:40Z lastSeen=2026-12-22T00:03:20.000Z \
    until=2026-12-22T00:03:23.000Z cluster=guid line=2 observer=00000000000000ab";
const MARKER: &str = "tenancy=gap at=2026-12-22T00:00:30.000Z since=2026-12-22T00:00:10.000Z \
    through=2026-12-22T00:00:20.000Z dropped=3 unread=10.1.0.0/26,fd00::/122 cluster=guid line=1 \
    observer=00000000000000ab";

fn at(second: i64) -> Time {
    let start: Time = "2026-12-22T00:00:00Z".parse().expect("a time");
    start + TimeDelta::seconds(second)
}

fn line(number: u64, event: Event) -> Line {
    Line {
        event,
        cluster: "guid".into(),
        id: LineId {
            observer: 0xab,
            number,
        },
    }
}

fn ended(owner: &str, from: i64, last_seen: i64) -> Ended {
    Ended {
        tenancy: Tenancy {
            ip: ADDRESS.parse().expect("an address"),
            owner: owner.into(),
            node: "n1".into(),
            handle: "net.c1".into(),
            seq: 7,
            from: Some(at(from)),
        },
        pool: "default".into(),
        last_seen: at(last_seen),
        until: at(last_seen + 3),
    }
}

fn marker(second: i64) -> Event {
    Event::Marker(Marker {
        kind: MarkerKind::Observing,
        at: at(second),
        since: at(0),
        through: at(second - 3),
        dropped: 0,
        unread: Vec::new(),
    })
}

fn reader() -> LogReader {
    let subject = Subject::Address(ADDRESS.parse().expect("an address"));
    LogReader::new(subject, Some("guid"))
}

fn read(text: &str) -> LogReader {
    let mut reader = reader();
    reader.feed(text.as_bytes());
    reader.end_of_log();
    reader
}

fn log(events: impl IntoIterator<Item = Event>) -> String {
    let lines = (1..).zip(events);
    lines
        .map(|(n, event)| format!("{}\n", line(n, event)))
        .collect()
}

fn entry(pod: &str, handle: &str, timestamp: Option<Time>) -> Attribute {
    let names = [("namespace", "ns"), ("pod", pod), ("node", "n1")];
    let names = names.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let timestamp = timestamp.map(|time| ("timestamp".to_owned(), to_rfc3339(time)));
    Attribute {
        handle: Some(handle.into()),
        active: names.into_iter().chain(timestamp).collect(),
        ..Attribute::default()
    }
}

/// Returns the update of a block whose addresses have these entries and sequence numbers.
fn block(cidr: BlockCidr, entries: &[Option<(Attribute, i64)>]) -> Update {
    let mut block = Block::new(cidr, None, 0).expect("a block");
    for (ordinal, entry) in (0..).zip(entries) {
        let Some((entry, seq)) = entry else { continue };
        block.allocations[ordinal as usize] = Some(block.attributes.len() as u32);
        block.unallocated.retain(|free| *free != ordinal);
        block.attributes.push(entry.clone());
        block.seqs.insert(ordinal, *seq);
    }
    Update::Block(RowEvent::Put(Row {
        key: cidr,
        value: block,
        revision: Revision("1".into()),
        uid: Uid("u".into()),
        extra: Extra::NONE,
    }))
}

/// These texts are a released interface.
#[test]
fn lines_are_written_and_read_in_their_released_form() {
    let gap = Marker {
        kind: MarkerKind::Gap,
        at: at(30),
        since: at(10),
        through: at(20),
        dropped: 3,
        unread: ["10.1.0.0/26", "fd00::/122"]
            .map(|cidr| cidr.parse().expect("a CIDR"))
            .into(),
    };
    for (text, line) in [
        (ENDED, line(2, Event::Ended(ended("shop/web-1", 100, 200)))),
        (MARKER, line(1, Event::Marker(gap))),
    ] {
        assert_eq!(line.to_string(), text);
        assert_eq!(Line::parse(text).as_ref(), Some(&line));
        let later_version = text.replace(" line=", " colour=red line=");
        assert_eq!(Line::parse(&later_version), Some(line));
    }
}

#[test]
fn a_name_cannot_forge_a_line_or_a_field() {
    for name in [
        &format!("x\n{ENDED}\n"),
        "a/b node=other until=2030-01-01T00:00:00Z",
        "a/b line=9 observer=0000000000000001",
        "\"\\\u{1b}[2J\u{202e}ä%41",
    ] {
        let written = ended(name, 300, 400);
        let text = line(1, Event::Ended(written.clone())).to_string();
        assert_eq!(json!(text).to_string(), format!("\"{text}\""));
        assert_eq!(Vec::from_iter(read(&text).ended), [written]);
    }
}

#[test]
fn a_line_is_found_in_any_wrapper_and_however_the_text_is_split() {
    let text = format!("2026-12-22T00:03:23.000100Z  INFO ipam_tenancy: {ENDED}");
    let json = json!({"level": "INFO", "message": ENDED, "target": "ipam_tenancy"}).to_string();
    let docker = json!({"log": format!("{json}\n"), "stream": "stderr"}).to_string();
    for wrapped in [
        format!("{text}\r\n"),
        format!("[pod/ipam-operator-0/ipam-operator] 2026-12-22T00:03:23.1Z {json}"),
        format!("2026-12-22T00:03:23.1Z stderr F {text}\nother tenancy=dedicated\n"),
        json!({"values": [["1", "tenancy=x"], ["2", docker]]}).to_string(),
        docker,
    ] {
        for size in [1, 7, 1000] {
            let mut reader = reader();
            wrapped
                .as_bytes()
                .chunks(size)
                .for_each(|part| reader.feed(part));
            reader.end_of_log();
            let want = [ended("shop/web-1", 100, 200)];
            assert_eq!(Vec::from_iter(reader.ended), want, "{wrapped}");
        }
    }
}

/// Returns the lines of a log in which a tenancy ends between two markers.
fn around(tenancy: Ended) -> [String; 3] {
    let first = line(1, marker(0));
    let last = line(3, marker(900));
    [first, line(2, Event::Ended(tenancy)), last].map(|line| line.to_string())
}

fn record(tag: &str, text: &str) -> String {
    format!("2026-12-22T00:03:23.1Z stderr {tag} {text}\n")
}

/// Says who had the address at a second, if it is free now.
fn answer_at(logs: &LogReader, second: i64) -> Answer {
    let cache = Inventory::new();
    let present = Present {
        cache: &cache,
        earliest: at(800),
        latest: at(800),
        is_complete: true,
    };
    History::join(logs, Some(present)).answer(at(second))
}

#[test]
fn a_line_that_the_runtime_has_split_anywhere_is_joined() {
    let [first, tenancy, last] = around(ended("shop/web-1", 100, 200));
    for (start, end) in (0..=tenancy.len()).map(|at| tenancy.split_at(at)) {
        let (middle, end) = end.split_at(end.len() / 2);
        let records = [
            record("F", &first),
            record("P", start),
            "2026-12-22T00:03:23.1Z stdout F another stream\n".into(),
            record("P", middle),
            record("F", end),
            record("F", &last),
        ];
        for size in [7, 10_000] {
            let mut logs = reader();
            for part in records.concat().as_bytes().chunks(size) {
                logs.feed(part);
            }
            assert_eq!(answer_at(&logs, 150), Answer::Owner, "{start}");
            assert_eq!(answer_at(&logs, 300), Answer::Nobody, "{start}");
        }
    }
}

#[test]
fn a_line_that_is_split_in_an_unknown_way_counts_as_missing() {
    let [first, tenancy, last] = around(ended("shop/web-1", 100, 200));
    let between = ["\n", "\"}\n{\"log\":\"", " 2026-12-22T00:03:23Z node-1 "];
    for (start, end) in (1..tenancy.len()).map(|at| tenancy.split_at(at)) {
        for seam in between {
            let logs = read(&format!("{first}\n{start}{seam}{end}\n{last}\n"));
            let answer = answer_at(&logs, 150);
            assert!(matches!(answer, Answer::Unknown(_)), "{start}{seam}{end}");
        }
    }
}

#[test]
fn the_parts_of_different_lines_are_not_joined() {
    let [first, tenancy, last] = around(ended("shop/web-1", 100, 200));
    let (start, end) = tenancy.split_at(tenancy.find(" pool=").expect("a pool"));
    let of_other_replica = first.replace("observer=0", "observer=f");
    let merged = [
        record("F", &first),
        record("P", start),
        record("F", &of_other_replica),
        record("P", "tenancy=ended address=10.0.0.2"),
        record("F", end),
        record("F", &last),
    ];
    let answer = answer_at(&read(&merged.concat()), 150);
    assert!(matches!(answer, Answer::Unknown(_)), "{answer:?}");
}

#[test]
fn a_text_of_megabytes_without_a_newline_loses_no_line() {
    let events = (0..10_000).map(|n| Event::Ended(ended("a/b", 10 * n, 10 * n + 5)));
    let mut reader = reader();
    let text = log(events).replace('\n', ",");
    text.as_bytes()
        .chunks(65_536)
        .for_each(|part| reader.feed(part));
    reader.end_of_log();
    assert_eq!(reader.ended.len(), 10_000);
}

#[test]
fn what_is_quoted_cut_off_or_of_another_cluster_is_no_line() {
    let quoted = json!({"error": ENDED, "target": "ipam_datastore::live::kinds"});
    let mut texts = vec![
        format!("2026-12-22T00:00:00Z  WARN ipam_operator::observe::log: failed error={ENDED}"),
        quoted.to_string(),
        defuse(ENDED).into(),
        ENDED.replace("cluster=guid", "cluster=other"),
        ENDED.replace(" until=", "\nuntil="),
        ENDED.replace("until=2026", "until=+262142"),
        MARKER.replace("=gap", "=new"),
    ];
    texts.extend((0..ENDED.len()).map(|length| ENDED[..length].to_owned()));
    for text in texts {
        assert!(!read(&text).has_lines(), "{text}");
    }
}

/// The log is long enough for markers to be thinned out, and for many pages of numbers.
#[test]
fn every_missing_line_is_a_gap_in_any_order() {
    let mut other = ended("a/b", 0, 0);
    other.tenancy.ip = "10.0.0.10".parse().expect("an address");
    let events = (0..5000).flat_map(|n| [marker(10 * n), Event::Ended(other.clone())]);
    let text = log(events);
    let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
    for number in [8192, 1024, 64] {
        lines.remove(number - 1);
    }
    let gap = |from: Option<i64>, until: Option<i64>, cause| Gap {
        from: from.map(at),
        until: until.map(at),
        cause,
    };
    let want = [
        gap(None, Some(0), Cause::NotObserved),
        gap(Some(307), Some(320), Cause::LinesMissing),
        gap(Some(5107), Some(5120), Cause::LinesMissing),
        gap(Some(40_947), Some(40_960), Cause::LinesMissing),
        gap(Some(49_987), None, Cause::EndOfLogs),
    ];
    assert_eq!(read(&lines.concat()).coverage().gaps(), want);
    lines.reverse();
    assert_eq!(read(&lines.concat()).coverage().gaps(), want);
    fastrand::Rng::with_seed(1).shuffle(&mut lines);
    assert_eq!(read(&lines.concat().repeat(2)).coverage().gaps(), want);
}

#[test]
fn nobody_needs_all_lines_up_to_a_later_tenancy_or_the_present() {
    let cache = Inventory::new();
    let present = |second| Present {
        cache: &cache,
        earliest: at(second),
        latest: at(second),
        is_complete: true,
    };
    let later = Event::Ended(ended("a/later", 500, 5000));
    let with_later = read(&log([marker(0), marker(900), later]));
    let without = read(&log([marker(0), marker(900)]));
    let answer = |logs, present| History::join(logs, present).answer(at(100));
    assert_eq!(answer(&with_later, None), Answer::Nobody);
    assert_eq!(answer(&without, Some(present(800))), Answer::Nobody);

    let end = Gap {
        from: Some(at(897)),
        until: None,
        cause: Cause::EndOfLogs,
    };
    let partial = Present {
        is_complete: false,
        ..present(800)
    };
    for (present, doubt) in [
        (None, Doubt::NoPresent),
        (Some(partial), Doubt::NoPresent),
        (Some(present(50)), Doubt::PresentTooOld(at(50))),
        (Some(present(1000)), Doubt::Gap(end)),
    ] {
        assert_eq!(answer(&without, present), Answer::Unknown(doubt));
    }
}

/// A tenancy that begins after the last line of the first log is rolled back without a line.
#[test]
fn a_tenancy_that_a_restore_has_brought_back_proves_nothing_about_the_time_between() {
    let anna = || Event::Ended(ended("shop/anna", 10, 100));
    let carl = Event::Ended(ended("shop/carl", 110, 150));
    let returned = Event::Ended(ended("shop/anna", 10, 2500));
    let after = log([marker(2000), returned, marker(3000)]).replace("observer=0", "observer=f");
    let outage = Gap {
        from: Some(at(997)),
        until: Some(at(2000)),
        cause: Cause::NotObserved,
    };
    for before in [
        log([marker(0), anna(), marker(1000)]),
        log([marker(0), anna(), carl, marker(1000)]),
    ] {
        let history = History::join(&read(&(before + &after)), None);
        assert_eq!(history.answer(at(50)), Answer::Owner);
        assert_eq!(history.answer(at(300)), Answer::Unknown(Doubt::Gap(outage)));
    }
}

#[test]
fn a_moved_handle_keeps_its_timestamp_and_still_begins_after_the_old_one() {
    let mut moved = ended("a/b", 100, 400);
    moved.tenancy.handle = "net.c2".into();
    let events = [ended("a/b", 100, 200), moved].map(Event::Ended);
    let history = History::join(&read(&log(events)), None);
    for (second, handle) in [(150, "net.c1"), (300, "net.c2")] {
        assert_eq!(history.answer(at(second)), Answer::Owner);
        let holder = history.spans.iter().find(|span| span.holds(at(second)));
        assert_eq!(holder.expect("an owner").tenancy.handle, handle);
    }
}

#[test]
fn any_owner_has_its_timestamp_and_an_adopted_address_the_time_of_its_adoption() {
    let with = |key: &str, value: &str| {
        let mut entry = entry("p", "h", Some(at(10)));
        entry.active.insert(key.into(), value.into());
        Some((entry, 0))
    };
    let entries = [
        with("vmi-name", "db"),
        with("type", "ipipTunnelAddress"),
        with("adopted", "2026-12-22T00:00:50Z"),
    ];
    let mut cache = Inventory::new();
    block("10.0.0.0/30".parse().expect("a block"), &entries).apply(&mut cache);
    let (_, block) = cache.blocks().next().expect("a block");
    let tenancies = block.slots.iter().map(|s| Tenancy::of(&cache, block, s));
    let want = [("vm:ns/db", 10), ("ipipTunnelAddress", 10), ("ns/p", 50)];
    assert_eq!(
        Vec::from_iter(tenancies.map(|tenancy| (tenancy.owner, tenancy.from))),
        want.map(|(owner, second)| (owner.to_owned(), Some(at(second))))
    );
}
