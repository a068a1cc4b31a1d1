//! The Services of a dump.

use std::collections::BTreeSet;

use ipam_accounting::inventory::{Services, Trust};
use ipam_objects::services::{KIND, facts};
use serde_json::Value;

use super::Loader;

impl Loader<'_> {
    /// Applies a Service.
    pub fn service(&mut self, service: &Value) {
        self.count(KIND);
        let (key, facts) = facts(service);
        self.services.insert(key, facts);
    }

    /// Returns the Services. If all are in one namespace, the others were probably not listed.
    pub(super) fn take_services(&mut self) -> Services {
        let mut services = std::mem::take(&mut self.services);
        let namespaces: BTreeSet<&str> = services.namespaces().collect();
        let trust = match namespaces.first() {
            _ if self.is_complete(KIND) => Trust::Full,
            _ if self.partial.contains(KIND) => Trust::Nothing,
            Some(only) if namespaces.len() == 1 => Trust::Namespace((*only).into()),
            Some(_) => Trust::Full,
            None => Trust::Nothing,
        };
        services.trust = trust;
        services
    }
}
