//! Methods of version 251a9ad that have been renamed. `ipam-datastore` has the other old names.

use std::sync::Arc;

use ipam::Time;

use crate::Connection;
use crate::traffic::{Relist, Traffic};

#[doc(hidden)]
impl Connection {
    #[deprecated = "renamed to `with_heartbeat`"]
    #[must_use]
    pub fn with_pulse(self, pulse: Arc<dyn Fn() + Send + Sync>) -> Self {
        self.with_heartbeat(pulse)
    }
}

#[doc(hidden)]
impl Traffic {
    #[deprecated = "renamed to `event`"]
    pub fn told(&self, kind: &'static str, now: Time) {
        self.event(kind, now);
    }
}

#[doc(hidden)]
impl Relist {
    #[deprecated = "use `as_str`, which has a hyphen in place of the underscore"]
    pub fn word(self) -> &'static str {
        match self {
            Self::RevisionBack => "revision_back",
            _ => self.as_str(),
        }
    }
}
