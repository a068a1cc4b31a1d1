//! The metrics, counts and verdicts of the example cluster.

use ipam_metrics::UsageReport;
use ipam_operator::operator::Operator;

use super::*;

fn usage_of(operator: &Operator) -> UsageReport {
    let policy = operator.policy();
    let now = Now::both(start());
    let gauges = Gauges::new(&operator.view, &operator.ledger, &policy, now);
    usage(&operator.view, &operator.ledger, &Census::of(&gauges))
}

#[test]
fn the_calico_metrics_match_their_golden_files() {
    for file in GROUPS {
        let mut session = session(file, true);
        session.fast_forward(start());
        let page = ipam_metrics::MetricsPage::default();
        page.publish(usage_of(&session.operator));
        let at_start = page.text();

        let (mut session, _) = run(file, false);
        session
            .operator
            .ledger
            .prune_counters(&session.operator.view);
        page.publish(usage_of(&session.operator));
        golden([
            ("tests/data/leaky-cluster.metrics.start.txt", at_start),
            ("tests/data/leaky-cluster.metrics.end.txt", page.text()),
        ]);
    }
}

/// The additional metrics of the cluster, at the start in audit mode and at the end, are the same
/// in both API groups.
#[test]
fn the_additional_metrics_match_their_golden_files() {
    for file in GROUPS {
        for (audit, name) in [
            (true, "leaky-cluster.further.start.txt"),
            (false, "leaky-cluster.further.end.txt"),
        ] {
            let (mut session, _) = run(file, audit);
            session.operator.index_repair.observe(
                &session_snapshot(&session),
                &session.operator.view,
                Now::both(start()),
            );
            let policy = session.operator.policy();
            let gauges = Gauges::new(
                &session.operator.view,
                &session.operator.ledger,
                &policy,
                Now::both(start() + TimeDelta::hours(1)),
            );
            let mut samples = gauges.samples(
                &session.operator.view.gate().expect("open"),
                &Census::of(&gauges),
            );
            samples.extend(ProcessMetrics::default().samples(&session.operator.ledger.done, true));
            golden([(format!("tests/data/{name}"), samples.text())]);
            // No metric has a label for an address, handle, pod or node.
            let pools = session.operator.view.pools().count();
            let ours = samples
                .text()
                .lines()
                .filter(|l| !l.starts_with('#') && !l.starts_with("ipam_operator"))
                .count();
            assert!(ours <= 25 * pools + 400, "{ours} series of {pools} pools");
        }
    }
}

fn session_snapshot(session: &Session) -> AuditSnapshot {
    futures::executor::block_on(AuditSnapshot::read(
        &session.dump.store,
        session.dump.bad.clone(),
        session.dump.missing,
    ))
    .expect("memory can be read")
}

#[test]
fn the_metrics_match_those_of_kube_controllers() {
    // The metrics of Calico's kube-controllers were taken after 75 s, with a grace period of 20 s.
    // Block sizes, reserved counts and blocks that were unchanged until then must be equal, line by
    // line.
    let ours =
        std::fs::read_to_string(repo("tests/data/leaky-cluster.metrics.end.txt")).expect("found");
    let theirs = std::fs::read_to_string(repo("tests/data/leaky-cluster.reference-metrics.txt"))
        .expect("found");
    let pick = |text: &str, family: &str| {
        text.lines()
            .filter(|l| l.starts_with(family))
            .map(str::to_owned)
            .collect::<BTreeSet<_>>()
    };
    for family in [
        "ipam_ippool_size",
        "ipam_ippool_reserved",
        "ipam_allocations_borrowed{",
        "ipam_allocations_borrowed_per_node",
    ] {
        assert_eq!(pick(&ours, family), pick(&theirs, family));
    }
    let live = |text: &str| {
        pick(text, "ipam_blocks{")
            .into_iter()
            .filter(|l| !l.contains("node-gone"))
            .collect::<BTreeSet<_>>()
    };
    assert_eq!(live(&ours), live(&theirs));
    let families = |text: &str| {
        text.lines()
            .filter_map(|l| l.strip_prefix("# TYPE "))
            .map(str::to_owned)
            .collect::<BTreeSet<_>>()
    };
    assert_eq!(families(&ours), families(&theirs), "names and types");
}

