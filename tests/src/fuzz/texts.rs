//! Selectors, names, dumps and configuration files.

use ipam::Selector;
use ipam::selector::Labels;
use ipam_accounting::Time;
use ipam_accounting::facts::{UnixSeconds, container_of_handle, vm_of_handle};
use ipam_dump::{load, load_facts, save};
use ipam_objects::ApiGroup;
use ipam_objects::names::{affinity_name, calico_uid, cidr_name, cidr_of_name};
use ipam_objects::text::go_duration;
use ipam_operator::config::{OperatorConfig, Overrides, Values};

use super::Input;
use crate::dumps::file;

/// Checks that a printed selector matches the same labels.
pub fn selector(input: &Input<'_>) {
    let Ok(selector) = input.text().parse::<Selector>() else {
        return;
    };
    let again: Selector = selector.to_string().parse().expect("a valid selector");
    for labels in [Labels::new(), [("rack".into(), "east".into())].into()] {
        assert_eq!(again.matches(&labels), selector.matches(&labels));
    }
}

/// Interprets a text as the name of each kind of object, and as a time.
pub fn name(input: &Input<'_>) {
    let text = &*input.text();
    let _ = (go_duration(text), UnixSeconds::parse(text));
    let _ = (vm_of_handle(text), container_of_handle(text));
    if let Some(cidr) = cidr_of_name(text) {
        assert_eq!(cidr_name(cidr), text);
    }
    let block = "10.48.7.0/26".parse().expect("a CIDR");
    assert!(affinity_name(text, block).len() <= 253, "not a valid name");
    let uid = calico_uid(text, ApiGroup::V1);
    assert_eq!(
        calico_uid(&calico_uid(&uid, ApiGroup::V1), ApiGroup::V1),
        uid
    );
}

/// Loads a dump in both ways, saves it, and loads the result.
pub fn dump(input: &Input<'_>) {
    let (from, to) = (file(&input.text()), file(""));
    let (from, to) = ([from.path().to_owned()], [to.path().to_owned()]);
    let dump = match load(&from, &[], &mut |_| {}, &mut |_| {}) {
        Ok(dump) => dump,
        Err(e) => return assert_eq!(e.to_string().lines().count(), 1, "{e}"),
    };
    let facts = load_facts(&from, &[], &mut |_| {}, &mut |_| {}).expect("a valid dump");
    assert_eq!((&facts.bad, &facts.counts), (&dump.bad, &dump.counts));
    // Errors in fields that are not used are found only when an object is written.
    if save(&dump, &to[0]).is_err() {
        return;
    }
    let again = load(&to, &[], &mut |_| {}, &mut |_| {}).expect("a valid dump");
    assert_eq!(again.counts, dump.counts);
}

/// Reads a configuration file. A value of the wrong type must not be replaced by a default.
pub fn config(input: &Input<'_>) {
    let text = input.text();
    let values = Values::gather(&Overrides::default(), Some(("config.yaml", &text)));
    let config = values.and_then(|values| OperatorConfig::of(&values, Time::UNIX_EPOCH));
    if input.mangled {
        // A mistake in the opt-outs pauses the operator instead. The corpus is not paused.
        let acts = config.is_ok_and(|config| !config.paused);
        assert!(!acts, "a value has the wrong type");
    } else if input.changed == *input.intact {
        config.expect("the corpus is valid");
    }
}
