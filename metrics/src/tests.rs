//! Content of the metrics page, and equality with the output of the `prometheus` crate's encoder.

use super::*;

fn report() -> UsageReport {
    let mut report = UsageReport {
        nodes: vec!["a".into(), "b".into()],
        ..UsageReport::default()
    };
    report.pools.insert(
        "p".into(),
        PoolSize {
            size: 256.0,
            reserved: 16.0,
        },
    );
    report.in_use.insert(("p".into(), "a".into()), 4);
    report
}

fn text(report: UsageReport) -> String {
    let page = MetricsPage::default();
    page.publish(report);
    page.text()
}

/// Encodes a report with the `prometheus` crate.
fn reference(report: UsageReport) -> String {
    let page = MetricsPage::default();
    page.publish(report);
    let mut families = page.collect();
    families.sort_by(|a, b| a.name().cmp(b.name()));
    prometheus::TextEncoder::new()
        .encode_to_string(&families)
        .expect("encodes")
}

#[test]
fn zero_seeding_and_families_without_samples() {
    assert_eq!(MetricsPage::default().text(), "");
    assert_eq!(text(UsageReport::default()), "");
    let text = text(report());
    let lines: Vec<_> = text.lines().filter(|l| !l.starts_with('#')).collect();
    assert_eq!(
        lines,
        [
            "ipam_allocations_borrowed{ippool=\"p\",node=\"a\"} 0",
            "ipam_allocations_borrowed{ippool=\"p\",node=\"b\"} 0",
            "ipam_allocations_gc_candidates{ippool=\"p\",node=\"a\"} 0",
            "ipam_allocations_gc_candidates{ippool=\"p\",node=\"b\"} 0",
            "ipam_allocations_in_use{ippool=\"p\",node=\"a\"} 4",
            "ipam_allocations_in_use{ippool=\"p\",node=\"b\"} 0",
            "ipam_ippool_reserved{ippool=\"p\"} 16",
            "ipam_ippool_size{ippool=\"p\"} 256",
        ]
    );
}

#[test]
fn help_texts_name_no_series_and_the_counter_has_no_suffix() {
    for (name, help, _) in ALL {
        assert!(!name.ends_with("_total"));
        assert!(
            ALL.iter().all(|(other, _, _)| !help.contains(other)),
            "{help}"
        );
    }
    let mut report = UsageReport::default();
    report.reclamations.insert(("p".into(), "a".into()), 7);
    assert!(text(report).ends_with(
        "# TYPE ipam_allocations_gc_reclamations \
                        counter\nipam_allocations_gc_reclamations{ippool=\"p\",node=\"a\"} 7\n"
    ));
}

#[test]
fn our_encoder_and_the_crate_s_write_the_same_bytes() {
    let mut full = report();
    full.nodes = ["a", "odd\"\\\nname", "z"].map(Into::into).to_vec();
    full.pools.insert(
        "huge".into(),
        PoolSize {
            size: 2f64.powi(120),
            reserved: 0.5,
        },
    );
    // Values of pools and nodes without explicit zeros, sorted before, between and after those
    // with.
    for (pool, node) in [
        ("a", "m"),
        ("huge", "b"),
        ("no_ippool", "unknown_node"),
        ("p", "z"),
        ("p", "zz"),
        ("zz", "a"),
        ("p", "odd\"\\\nname"),
    ] {
        let key = (pool.to_owned(), node.to_owned());
        for map in [
            &mut full.in_use,
            &mut full.borrowed,
            &mut full.blocks,
            &mut full.candidates,
            &mut full.reclamations,
        ] {
            map.insert(key.clone(), 3);
        }
        for map in [
            &mut full.per_node,
            &mut full.borrowed_per_node,
            &mut full.blocks_per_node,
        ] {
            map.insert(node.into(), 1_000_000);
        }
    }
    for r in [UsageReport::default(), report(), full] {
        assert_eq!(text(r.clone()), reference(r));
    }
}

/// The main loop may hang while leadership is lost. Nothing is published then, and the page must
/// still omit the metrics of the leader.
#[test]
fn what_is_asked_at_a_scrape_takes_the_place_of_what_was_published() {
    let page = MetricsPage::default();
    let mut counted = report();
    counted.reclamations.insert(("p".into(), "a".into()), 7);
    page.publish(counted);
    let mut samples = Samples::default();
    samples.count(&further::LEADER, &[], 1_u64);
    samples.count(&further::FINDINGS, &["overlap", "error"], 3_u64);
    page.publish_further(samples);
    let passive = Arc::new(AtomicBool::new(false));
    let shared = passive.clone();
    let silence = Arc::new(Mutex::new(0.0));
    let grows = silence.clone();
    page.ask_at_scrape(move || {
        let passive = shared.load(Ordering::Relaxed);
        let mut samples = Samples::default();
        samples.set(
            &further::SILENCE,
            &["lease"],
            *grows.lock().expect("not poisoned"),
        );
        if passive {
            samples.count(&further::LEADER, &[], 0_u64);
        }
        AtScrape { passive, samples }
    });
    let says = |line: &str| page.text().lines().any(|l| l == line);
    assert!(
        says("ipam_operator_leader 1")
            && says("ipam_ippool_size{ippool=\"p\"} 256")
            && says("ipam_findings{kind=\"overlap\",severity=\"error\"} 3")
    );
    assert!(says(
        "ipam_operator_dependency_silence_seconds{dependency=\"lease\"} 0"
    ));
    *silence.lock().expect("not poisoned") = 17.5;
    passive.store(true, Ordering::Relaxed);
    assert!(
        says("ipam_operator_leader 0")
            && says("ipam_operator_dependency_silence_seconds{dependency=\"lease\"} 17.5")
    );
    assert!(
        says("ipam_allocations_gc_reclamations{ippool=\"p\",node=\"a\"} 7"),
        "what was counted stays"
    );
    assert!(
        !page.text().contains("ipam_ippool_size") && !page.text().contains("ipam_findings"),
        "{}",
        page.text()
    );
}
