//! Reads the handle of a stopped VM, whose allocation names no owner.

/// Returns namespace and name of the VM that a handle names.
///
/// The namespace starts after the first `.vmi.` and ends at the next dot. Returns `None` if the
/// handle has another form or contains a hash instead of the names. The name of a network may
/// contain `.vmi` too, so it also returns `None` if a later `.vmi.` gives a second valid reading.
pub fn vm_of_handle(handle: &str) -> Option<(&str, &str)> {
    // Two separators can share a dot.
    let mut readings = handle
        .match_indices(".vmi")
        .filter_map(|(at, _)| handle[at..].strip_prefix(".vmi."));
    let vm = vm_of_suffix(readings.next()?)?;
    let is_ambiguous = readings.any(|suffix| is_vm_hash(suffix) || vm_of_suffix(suffix).is_some());
    (!is_ambiguous).then_some(vm)
}

fn vm_of_suffix(suffix: &str) -> Option<(&str, &str)> {
    let (namespace, name) = suffix.split_once('.')?;
    (!is_vm_hash(suffix) && !namespace.is_empty() && !name.is_empty()).then_some((namespace, name))
}

/// Returns whether the end of a VM's handle is a hash, in either of Calico's two forms.
fn is_vm_hash(suffix: &str) -> bool {
    const SHA256_DIGITS: usize = 64;
    suffix.starts_with('_')
        || suffix.len() == SHA256_DIGITS && suffix.bytes().all(|b| b.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handle_names_a_vm_only_with_namespace_and_name() {
        assert_eq!(vm_of_handle("net.vmi.ns.vm"), Some(("ns", "vm")));
        for other in [
            "net.ns.vm",
            "net.vmi.ns",
            "net.vmi.ns.",
            "net.vmi..vm",
            "net.vmi._hash",
            "net.vmi._hash.with-a-dot",
            "a.vmi.vmi.shop.db",
            "a.vmi.b.vmi.shop.db",
            "a.vmi.b.vmi._hash",
            &format!("a.vmi.vmi.{}", "0f".repeat(32)),
        ] {
            assert_eq!(vm_of_handle(other), None, "{other}");
        }
    }
}