#[test]
fn utilization_matches_calico_except_for_cooling_addresses() {
    for file in GROUPS {
        let source = ipamctl::args::InputArgs {
            from: vec![repo(file)],
            ..Default::default()
        };
        let loaded = ipamctl::snapshot::loaded(&source, &[]).expect("loads");
        let mut ours: Value = serde_json::from_str(
            &serde_json::to_string(&ipamctl::show::utilization(&loaded)).expect("JSON"),
        )
        .expect("JSON");
        // Calico counts leaked and cooling addresses as in use.
        let mut fold = |v: &mut Value| {
            let of = |state: &str| v[state].as_u64().expect("a number");
            v["inUse"] = json!(of("inUse") + of("leaked") + of("cooling"));
            let ours = [
                "fill",
                "leaked",
                "cooling",
                "state",
                "owner",
                "affinity",
                "claimedAt",
            ];
            let fields = v.as_object_mut().expect("an object");
            fields.retain(|field, _| !ours.contains(&field.as_str()));
        };
        for pool in ours.as_array_mut().expect("pools") {
            fold(pool);
            pool["blocks"]
                .as_array_mut()
                .into_iter()
                .flatten()
                .for_each(&mut fold);
        }
        // Calico lists blocks without a pool even if there are none.
        ours.as_array_mut().expect("pools").push(json!({
            "available": 0, "blocks": null, "capacity": 0, "cidr": "0.0.0.0/0", "inUse": 0,
            "name": ipamctl::show::ORPHANS, "reserved": 0,
        }));
        assert_eq!(ours, data("leaky-cluster.utilization.json"), "{file}");
    }
}

#[test]
fn check_reports_the_expected_verdict_for_every_address() {
    for file in GROUPS {
        let source = ipamctl::args::InputArgs {
            from: vec![repo(file)],
            ..Default::default()
        };
        let mut loaded = ipamctl::snapshot::loaded(&source, &[]).expect("loads");
        let report = ipamctl::check::check(
            &mut loaded,
            &ipam_accounting::schedule::GracePeriods::default(),
            start(),
        )
        .expect("readable");
        let rows = verdict_rows();
        assert_eq!(report.allocations.len(), rows.len());
        for row in &rows {
            let ours = report
                .allocations
                .iter()
                .find(|a| json!(a.ip.to_string()) == row["ip"])
                .expect("listed");
            let verdict = row["verdict"].as_str().expect("a text").replace(' ', "-");
            let state = match row["when"].as_str().expect("a text") {
                "" => None,
                "now" => Some(LeakState::Due),
                "grace" | "max(5 min, grace)" => Some(LeakState::Grace),
                "with its node" => Some(LeakState::WithNode),
                "held" => Some(LeakState::HandleHeld),
                other => panic!("{other}"),
            };
            assert_eq!(
                (
                    ours.verdict.as_str(),
                    ours.state.and_then(|state| state.basic())
                ),
                (verdict.as_str(), state),
                "{file} {}",
                ours.ip
            );
            assert_eq!(json!(ours.handle), row["handle"], "{file} {}", ours.ip);
            assert_eq!(json!(ours.attributes), row["owner"], "{file} {}", ours.ip);
        }
        assert!(report.problems);
    }
}

