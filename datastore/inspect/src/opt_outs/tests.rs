//! Tests of what opt-outs keep, and of how that is described.

use ipam_objects::Update;

use super::*;
use crate::fixture::{cache, first_allocation, of_pod, running};

#[test]
fn only_another_cidr_is_a_change_of_a_pool() {
    let mut annotated = OptOutAnnotations::default();
    let cidrs = ["10.0.0.0/24", "10.0.0.0/24", "10.0.0.0/16"];
    let changes = cidrs.map(|cidr| annotated.put_pool("p", cidr.parse().expect("a CIDR")));
    assert_eq!(changes, [false, false, true]);
}

/// The address is allocated on the node `a`, and its pod runs on `b`.
#[test]
fn the_opt_out_of_a_node_covers_another_name_only_if_no_node_has_that() {
    let annotated = OptOutAnnotations::default();
    let configured = OptOuts::configured(vec![], vec![], vec!["b".into()], [].into_iter());
    for (nodes, want) in [
        (["b"].as_slice(), Some(OptOutKind::Node)),
        (&["a", "b"], None),
    ] {
        let mut cache = cache(nodes, &[of_pod("p")]);
        Update::Pod("ns".into(), "p".into(), running("b", "10.0.0.0")).apply(&mut cache);
        let (block, slot) = cache.slot(first_allocation(&cache)).expect("allocated");
        let opt_outs = ActiveOptOuts::new(&cache, &annotated, &configured);
        assert_eq!(opt_outs.allocation(block, slot), want, "{nodes:?}");
    }
}

/// Returns the effects of an entry for the namespace `ns`, which does not exist.
fn effects_of_namespace(cache: &Inventory) -> OptOutEffects {
    let annotated = OptOutAnnotations::default();
    let configured = OptOuts::configured(vec![], vec!["ns".into()], vec![], [].into_iter());
    let mut review = OptOutReview::default();
    review.apply(&Update::Namespace("default".into(), true));
    OptOutEffects::judge(&review, &ActiveOptOuts::new(cache, &annotated, &configured))
}

#[test]
fn an_entry_names_the_first_three_addresses_that_it_keeps() {
    for (count, want) in [
        (3, "protects 3 addresses (10.0.0.0, 10.0.0.1, 10.0.0.2)."),
        (
            4,
            "protects 4 addresses (10.0.0.0, 10.0.0.1, 10.0.0.2, ...).",
        ),
    ] {
        let effects = effects_of_namespace(&cache(&[], &vec![of_pod("p"); count]));
        let notes = String::from_iter(effects.notes());
        assert!(notes.contains(want), "{notes}");
    }
}

#[test]
fn no_entry_is_called_ineffective_while_a_block_cannot_be_decoded() {
    for (held, all_blocks, may_keep) in [
        (None, false, false),
        (None, true, true),
        (Some("10.0.0.8/29"), false, true),
        // This block is decoded, and held because of another object.
        (Some("10.0.0.0/29"), false, false),
    ] {
        let mut cache = cache(&[], &[]);
        cache.holds.all_blocks = all_blocks;
        cache.holds.blocks = BTreeSet::from_iter(held.map(ipam_lab::net));
        let effects = effects_of_namespace(&cache);
        assert_eq!(effects.ineffective.is_empty(), may_keep, "{effects:?}");
    }
}
