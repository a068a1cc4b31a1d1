//! Names of objects with their kind in front, as kubectl accepts and prints them.

use super::typed::bare;

/// A kind of object that users name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ObjectKind {
    /// `Pod`
    Pod,
    /// `Node`
    Node,
    /// `Namespace`
    Namespace,
    /// `IPPool`
    Pool,
    /// `IPAMHandle`
    Handle,
    /// `VirtualMachine`
    Vm,
    /// `VirtualMachineInstance`
    VmInstance,
}

/// Singular names and abbreviations of each kind.
const NAMES: [(ObjectKind, &[&str]); 7] = [
    (ObjectKind::Pod, &["pod", "po"]),
    (ObjectKind::Node, &["node", "no"]),
    (ObjectKind::Namespace, &["namespace", "ns"]),
    (ObjectKind::Pool, &["ippool", "pool"]),
    (ObjectKind::Handle, &["ipamhandle", "handle"]),
    (ObjectKind::Vm, &["virtualmachine", "vm"]),
    (ObjectKind::VmInstance, &["virtualmachineinstance", "vmi"]),
];

impl ObjectKind {
    /// Parses the name of a kind in any case, such as `Pod`, `pods`, `po` or
    /// `ippools.crd.projectcalico.org`.
    pub fn named(text: &str) -> Option<Self> {
        let text = bare(text).to_lowercase();
        let word = text.split('.').next()?;
        let is_it = |name: &&str| word == *name || word.strip_suffix('s') == Some(name);
        let found = NAMES.iter().find(|(_, names)| names.iter().any(is_it));
        found.map(|(kind, _)| *kind)
    }

    /// Splits `KIND/NAME`. A text that does not begin with a kind is a name as a whole.
    pub fn split(text: &str) -> (Option<Self>, &str) {
        let text = bare(text);
        let parts = text.split_once('/');
        let parts = parts.and_then(|(kind, name)| Some((Some(Self::named(kind)?), name)));
        parts.unwrap_or((None, text))
    }

    fn name(self, text: &str, what: &str, example: &str) -> Result<String, String> {
        match Self::split(text) {
            (Some(other), _) if other != self => Err(format!(
                "{text:?} is not the name of a {what}, such as {example} or {what}/{example}"
            )),
            (_, name) => Ok(name.into()),
        }
    }
}

/// Parses the name of a node, such as `n1` or `nodes/n1`.
///
/// # Errors
/// The text names an object of another kind.
pub fn node_name(text: &str) -> Result<String, String> {
    ObjectKind::Node.name(text, "node", "worker-1")
}

/// Parses the name of a namespace, such as `shop` or `ns/shop`.
///
/// # Errors
/// The text names an object of another kind.
pub fn namespace_name(text: &str) -> Result<String, String> {
    ObjectKind::Namespace.name(text, "namespace", "default")
}

/// Parses the name of a pool, such as `p` or `ippool/p`.
///
/// # Errors
/// The text names an object of another kind.
pub fn pool_name(text: &str) -> Result<String, String> {
    ObjectKind::Pool.name(text, "pool", "default-ipv4-ippool")
}

/// Parses the name or the CIDR of a pool.
///
/// # Errors
/// The text is neither.
pub fn pool_or_cidr(text: &str) -> Result<String, String> {
    let is_ipv4 = text.contains('/') && text.trim().starts_with(|c: char| c.is_ascii_digit());
    if is_ipv4 || text.contains(':') {
        super::cidr(text).map(|cidr| cidr.to_string())
    } else {
        pool_name(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_have_its_own_kind_in_front() {
        for text in ["n1", " n1\r", "node/n1", "nodes/n1", "no/n1", "Node/n1,"] {
            assert_eq!(node_name(text).as_deref(), Ok("n1"), "{text:?}");
        }
        let printed_by_kubectl = "ippool.crd.projectcalico.org/a.b";
        assert_eq!(pool_name(printed_by_kubectl).as_deref(), Ok("a.b"));
        assert_eq!(namespace_name("ns/pods").as_deref(), Ok("pods"));
        assert_eq!(ObjectKind::split("shop/web"), (None, "shop/web"));
        assert_eq!(
            node_name("pods/n1").expect_err("a pod"),
            "\"pods/n1\" is not the name of a node, such as worker-1 or node/worker-1"
        );
    }
}
