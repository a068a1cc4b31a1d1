//! What the Calico of a cluster can do, according to its version, its cluster type and the schemas
//! that the API server serves.
//!
//! ```
//! use ipam_objects::capabilities::{Capabilities, Feature};
//!
//! let calico = Capabilities::new("v3.30.2", "k8s,bgp,kdd");
//! assert!(calico.has(Feature::LoadBalancerIpam));
//! assert!(!calico.has(Feature::EmptyBlockTakeOver));
//! ```

use std::collections::BTreeMap;
use std::fmt;

use ipam::model::ClusterKind;
use ipam::store::{Row, RowEvent};
use serde_json::Value;

use crate::group::ApiGroup;
use crate::wire::ClusterDetails;

/// A minor version of Calico, such as v3.30.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CalicoRelease(u32, u32);

impl CalicoRelease {
    /// Parses a version such as `v3.30.2` or `v3.33.0-0.dev`. Returns `None` for any other text.
    pub fn parse(version: &str) -> Option<Self> {
        let mut parts = version
            .trim()
            .trim_start_matches('v')
            .split(['.', '-', '+']);
        let mut number = || parts.next()?.parse().ok();
        Some(Self(number()?, number()?))
    }
}

impl fmt::Display for CalicoRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}.{}", self.0, self.1)
    }
}

/// A feature that only some versions of Calico have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Feature {
    /// Addresses for Services of the type `LoadBalancer`, and the controller `loadbalancer`.
    LoadBalancerIpam,
    /// A node that finds no unclaimed block takes over an empty block of another node.
    EmptyBlockTakeOver,
    /// A KubeVirt VM keeps its address across restarts and migrations.
    VmPersistence,
    /// A released address is not assigned again for `ipCooldownSeconds`.
    Cooldown,
}

impl Feature {
    /// All features, oldest first.
    pub const ALL: &[Self] = &[
        Self::LoadBalancerIpam,
        Self::EmptyBlockTakeOver,
        Self::VmPersistence,
        Self::Cooldown,
    ];

    /// Returns the first version of Calico that has the feature.
    pub fn since(self) -> CalicoRelease {
        match self {
            Self::LoadBalancerIpam => CalicoRelease(3, 30),
            Self::EmptyBlockTakeOver | Self::VmPersistence => CalicoRelease(3, 32),
            Self::Cooldown => CalicoRelease(3, 33),
        }
    }

    /// Returns the name of the feature for users.
    pub fn name(self) -> &'static str {
        match self {
            Self::LoadBalancerIpam => "load-balancer IPAM",
            Self::EmptyBlockTakeOver => "take-over of empty blocks",
            Self::VmPersistence => "VM address persistence",
            Self::Cooldown => "address cooldown",
        }
    }

    /// Returns the kind and the field of its `spec` that came with the feature.
    pub fn field(self, group: ApiGroup) -> (&'static str, &'static str) {
        match self {
            Self::LoadBalancerIpam => ("IPPool", "assignmentMode"),
            Self::EmptyBlockTakeOver => ("IPAMBlock", "affinityClaimTime"),
            Self::VmPersistence => (group.config_kind(), "kubeVirtVMAddressPersistence"),
            Self::Cooldown => (group.config_kind(), "ipCooldownSeconds"),
        }
    }
}

/// What the Calico of a cluster can do. The default knows nothing about the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capabilities {
    release: Option<CalicoRelease>,
    /// Whether the cluster names a version, even one that cannot be parsed.
    has_version: bool,
    cluster_type: Vec<String>,
    /// Whether the served schema has the field of a feature; no entry if the schema is unknown.
    served: BTreeMap<Feature, bool>,
}

impl Capabilities {
    /// Creates the capabilities from `calicoVersion` and `clusterType`; both may be empty.
    pub fn new(calico_version: &str, cluster_type: &str) -> Self {
        let words = cluster_type.split(',').map(|w| w.trim().to_lowercase());
        Self {
            release: CalicoRelease::parse(calico_version),
            has_version: !calico_version.trim().is_empty(),
            cluster_type: words.filter(|word| !word.is_empty()).collect(),
            served: BTreeMap::new(),
        }
    }

    /// Reads the capabilities from the cluster information.
    pub fn of(row: &Row<ClusterKind>) -> Self {
        let details = ClusterDetails::of(row);
        Self::new(&details.calico_version, &details.cluster_type)
    }

