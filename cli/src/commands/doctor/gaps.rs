//! Which lines of a diagnosis depend on objects that could not be read.

use ipam_accounting::inventory::{ServiceState, Trust};
use ipam_accounting::plural::quantity;
use ipam_diagnosis::{Area, Forecast, Gap, OperatorPresence};
use ipam_objects::networks::{CALICO_CONFIG, CalicoConfig, networks_in_files};

use crate::snapshot::{Loaded, NotJudged};

/// The kinds that decide whether the next pod of each node and namespace gets an address.
const OF_ROOM: &[&str] = &[
    "Pod",
    "Node",
    "Namespace",
    "IPAMBlock",
    "BlockAffinity",
    "IPPool",
];
/// The kinds that decide whether an address is leaked.
const OF_VERDICTS: &[&str] = &["Pod", "Node", "IPAMBlock"];
/// The same, and those whose opt-outs decide what becomes of a leak.
const OF_FATES: &[&str] = &["Pod", "Node", "Namespace", "IPAMBlock", "IPPool"];

/// Returns the areas that depend on objects that are missing, refused or cannot be decoded.
pub(super) fn gaps(
    loaded: &Loaded,
    operator: &OperatorPresence,
    forecast: &Forecast<'_>,
) -> Vec<Gap> {
    let areas = [
        (Area::Pools, of_pools(loaded)),
        (Area::Pods, loaded.not_judged(&["Pod"])),
        (Area::Conflicts, of_conflicts(loaded)),
        (Area::Leaks, of_leaks(loaded, forecast)),
        (Area::Nodes, of_room(loaded)),
    ];
    let mut gaps = Vec::new();
    for (area, NotJudged(phrases)) in areas {
        if !phrases.is_empty() {
            gaps.push(Gap::new(area, phrases.join("; ")));
        }
    }
    if loaded.cluster.is_some() {
        gaps.extend(operator.gap_in_cluster(forecast));
    }
    gaps
}

fn of_room(loaded: &Loaded) -> NotJudged {
    let mut not_judged = loaded.not_judged(OF_ROOM);
    let networks = networks_in_files(&loaded.dump.requests);
    if networks.calico_config(loaded.capabilities()) == CalicoConfig::Unread {
        let phrase = format!("whether the ConfigMap {CALICO_CONFIG} specifies pools");
        not_judged.0.push(phrase);
    }
    not_judged
}

fn of_pools(loaded: &Loaded) -> NotJudged {
    let mut not_judged = of_room(loaded);
    if loaded.were_services_refused() {
        not_judged.add_cluster_ips();
    }
    not_judged
}

fn of_conflicts(loaded: &Loaded) -> NotJudged {
    let mut not_judged = loaded.not_judged(NotJudged::AUDITED);
    if loaded.were_services_refused() {
        let phrase = "whether pods use Service cluster IPs";
        not_judged.0.push(phrase.into());
    }
    not_judged
}

fn of_leaks(loaded: &Loaded, forecast: &Forecast<'_>) -> NotJudged {
    let has_leaks = !forecast.leaks().is_empty();
    let mut not_judged = loaded.not_judged(if has_leaks { OF_FATES } else { OF_VERDICTS });
    if has_leaks && loaded.configured_partly {
        let phrase = "which leaks are protected by the operator's opt-outs";
        not_judged.0.push(phrase.into());
    }
    if let count @ 1.. = of_unread_services(loaded) {
        let addresses = quantity(count, "address", "addresses");
        let phrase = format!("{addresses} allocated to Services, which were not read");
        not_judged.0.push(phrase);
    }
    not_judged
}

/// Counts the addresses of load balancers whose Services are unknown.
fn of_unread_services(loaded: &Loaded) -> usize {
    if loaded.dump.services.trust == Trust::Full {
        return 0;
    }
    let cache = &loaded.cache;
    let mut count = 0;
    for (_, block) in cache.blocks() {
        let slots = block.slots.iter();
        for slot in slots.filter(|slot| cache.service_text(slot).is_some()) {
            let state = cache.service_state(cache.allocation(block, slot).ip, slot);
            count += usize::from(matches!(state, Some((_, ServiceState::Unknown))));
        }
    }
    count
}
