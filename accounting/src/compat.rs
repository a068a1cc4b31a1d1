//! Names of version 251a9ad that have been renamed or removed since.
//!
//! Each module is re-exported by the module of the same name. Nothing else in the crate uses these
//! names. `tests/compat/old-interfaces.md` lists what could not be kept.

#![expect(deprecated, reason = "the old names refer to each other")]

use std::net::IpAddr;

use crate::inventory::BlockId;
use crate::inventory::{CachedBlock, Completeness, Quarantine};
use crate::judge::Leak;
use crate::schedule::HeldBy;
use crate::{Inventory, Verdict};

pub(crate) mod explain {
    #[doc(hidden)]
    #[deprecated = "use `ExplainedAllocation`"]
    pub type Allocated = crate::explain::ExplainedAllocation;
}

pub(crate) mod facts {
    use crate::facts::{Attrs, OwnerClass, PodId, VmId, classify};

    #[doc(hidden)]
    #[deprecated = "use `HandleKey`"]
    pub type HandleId = crate::facts::HandleKey;

    #[doc(hidden)]
    #[deprecated = "use `NamespacedName`"]
    pub type Pair<'a> = crate::facts::NamespacedName<'a>;

    #[doc(hidden)]
    #[deprecated = "renamed to `OwnerClass`"]
    pub type Class<P = PodId, V = VmId> = OwnerClass<P, V>;

    /// Returns the owner of an allocation as text, and its node.
    #[doc(hidden)]
    #[deprecated = "use `classify`"]
    pub fn owner_of<'a>(
        handle: Option<&'a str>,
        active: &'a Attrs,
        alternate: &'a Attrs,
    ) -> (Option<String>, Option<&'a str>) {
        let (class, node) = classify(handle, active, alternate);
        let attrs = if active.is_empty() { alternate } else { active };
        let owner = match class {
            Class::Pod((namespace, name)) => Some(format!("{namespace}/{name}")),
            Class::Vm(vm) => vm.map(|(namespace, name)| format!("vm:{namespace}/{name}")),
            Class::Tunnel => attrs.get("type").cloned(),
            _ => None,
        };
        (owner, node)
    }
}

pub(crate) mod inventory {
    #[doc(hidden)]
    #[deprecated = "use `CachedBlock`"]
    pub type Block = crate::inventory::CachedBlock;

    #[doc(hidden)]
    #[deprecated = "use `Quarantine`"]
    pub type Holds = crate::inventory::Quarantine;

    #[doc(hidden)]
    #[deprecated = "use `BlockOwner`"]
    pub type Owner<N> = crate::inventory::BlockOwner<N>;

    #[doc(hidden)]
    #[deprecated = "use `Completeness`"]
    pub type Trusts = crate::inventory::Completeness;
}

pub(crate) mod schedule {
    use crate::schedule::{Member, Wait, release_state};

    #[doc(hidden)]
    #[deprecated = "use `ReleaseState`"]
    pub type Group = crate::schedule::ReleaseState;

    #[doc(hidden)]
    #[deprecated = "use `GracePeriods`"]
    pub type Limits = crate::schedule::GracePeriods;

    #[doc(hidden)]
    #[deprecated = "renamed to `release_state`"]
    pub fn group(members: impl IntoIterator<Item = Member>, limits: &Limits) -> Group {
        release_state(members, limits)
    }

    /// Returns one word for the time at which a leaked address is released.
    #[doc(hidden)]
    #[deprecated = "use `LeakState`"]
    pub fn when(group: Group, wait: Wait) -> &'static str {
        match (group, wait) {
            (Group::Held(_), _) => "held",
            (_, Wait::Now) => "now",
            (_, Wait::Grace) => "grace",
            (_, Wait::VmGrace) => "vm-grace",
            (_, Wait::WithNode) => "with-node",
        }
    }
}

#[doc(hidden)]
impl Inventory {
    #[deprecated = "renamed to `completeness`"]
    pub fn trusts(&self) -> &Completeness {
        self.completeness()
    }

    #[deprecated = "renamed to `set_completeness`"]
    pub fn set_trusts(&mut self, trusts: Completeness) {
        self.set_completeness(trusts);
    }

    #[deprecated = "renamed to `set_quarantine`"]
    pub fn set_holds(&mut self, holds: Quarantine) {
        self.set_quarantine(holds);
    }

    /// Returns the smallest block that contains an address.
    #[deprecated = "use `blocks_with`"]
    pub fn block_with(&self, ip: IpAddr) -> Option<(BlockId, &CachedBlock)> {
        self.blocks_with(ip).next()
    }
}

#[doc(hidden)]
impl Verdict {
    #[deprecated = "use `kind().as_str()`"]
    pub fn name(self) -> &'static str {
        self.kind().as_str()
    }

    #[deprecated = "renamed to `reason`"]
    pub fn why(self) -> &'static str {
        self.reason()
    }
}

#[doc(hidden)]
impl Leak {
    #[deprecated = "use `Leak::ALL` and `rule`"]
    pub const WORDS: [&'static str; 7] = [
        "pod_gone",
        "pod_finished",
        "pod_other_address",
        "pod_other_node",
        "pod_unscheduled",
        "vm_gone",
        "node_gone",
    ];

    /// Returns one of `WORDS`, or the name of the rule for a rule that was added later.
    #[deprecated = "use `rule`"]
    pub fn word(self) -> &'static str {
        match self {
            Self::PodGone => "pod_gone",
            Self::PodFinished(_) => "pod_finished",
            Self::PodOtherAddress => "pod_other_address",
            Self::PodOtherNode => "pod_other_node",
            Self::PodUnscheduled => "pod_unscheduled",
            Self::VmGone => "vm_gone",
            Self::NodeGone => "node_gone",
            _ => self.rule(),
        }
    }

    #[deprecated = "renamed to `reason`"]
    pub fn why(self) -> &'static str {
        self.reason()
    }
}

#[doc(hidden)]
impl HeldBy {
    #[deprecated = "renamed to `reason`"]
    pub fn why(self) -> &'static str {
        self.reason()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::{Attrs, Finished};

    #[test]
    fn leaks_keep_their_words() {
        let leaks = [
            Leak::PodGone,
            Leak::PodFinished(Finished::Failed),
            Leak::PodOtherAddress,
            Leak::PodOtherNode,
            Leak::PodUnscheduled,
            Leak::VmGone,
            Leak::NodeGone,
        ];
        assert_eq!(leaks.map(Leak::word), Leak::WORDS);
    }

    #[test]
    fn owners_keep_their_texts() {
        for (owner, want) in [
            (("pod", "web"), "ns/web"),
            (("vmi-name", "db"), "vm:ns/db"),
            (("type", "ipipTunnelAddress"), "ipipTunnelAddress"),
        ] {
            let active = [("namespace", "ns"), ("node", "a"), owner];
            let active = Attrs::from(active.map(|(key, value)| (key.into(), value.into())));
            assert_eq!(
                facts::owner_of(None, &active, &Attrs::new()),
                (Some(want.into()), Some("a"))
            );
        }
    }
}
