//! The two API groups that can store Calico's objects. A cluster uses one of them.

use std::fmt;

/// An API group that stores Calico's objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiGroup {
    /// `crd.projectcalico.org/v1`.
    V1,
    /// `projectcalico.org/v3`.
    V3,
}

impl ApiGroup {
    /// Returns the group of an `apiVersion`, or `None` if it is not a group of Calico.
    pub fn of(api_version: &str) -> Option<Self> {
        [Self::V1, Self::V3]
            .into_iter()
            .find(|g| g.api_version() == api_version)
    }

    /// Parses the name of a group as given by a user, ignoring case: its `apiVersion`, or only the
    /// version.
    ///
    /// # Errors
    /// The text names neither group.
    pub fn named(text: &str) -> Result<Self, String> {
        let name = text.trim().to_lowercase();
        let wanted =
            |g: &Self| g.api_version() == name || g.api_version().rsplit('/').next() == Some(&name);
        [Self::V1, Self::V3]
            .into_iter()
            .find(wanted)
            .ok_or_else(|| format!("{text:?} is neither {} nor {}", Self::V3, Self::V1))
    }

    /// Returns the `apiVersion` of the group.
    pub fn api_version(self) -> &'static str {
        match self {
            Self::V1 => "crd.projectcalico.org/v1",
            Self::V3 => "projectcalico.org/v3",
        }
    }

    /// Returns the `kind` of the IPAM configuration, which differs between the groups.
    pub fn config_kind(self) -> &'static str {
        match self {
            Self::V1 => "IPAMConfig",
            Self::V3 => "IPAMConfiguration",
        }
    }
}

impl fmt::Display for ApiGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.api_version())
    }
}
