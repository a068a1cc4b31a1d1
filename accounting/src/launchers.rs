//! Which pods run a virtual machine.
//!
//! KubeVirt has the API server generate the name of such a pod from that of the VM instance, so a
//! cache needs no owner references. Only instances whose names share their first 44 characters
//! cannot be told apart.

use crate::facts::NamespacedName;

/// Prefix of the names of the pods in which KubeVirt runs VMs.
pub const LAUNCHER: &str = "virt-launcher-";

/// Length to which the API server cuts the start of a generated name.
const LONGEST_START: usize = 58;

/// Returns whether a pod has a name that KubeVirt gives to the pods of this VM.
pub fn is_launcher_of(pod: NamespacedName<'_>, vm: NamespacedName<'_>) -> bool {
    let (pod_namespace, pod_name) = pod;
    let (vm_namespace, vm_name) = vm;
    let whole = format!("{LAUNCHER}{vm_name}-");
    let start = whole.get(..LONGEST_START).unwrap_or(&whole);
    // The pods of the VM `db-2` begin like those of the VM `db`.
    let is_random = |rest: &str| !rest.contains('-');
    pod_namespace == vm_namespace && pod_name.strip_prefix(start).is_some_and(is_random)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_launcher_has_the_whole_name_of_its_vm_as_far_as_that_fits() {
        let long = "a-virtual-machine-whose-name-does-not-fit-into-that-of-a-pod";
        let cut = "virt-launcher-a-virtual-machine-whose-name-does-not-fit-inx7k2p";
        for (pod, vm, want) in [
            ("virt-launcher-db-x7k2p", "db", true),
            ("virt-launcher-db-2-x7k2p", "db-2", true),
            ("virt-launcher-db-2-x7k2p", "db", false),
            ("virt-launcher-db2-x7k2p", "db", false),
            ("virt-launcher-db-x7k2p", "db-x7k2p", false),
            ("db-x7k2p", "db", false),
            (cut, long, true),
            (cut, "a-virtual-machine", false),
        ] {
            assert_eq!(is_launcher_of(("ns", pod), ("ns", vm)), want, "{pod} {vm}");
            assert!(!is_launcher_of(("other", pod), ("ns", vm)));
        }
    }
}
