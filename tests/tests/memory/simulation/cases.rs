//! Runs every text case below `tests/cases`; `tests/cases/README.md` describes their commands.

use ipam_tests::script;

#[test]
fn every_text_case_passes() {
    let cases = script::cases("tests/cases");
    let mut failed = Vec::new();
    for (name, text) in &cases {
        assert!(
            text.contains("\nexpect "),
            "{name}: expects nothing, so it cannot fail"
        );
        if let Err(e) = script::run(text) {
            failed.push(format!("{name}: {e}"));
        }
    }
    assert!(
        failed.is_empty(),
        "{} of {}:\n{}",
        failed.len(),
        cases.len(),
        failed.join("\n")
    );
    assert!(cases.len() >= 40, "only {} cases were found", cases.len());
}

#[test]
fn a_case_with_a_wrong_expectation_fails() {
    let case = "node a\npod n/p on a ips 10.0.0.0\nblock 10.0.0.0/30 a .0=h:n/p@a\nstep\n";
    assert_eq!(script::run(&format!("{case}expect nothing\n")), Ok(()));
    assert!(script::run(&format!("{case}expect release 10.0.0.0\n")).is_err());
    assert!(script::run(&format!("{case}expect leaks 10.0.0.0\n")).is_err());
    assert!(script::run("frobnicate\n").is_err());
}

/// A case must expect everything that the operator does, and every staged fault must occur.
#[test]
fn a_case_fails_if_its_end_is_not_as_expected() {
    let leak = "node a\nblock 10.0.0.0/30 left .0=h:n/p@left .1=i:n/q@a\n";
    let address = "release-address 10.0.0.0";
    for (rest, want) in [
        ("step\nexpect release 10.0.0.0\n", None),
        ("step\n", Some(address)),
        ("step\nexpect leaks 10.0.0.1\n", Some(address)),
        (
            "live pod n/p unsure\nstep\nexpect nothing\n",
            Some("refused or failed"),
        ),
        (
            "fail block 10.0.0.0/30 refused\nstep\nexpect nothing\n",
            Some("refused or failed"),
        ),
        (
            "step\nexpect release 10.0.0.0\nfail block 10.0.0.0/30 refused\n",
            Some("never happened"),
        ),
        (
            "live pod n/other gone\nstep\nexpect release 10.0.0.0\n",
            Some("never happened"),
        ),
        (
            "active no\nstep\nactive yes\nstep\nexpect release 10.0.0.0\n\
             expect event BecameLeader Lease\n",
            Some("AddressesReclaimed"),
        ),
        (
            "live pod n/p unsure\nstep\nexpect refused 0.0.0.0\n",
            Some("expect refused"),
        ),
        (
            "step\nexpect release 10.0.0.0\nrace block 10.0.0.0/30 a\n",
            Some("never happened"),
        ),
    ] {
        let why = script::run(&format!("{leak}{rest}")).err();
        assert_eq!(why.is_some(), want.is_some(), "{rest}: {why:?}");
        assert!(
            why.is_none_or(|why| why.contains(want.unwrap_or_default())),
            "{rest}"
        );
    }
}

/// When a pool fills up, all of its nodes are low on room at once.
#[test]
fn series_and_events_about_the_room_of_nodes_are_limited() {
    let nodes: String = (0..150).map(|n| format!("node n{n:03}\n")).collect();
    let events = |nodes: std::ops::Range<u32>| -> String {
        let each = nodes.map(|n| format!("expect event NodeLowOnRoom node n{n:03}\n"));
        each.chain(["expect event none\n".into()]).collect()
    };
    let script = format!(
        "pool p 10.0.0.0/29\nblock 10.0.0.0/29 unowned .0=h:?\n{nodes}step
         expect metric ipam_ippool_nodes_low_on_room{{ippool=\"p\"}} 150
         expect metric ipam_node_room{{node=\"n099\",ip_version=\"4\",limit=\"no-free-block\"}} 7
         expect no ipam_node_room{{node=\"n1\n{}wait 5s\n{}{}{}",
        events(0..10),
        events(10..20),
        "wait 5s\n".repeat(12),
        events(20..100),
    );
    let mut world = ipam_tests::script::World::default();
    world.say(&script).unwrap_or_else(|e| panic!("{e}"));
}

/// Returns whether a scenario needs an API server.
fn needs_a_server(text: &str) -> bool {
    text.lines()
        .any(|l| l.starts_with("meanwhile") || l.starts_with("without-marker"))
}

#[test]
fn every_scenario_passes_in_memory() {
    let wrong: Vec<String> = script::cases("tests/scenarios")
        .iter()
        .filter(|(_, text)| !needs_a_server(text))
        .filter_map(|(name, text)| Some(format!("{name}: {}", script::run(text).err()?)))
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
