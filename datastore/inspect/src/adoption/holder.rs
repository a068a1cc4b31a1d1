//! The owner that an allocation names.

use std::fmt;

use ipam_accounting::facts::{NamespacedName, OwnerClass};
use ipam_client::object::Name;

/// An owner, with the node of its allocation. Displayed like `pod shop/web`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Holder {
    pub class: OwnerClass<Name, Name>,
    pub node: Option<String>,
}

impl Holder {
    pub fn new(
        class: OwnerClass<NamespacedName<'_>, NamespacedName<'_>>,
        node: Option<&str>,
    ) -> Self {
        let owned =
            |(namespace, name): NamespacedName<'_>| -> Name { (namespace.into(), name.into()) };
        let class = match class {
            OwnerClass::Pod(pod) => OwnerClass::Pod(owned(pod)),
            OwnerClass::Vm(vm) => OwnerClass::Vm(vm.map(owned)),
            OwnerClass::Tunnel => OwnerClass::Tunnel,
            OwnerClass::Windows => OwnerClass::Windows,
            OwnerClass::Unowned => OwnerClass::Unowned,
            OwnerClass::Other => OwnerClass::Other,
        };
        let node = node.map(Into::into);
        Self { class, node }
    }

    /// Returns whether the allocation belongs to whoever reports the address.
    pub fn is_anybodys(&self) -> bool {
        matches!(
            self.class,
            OwnerClass::Unowned | OwnerClass::Windows | OwnerClass::Vm(None)
        )
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.class, &self.node) {
            (OwnerClass::Pod((namespace, name)), _) => write!(f, "pod {namespace}/{name}"),
            (OwnerClass::Vm(Some((namespace, name))), _) => write!(f, "VM {namespace}/{name}"),
            (OwnerClass::Tunnel, Some(node)) => write!(f, "node {node}"),
            (OwnerClass::Unowned, _) => f.write_str("an unnamed owner"),
            _ => f.write_str("another kind of owner"),
        }
    }
}
