//! Finds entries of the configuration that match no object, and labels and annotations that only
//! look like an opt-out.

use std::collections::{BTreeMap, BTreeSet};

use ipam::store::RowEvent;
use ipam_accounting::facts::Lookup;
use ipam_accounting::set::overlap;
use ipam_objects::opt_out::{DO_NOT_RELEASE, StrayKey};
use ipam_objects::update::{ResourceKind, Update};
use ipnet::IpNet;

use super::{OptOutKind, OptOuts, because};

/// Maximum number of objects of one kind with a warning of their own. All pods of a workload have
/// the same keys.
const NAMED: usize = 20;

/// The objects that opt-outs can name, and the stray keys of all objects.
#[derive(Clone, Debug, Default)]
pub struct OptOutReview {
    names: BTreeMap<OptOutKind, BTreeSet<String>>,
    pools: BTreeMap<String, IpNet>,
    stray: BTreeMap<ResourceKind, BTreeMap<String, Vec<StrayKey>>>,
}

/// An opt-out that protects nothing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OptOutWarning {
    /// Kind and name of the one object concerned; `None` for an entry of the configuration.
    pub object: Option<(ResourceKind, String)>,
    /// Description, which names the object or entry.
    pub text: String,
}

/// An entry of the configuration that matches no object.
#[derive(Clone, Copy, Debug)]
pub(super) enum Unmatched<'a> {
    /// A name that no object of its kind has.
    Name(OptOutKind, &'a str),
    /// A CIDR outside of all pools.
    Cidr(IpNet),
}

impl Unmatched<'_> {
    /// Returns the key with the entry.
    pub(super) fn label(self) -> String {
        match self {
            Self::Name(kind, name) => format!("{}: \"{name}\"", kind.key()),
            Self::Cidr(net) => format!("{}: {net}", OptOutKind::Cidr.key()),
        }
    }

    pub(super) fn warning(self) -> OptOutWarning {
        let label = self.label();
        let text = match self {
            Self::Name(kind, _) => format!("{label} matches no existing {}", kind.as_str()),
            Self::Cidr(_) => format!("{label} is outside all pools"),
        };
        OptOutWarning { object: None, text }
    }
}

impl OptOutReview {
    /// Applies a change of the cluster.
    pub fn apply(&mut self, update: &Update) {
        match update {
            Update::Namespace(name, exists) => self.put(OptOutKind::Namespace, name, *exists),
            Update::Node(name, facts) => {
                self.put(OptOutKind::Node, name, !matches!(facts, Lookup::Absent))
            }
            Update::Pool(RowEvent::Put(row)) => {
                self.put(OptOutKind::Pool, &row.key, true);
                let cidr = row.value.cidr.iter();
                self.pools.extend(cidr.map(|cidr| (row.key.clone(), *cidr)));
            }
            Update::Pool(RowEvent::Gone(name)) => {
                self.put(OptOutKind::Pool, name, false);
                self.pools.remove(name);
            }
            Update::StrayKeys(kind, name, keys) => {
                let objects = self.stray.entry(*kind).or_default();
                if keys.is_empty() {
                    objects.remove(name)
                } else {
                    objects.insert(name.clone(), keys.clone())
                };
            }
            _ => {}
        }
    }

    fn put(&mut self, kind: OptOutKind, name: &str, exists: bool) {
        let names = self.names.entry(kind).or_default();
        if !exists {
            names.remove(name);
        } else if !names.contains(name) {
            names.insert(name.into());
        }
    }

    /// Returns a warning for each stray key, and for each entry that matches no object. Such an
    /// entry may still keep addresses, which [`OptOutEffects`](super::OptOutEffects) tells.
    pub fn warnings(&self, configured: &OptOuts) -> Vec<OptOutWarning> {
        let unmatched = self.unmatched(configured).into_iter();
        let entries = unmatched.map(Unmatched::warning);
        entries.chain(self.stray_warnings()).collect()
    }

    /// Returns the entries that match no object. They are compared only with kinds of which an
    /// object is known, because a dump may lack a kind.
    pub(super) fn unmatched<'a>(&self, configured: &'a OptOuts) -> Vec<Unmatched<'a>> {
        let mut unmatched = Vec::new();
        for (kind, names) in self.names.iter().filter(|(_, names)| !names.is_empty()) {
            let entries = configured.names(*kind).into_iter().flatten();
            let missing = entries.filter(|entry| !names.contains(*entry));
            unmatched.extend(missing.map(|entry| Unmatched::Name(*kind, entry)));
        }
        let is_outside = |net: &IpNet| {
            !self.pools.is_empty() && !self.pools.values().any(|pool| overlap(*pool, *net))
        };
        let outside = configured.nets.iter().copied().filter(is_outside);
        unmatched.extend(outside.map(Unmatched::Cidr));
        unmatched
    }

    pub(super) fn stray_warnings(&self) -> Vec<OptOutWarning> {
        let mut warnings = Vec::new();
        for (kind, objects) in &self.stray {
            let named = objects.iter().take(NAMED);
            warnings.extend(named.map(|(name, keys)| stray(*kind, name, keys)));
            if objects.len() > NAMED {
                let text = format!("more {kind} have labels or annotations that have no effect");
                warnings.push(OptOutWarning { object: None, text });
            }
        }
        warnings
    }
}

fn stray(kind: ResourceKind, name: &str, keys: &[StrayKey]) -> OptOutWarning {
    let keys: Vec<String> = keys.iter().map(ToString::to_string).collect();
    let place = match because(kind) {
        Some(_) => "",
        None => " on the namespace, node or pool",
    };
    OptOutWarning {
        object: Some((kind, name.into())),
        text: format!(
            "{} {name} has the {}, but this has no effect. To protect addresses from release, set \
             the annotation {DO_NOT_RELEASE}{place}",
            kind.as_str(),
            keys.join(" and the ")
        ),
    }
}
