//! While the circuit breaker holds back releases, the permit is the first step.

use crate::support::fixtures::{two_pools, with_operator};

#[test]
fn the_permit_comes_before_the_release_of_leaks_that_the_circuit_breaker_holds() {
    let cluster = two_pools().leaking("10.1.0.0/29", "a", 6);
    let found = with_operator(&cluster, "mode: enforce\nbrake: {minAddresses: 1}");
    let steps = &found.needs(&["leaks"]).problems()[0]["steps"];
    let values = "config.brake.allow.upTo=11,config.brake.allow.until=2026-11-29T21:35:20Z";
    assert!(steps[0].to_string().contains(values), "{steps:#}");
    assert!(steps[0]["makeSure"].is_string(), "{steps:#}");
    assert_eq!(
        steps[1]["command"].as_str().map(without_options),
        Some("ipamctl release --all-leaked")
    );

    let permit = "allow: {upTo: 11, until: '2026-11-29T21:35:20Z'}";
    let config = format!("mode: enforce\nbrake: {{minAddresses: 1, {permit}}}");
    with_operator(&cluster, &config).needs(&[]);
}

fn without_options(command: &str) -> &str {
    command.split(" --config").next().unwrap_or(command)
}