    /// Follows a change of the cluster information.
    pub fn apply(&mut self, event: &RowEvent<ClusterKind>) {
        match event {
            RowEvent::Put(row) => *self = Self::of(row),
            RowEvent::Gone(()) => *self = Self::default(),
            RowEvent::Synced => {}
        }
    }

    /// Returns the version of Calico, or `None` if the cluster does not name one.
    pub fn release(&self) -> Option<CalicoRelease> {
        self.release
    }

    /// Returns whether Calico has a feature, or `None` if neither its version nor a schema is known.
    ///
    /// The version decides, because CRDs can be newer or older than the programs. Only a setting
    /// that the schema cannot store is missing in every version.
    pub fn known(&self, feature: Feature) -> Option<bool> {
        let served = self.served.get(&feature).copied();
        let is_setting = matches!(feature, Feature::VmPersistence | Feature::Cooldown);
        match self.release {
            Some(_) if is_setting && served == Some(false) => served,
            Some(release) => Some(release >= feature.since()),
            None => served,
        }
    }

    /// Returns whether Calico has a feature. An unknown Calico counts as the newest.
    pub fn has(&self, feature: Feature) -> bool {
        self.known(feature).unwrap_or(true)
    }

    /// Returns what a missing feature needs, such as "needs Calico v3.32 or later, and this cluster
    /// runs v3.28". Returns `None` unless the feature is known to be missing.
    pub fn requirement(&self, feature: Feature) -> Option<String> {
        let since = feature.since();
        (!self.has(feature)).then(|| match self.release {
            Some(release) if release < since => {
                format!("needs Calico {since} or later, and this cluster runs {release}")
            }
            _ => format!("needs the CRDs of Calico {since} or later"),
        })
    }

    /// Returns the controllers of calico-kube-controllers that take part in IPAM, by their names in
    /// `ENABLED_CONTROLLERS`. A name that its version does not know stops that program.
    pub fn controllers(&self) -> &'static [&'static str] {
        if self.has(Feature::LoadBalancerIpam) {
            &["node", "loadbalancer"]
        } else {
            &["node"]
        }
    }

    /// Returns whether Calico may have a migration to CRDs of `projectcalico.org/v3`.
    pub fn can_migrate(&self) -> bool {
        self.release.is_none_or(|r| r >= CalicoRelease(3, 32))
    }

    /// Returns whether the CNI plugin reads the annotation `ipFamilies`. An unknown Calico counts as
    /// the newest.
    pub(crate) fn reads_ip_families(&self) -> bool {
        self.release.is_none_or(|r| r >= CalicoRelease(3, 30))
    }

    /// Returns whether `clusterType` contains a word, such as `bgp`.
    pub fn is_type(&self, word: &str) -> bool {
        self.cluster_type.iter().any(|other| other == word)
    }

    /// Returns whether Calico was installed as Canal, where host-local assigns the addresses.
    /// Calico never removes a word from `clusterType`, so this stays true after a migration to
    /// Calico's IPAM.
    pub fn is_canal(&self) -> bool {
        self.is_type("canal")
    }

    /// Returns whether the Tigera operator has installed Calico.
    pub fn is_operator_managed(&self) -> bool {
        self.is_type("operator")
    }
}

/// Returns whether Calico routes the addresses of pods with BGP.
pub fn uses_bgp(calico: &Capabilities) -> bool {
    calico.is_type("bgp")
}

/// Returns whether the Tigera operator chooses the IP families of pods by the pools that exist.
/// Before Calico v3.28, it goes by its Installation.
pub fn derives_families_from_pools(calico: &Capabilities) -> bool {
    calico.is_operator_managed() && calico.release >= Some(CalicoRelease(3, 28))
}

/// Returns whether the CNI plugin refuses a fixed address in a pool that is not for workloads. An
/// unknown Calico counts as the newest.
pub fn checks_use_of_fixed_addresses(calico: &Capabilities) -> bool {
    calico.release.is_none_or(|r| r >= CalicoRelease(3, 33))
}

/// Returns whether IPAM stops assigning from a pool that has a deletion timestamp. An unknown Calico
/// counts as the newest.
pub fn closes_deleting_pools(calico: &Capabilities) -> bool {
    calico.release.is_none_or(|r| r >= CalicoRelease(3, 31))
}

/// Returns whether the CNI plugin is known to skip an invalid entry of a reservation, and not to crash.
pub fn skips_invalid_reservations(calico: &Capabilities) -> bool {
    calico.release.is_some_and(|r| r >= CalicoRelease(3, 33))
}

