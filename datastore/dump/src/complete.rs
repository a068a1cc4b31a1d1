//! Kinds that a user declares complete.

use std::str::FromStr;

use ipam_objects::text::ObjectKind;

/// Kinds that the user declares complete although the dump may contain none of their objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CompleteKind {
    /// `Pod`
    Pod,
    /// `Node`
    Node,
    /// `VirtualMachine`
    VirtualMachine,
    /// `VirtualMachineInstance`
    VirtualMachineInstance,
}

impl FromStr for CompleteKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(match ObjectKind::named(text) {
            Some(ObjectKind::Pod) => Self::Pod,
            Some(ObjectKind::Node) => Self::Node,
            Some(ObjectKind::Vm) => Self::VirtualMachine,
            Some(ObjectKind::VmInstance) => Self::VirtualMachineInstance,
            _ => {
                return Err(format!(
                    "{text:?} is not one of Pod, Node, VirtualMachine, VirtualMachineInstance"
                ));
            }
        })
    }
}