/// Data computed by Calico must never be edited to make a test pass: the SHA-256 of each file is
/// fixed.
#[test]
fn the_data_computed_by_calico_is_unchanged() {
    for (file, digest) in [
        (
            "examples/leaky-cluster.yaml",
            "7be5c288fab655d29c91419591ff5c1f839fd6a90c71dc0c4a858c431f46801b",
        ),
        (
            "examples/leaky-cluster.v3.yaml",
            "5e2040830d80aa227486be71ff97f22ec2271491109a1a40825d502502e9d5d2",
        ),
        (
            "tests/data/leaky-cluster.verdicts.json",
            "2035f6093ea2dc658f732851c3a17cd28daa584b9e9adc4d69bf170dd2d3bdf9",
        ),
        (
            "tests/data/block-traces.json",
            "a9300049bbbfb6b98d441bcf04150a9f705a722fdb4f2cd3a220787ae953dd49",
        ),
        (
            "tests/data/names.json",
            "394fb33d1ec413c304c6e16e76aab63069bb2b2670135d0ffdf2f63b2f40f474",
        ),
        (
            "tests/data/reserved-counts.json",
            "142e4559aca3bd3a971d5e6d5843c88741ee6bcd2897b8b96c73a9a1ab18f533",
        ),
    ] {
        let text = std::fs::read(repo(file)).expect("found");
        assert_eq!(HEXLOWER.encode(&Sha256::digest(text)), digest, "{file}");
    }
    assert_eq!(to_rfc3339(start()), "2026-11-29T20:35:20Z");
}

/// At the start, the metrics count every address by pool and node, and every leak, as in the
/// verdicts.
#[test]
fn the_metrics_count_the_expected_verdicts() {
    let dump: Value =
        yaml_serde::from_str(&std::fs::read_to_string(repo(GROUPS[0])).expect("found"))
            .expect("YAML");
    let items = dump["items"]
        .as_array()
        .expect("a list")
        .iter()
        .filter(|o| o["kind"] == "IPPool");
    let pools: Vec<(&str, IpNet)> = items
        .map(|o| {
            (
                o["metadata"]["name"].as_str().expect("a name"),
                o["spec"]["cidr"]
                    .as_str()
                    .expect("text")
                    .parse()
                    .expect("a CIDR"),
            )
        })
        .collect();
    // Tunnel addresses are released and counted with their node.
    let candidate = |row: &Value| row["verdict"] == "leaked" && row["when"] != "with its node";
    let mut want: BTreeMap<String, u64> = BTreeMap::new();
    for row in verdict_rows()
        .iter()
        .filter(|row| row["verdict"] != "cooling")
    {
        let ip: IpAddr = row["ip"]
            .as_str()
            .expect("text")
            .parse()
            .expect("an address");
        let pool = pools
            .iter()
            .filter(|(_, cidr)| cidr.contains(&ip))
            .max_by_key(|(_, cidr)| cidr.prefix_len())
            .map_or("no_ippool", |p| p.0);
        let labels = format!(
            "{{ippool=\"{pool}\",node=\"{}\"}}",
            row["owner"]["node"].as_str().unwrap_or("unknown_node")
        );
        *want
            .entry(format!("ipam_allocations_in_use{labels}"))
            .or_default() += 1;
        *want
            .entry(format!("ipam_allocations_gc_candidates{labels}"))
            .or_default() += u64::from(candidate(row));
    }
    want.retain(|_, n| *n > 0);
    let page =
        std::fs::read_to_string(repo("tests/data/leaky-cluster.metrics.start.txt")).expect("found");
    let counted = page.lines().filter(|l| {
        [
            "ipam_allocations_in_use{",
            "ipam_allocations_gc_candidates{",
        ]
        .iter()
        .any(|f| l.starts_with(f))
    });
    let counted = counted
        .filter_map(|l| l.rsplit_once(' '))
        .map(|(series, n)| (series.to_owned(), n.parse().expect("a number")));
    assert_eq!(
        counted
            .filter(|(_, n)| *n > 0)
            .collect::<BTreeMap<String, u64>>(),
        want
    );
    let further = "tests/data/leaky-cluster.further.start.txt";
    let further = std::fs::read_to_string(repo(further)).expect("found");
    for (series, verdict) in [
        ("ipam_gc_leaks{", "leaked"),
        ("ipam_allocations_cooling{", "cooling"),
    ] {
        let lines = further.lines().filter(|line| line.starts_with(series));
        let counted = lines.filter_map(|line| line.rsplit_once(' ')?.1.parse::<usize>().ok());
        let rows = verdict_rows();
        let expected = rows.iter().filter(|row| row["verdict"] == verdict).count();
        assert_eq!(counted.sum::<usize>(), expected, "{verdict}");
    }
}
