//! While the circuit breaker holds back releases, the permit is the first step.

use crate::support::cluster::{on_dump, text};
use crate::support::fixtures::{config, two_pools, with_operator};
use crate::support::shell::name;

#[test]
fn the_permit_is_the_only_step_for_leaks_that_the_circuit_breaker_holds() {
    let cluster = two_pools().leaking("10.1.0.0/29", "a", 6);
    let found = with_operator(&cluster, "mode: enforce\nbrake: {minAddresses: 1}");
    let steps = &found.needs(&["leaks"]).problems()[0]["steps"];
    let permit = r#"allow: {upTo: 11, until: "2026-11-29T21:35:20Z"}"#;
    assert!(text(&steps[0]["text"]).contains(permit), "{steps:#}");
    assert!(steps[0]["command"].is_null(), "{steps:#}");
    assert!(steps[0]["makeSure"].is_string(), "{steps:#}");
    assert!(steps[1].is_null(), "{steps:#}");

    let permitted = format!("mode: enforce\nbrake: {{minAddresses: 1, {permit}}}");
    with_operator(&cluster, &permitted).needs(&[]);
}

#[test]
fn a_selection_of_leaks_gets_no_permit_for_all_leaks() {
    let cluster = two_pools().leaking("10.1.0.0/29", "a", 6).complete();
    let file = config("mode: enforce\nbrake: {minAddresses: 1}");
    for (command, has_permit) in [
        (&["check"][..], true),
        (&["check", "-n", "ns"], false),
        (&["explain", "10.1.0.7"], false),
        (&["explain", "node/a"], false),
    ] {
        let (out, _) = on_dump(&cluster, &[command, &["--config", name(&file)]].concat());
        assert_eq!(out.contains("ipamctl release"), !has_permit, "{out}");
        assert_eq!(out.contains("allow: {upTo"), has_permit, "{out}");
    }
}