/// Returns whether the cluster type is missing, or may be incomplete. Only calico-node writes the
/// version and the word `bgp`, so a type without a version does not rule out BGP.
pub fn is_type_unknown(calico: &Capabilities) -> bool {
    calico.cluster_type.is_empty() || !calico.has_version
}

/// Adds what the OpenAPI v3 document of an API group says.
pub fn with_schemas(known: Capabilities, group: ApiGroup, document: &Value) -> Capabilities {
    with_fields(known, group, |kind| {
        let mut schemas = document["components"]["schemas"].as_object()?.values();
        schemas.find(|schema| schema["x-kubernetes-group-version-kind"][0]["kind"] == kind)
    })
}

/// Adds what the CustomResourceDefinitions of an API group say.
pub fn with_definitions(
    known: Capabilities,
    group: ApiGroup,
    definitions: &[Value],
) -> Capabilities {
    with_fields(known, group, |kind| {
        let (_, name) = group.api_version().split_once('/')?;
        let mut specs = definitions.iter().map(|definition| &definition["spec"]);
        let spec = specs.find(|spec| spec["names"]["kind"] == kind)?;
        let mut versions = spec["versions"].as_array()?.iter();
        let version = versions.find(|version| version["name"] == name)?;
        Some(&version["schema"]["openAPIV3Schema"])
    })
}

/// Records for each feature whether the schema of its kind has its field.
fn with_fields<'a>(
    mut known: Capabilities,
    group: ApiGroup,
    schema_of: impl Fn(&str) -> Option<&'a Value>,
) -> Capabilities {
    for feature in Feature::ALL {
        let (kind, field) = feature.field(group);
        if let Some(schema) = schema_of(kind)
            && let Some(fields) = schema["properties"]["spec"]["properties"].as_object()
        {
            known.served.insert(*feature, fields.contains_key(field));
        }
    }
    known
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn known(calico: &Capabilities) -> Vec<Option<bool>> {
        Feature::ALL.iter().map(|f| calico.known(*f)).collect()
    }

    #[test]
    fn each_release_has_the_features_up_to_it() {
        for (version, count) in [
            ("v3.9.0", 0),
            ("v3.29.7", 0),
            ("v3.30.0", 1),
            ("3.31", 1),
            ("v3.32.1", 3),
            ("v3.33.0-0.dev-12-gabc", 4),
            ("v4.0.0", 4),
        ] {
            let calico = Capabilities::new(version, "");
            let want: Vec<_> = (0..4).map(|n| Some(n < count)).collect();
            assert_eq!(known(&calico), want, "{version}");
            assert_eq!(calico.controllers().len(), 1 + count.min(1), "{version}");
        }
        for version in ["", "master", "v3", "v3.x"] {
            let calico = Capabilities::new(version, "");
            assert_eq!(known(&calico), [None; 4], "{version}");
            assert!(calico.has(Feature::Cooldown));
        }
    }

    #[test]
    fn schemas_stand_in_for_the_version_and_veto_settings() {
        let schema = |kind: &str, fields: Value| {
            json!({"x-kubernetes-group-version-kind": [{"kind": kind}],
                "properties": {"spec": {"properties": fields}}})
        };
        let document = json!({"components": {"schemas": {
            "a": schema("IPAMBlock", json!({"cidr": {}})),
            "b": schema("IPAMConfig", json!({"kubeVirtVMAddressPersistence": {}})),
        }}});
        let with = |version| with_schemas(Capabilities::new(version, ""), ApiGroup::V1, &document);
        let yes = Some(true);
        let no = Some(false);
        assert_eq!(known(&with("")), [None, no, yes, no]);
        assert_eq!(known(&with("v3.33.0")), [yes, yes, yes, no]);
        assert_eq!(known(&with("v3.31.0")), [yes, no, no, no]);
        let needs = |version| with(version).requirement(Feature::Cooldown);
        assert_eq!(
            needs("v3.33.0").as_deref(),
            Some("needs the CRDs of Calico v3.33 or later")
        );
        assert_eq!(
            needs("v3.31.0").as_deref(),
            Some("needs Calico v3.33 or later, and this cluster runs v3.31")
        );
    }

    #[test]
    fn cluster_type_is_a_list_of_words() {
        let of = |words| {
            let calico = Capabilities::new("", words);
            (calico.is_canal(), calico.is_operator_managed())
        };
        assert_eq!(of("k8s, canal,kdd"), (true, false));
        assert_eq!(of("typha,kdd,k8s,operator,bgp"), (false, true));
        assert_eq!(of("canalx"), (false, false));
    }
}
