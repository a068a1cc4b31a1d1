//! The IPAM and the pools that CNI configurations name, and the addresses that pods request on
//! secondary networks.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::audit::{Assigner, AssignerHints};
use serde_json::{Deserializer, Map, Value, json};

use crate::capabilities::Capabilities;
use crate::facts::{NETWORKS, address};
use crate::requests::{PodRequests, RequestAnnotations};

/// Kind of the object with the configuration of the default network.
pub const CONFIG_MAP: &str = "ConfigMap";
/// Kind of the objects with the configurations of Multus.
pub const ATTACHMENT: &str = "NetworkAttachmentDefinition";
/// `apiVersion` of an [`ATTACHMENT`].
pub const ATTACHMENT_VERSION: &str = "k8s.cni.cncf.io/v1";
/// Name of the ConfigMap from which Calico's manifests install the CNI configuration.
pub const CALICO_CONFIG: &str = "calico-config";
/// Key of the configuration in that ConfigMap.
const CONFIG_KEY: &str = "cni_network_config";
/// Keys by which a configuration switches the assignment of IPv4, and of IPv6, on or off.
pub const ASSIGN: [&str; 2] = ["assign_ipv4", "assign_ipv6"];
/// Name of the ConfigMap by which a dump says which kinds `collect` was not allowed to read.
const UNREAD: &str = "ipamctl-unread";
/// The entry of [`UNREAD`] that stores [`Networks::may_lack_pods`].
const UNREAD_PODS: &str = "Pod";

/// Kind of the object with the settings of the Tigera operator.
pub const INSTALLATION: &str = "Installation";

/// `apiVersion` of an [`INSTALLATION`].
pub const INSTALLATION_VERSION: &str = "operator.tigera.io/v1";

/// The types of IPAM other than Calico's that an [`INSTALLATION`] can state.
const OTHER_INSTALLED_TYPES: [&str; 3] = ["HostLocal", "AmazonVPC", "AzureVNET"];

/// The types of IPAM that Calico's manifests configure.
const IPAM_TYPES: [(&str, Assigner); 2] = [
    ("calico-ipam", Assigner::Calico),
    ("host-local", Assigner::Other),
];

/// A CNI configuration that the cluster stores.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct NetworkConfig {
    /// [`CONFIG_MAP`] or [`ATTACHMENT`].
    pub kind: &'static str,
    /// Namespace of the object.
    pub namespace: String,
    /// Name of the object.
    pub name: String,
    /// Names or CIDRs in `ipv4_pools` and `ipv6_pools`; `None` if a list cannot be decoded.
    pub pools: Option<Vec<String>>,
    /// Whether pods get IPv4, and IPv6; `None` if `assign_ipv4` and `assign_ipv6` do not say.
    pub families: Option<[bool; 2]>,
    /// The type of its IPAM, if that is one of [`IPAM_TYPES`].
    ipam_type: Option<&'static str>,
}

/// The CNI configurations of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Networks {
    /// That of the default network, and those of the other networks that may name a pool.
    pub configs: BTreeSet<NetworkConfig>,
    /// Kinds that may name a pool, and that the reader was not allowed to read.
    pub unread: BTreeSet<String>,
    /// Whether the list of pods may lack pods that the reader was not allowed to read by name.
    pub may_lack_pods: bool,
    /// The one of [`OTHER_INSTALLED_TYPES`] that the Installation states.
    installed_ipam: Option<&'static str>,
}

/// What is known of the ConfigMap [`CALICO_CONFIG`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CalicoConfig<'a> {
    /// There is none that counts.
    Unused,
    /// It would count, but could not be read.
    Unread,
    /// The nodes get this configuration.
    InUse(&'a NetworkConfig),
}

/// Returns the CNI configurations that the files of a dump contain.
pub fn networks_in_files(requests: &PodRequests) -> &Networks {
    &requests.networks
}

/// Returns whether [`Networks::from_object`] may have a use for an object.
pub fn may_configure(kind: &str, name: &str) -> bool {
    [ATTACHMENT, INSTALLATION].contains(&kind)
        || kind == CONFIG_MAP && [CALICO_CONFIG, UNREAD].contains(&name)
}

/// Returns the pools that a configuration names, or `None` if a list cannot be decoded. The text is
/// searched, because placeholders such as `__CNI_MTU__` keep it from being JSON.
fn named_pools(config: &str) -> Option<Vec<String>> {
    // The plugin ignores the case of keys.
    let lower = config.to_ascii_lowercase();
    let mut pools = Vec::new();
    for key in [r#""ipv4_pools""#, r#""ipv6_pools""#] {
        for (at, _) in lower.match_indices(key) {
            let value = config[at + key.len()..].trim_start().strip_prefix(':')?;
            let mut values = Deserializer::from_str(value).into_iter::<Option<Vec<String>>>();
            pools.extend(values.next()?.ok()?.unwrap_or_default());
        }
    }
    // The installer replaces a placeholder, which may stand for any pool.
    let has_placeholder = pools.iter().any(|pool| pool.contains("__"));
    (!has_placeholder).then_some(pools)
}

/// Returns the one of [`IPAM_TYPES`] that a configuration names, unless it names several.
fn ipam_type(config: &str) -> Option<&'static str> {
    let config = String::from_iter(config.split_whitespace()).to_ascii_lowercase();
    let names = IPAM_TYPES.into_iter().map(|(name, _)| name);
    let mut named = names.filter(|name| config.contains(&format!(r#""type":"{name}""#)));
    let first = named.next()?;
    named.next().is_none().then_some(first)
}

/// Returns the families that a configuration assigns. One without both keys says nothing, because
/// earlier versions left them out of their dumps.
fn assigned_families(config: &str) -> Option<[bool; 2]> {
    let lower = config.to_ascii_lowercase();
    let mut values = [None, None];
    for (key, value) in ASSIGN.into_iter().zip(&mut values) {
        if let Some(at) = lower.find(&format!("\"{key}\"")) {
            let (_, rest) = config[at..].split_once(':')?;
            let text: String = Deserializer::from_str(rest).into_iter().next()?.ok()?;
            // The installer replaces a placeholder.
            if text.contains("__") {
                return None;
            }
            *value = Some(text);
        }
    }
    match values.each_ref().map(Option::as_deref) {
        [None, None] => None,
        [v4, v6] => Some([v4 != Some("false"), v6 == Some("true")]),
    }
}

impl NetworkConfig {
    fn assigner(&self) -> Option<Assigner> {
        let mut types = IPAM_TYPES.into_iter();
        let named = types.find(|(name, _)| Some(*name) == self.ipam_type);
        named.map(|(_, assigner)| assigner)
    }

    fn says_the_same_as(&self, other: &Self) -> bool {
        self.ipam_type == other.ipam_type
            && self.pools == other.pools
            && self.families == other.families
    }

    /// Returns an object for a dump, which has nothing of the configuration but its IPAM, pools and
    /// families.
    fn to_object(&self) -> Value {
        let pools = match &self.pools {
            Some(pools) => json!(pools),
            None => json!("invalid"),
        };
        // Names of pools do not show their family, and readers look at both lists.
        let mut config = json!({"ipam": {"ipv4_pools": pools}});
        for (key, is_assigned) in ASSIGN.into_iter().zip(self.families.into_iter().flatten()) {
            config["ipam"][key] = is_assigned.to_string().into();
        }
        if let Some(name) = self.ipam_type {
            config["ipam"]["type"] = name.into();
        }
        let config = config.to_string();
        let metadata = json!({"namespace": self.namespace, "name": self.name});
        if self.kind == CONFIG_MAP {
            json!({"apiVersion": "v1", "kind": CONFIG_MAP, "metadata": metadata,
                "data": {CONFIG_KEY: config}})
        } else {
            json!({"apiVersion": ATTACHMENT_VERSION, "kind": ATTACHMENT, "metadata": metadata,
                "spec": {"config": config}})
        }
    }
}

impl Networks {
    /// Extracts what one object says. Returns `None` for an object of another kind or purpose.
    pub fn from_object(object: &Map<String, Value>) -> Option<Self> {
        let field = |name: &str| object.get(name).unwrap_or(&Value::Null);
        let metadata = field("metadata");
        let name = metadata["name"].as_str()?;
        let mut found = Self::default();
        let (kind, config) = match (field("apiVersion").as_str()?, field("kind").as_str()?) {
            ("v1", CONFIG_MAP) if name == UNREAD => {
                let kinds = field("data")["kinds"].as_str()?.split(',');
                found.unread = kinds.map(Into::into).collect();
                found.may_lack_pods = found.unread.remove(UNREAD_PODS);
                return Some(found);
            }
            ("v1", CONFIG_MAP) if name == CALICO_CONFIG => (CONFIG_MAP, &field("data")[CONFIG_KEY]),
            (INSTALLATION_VERSION, INSTALLATION) if name == "default" => {
                // The status has the defaults and the overlay that the operator has applied.
                let settings = [&field("status")["computed"], field("spec")];
                let stated = settings
                    .iter()
                    .find_map(|all| all["cni"]["ipam"]["type"].as_str());
                found.installed_ipam = OTHER_INSTALLED_TYPES
                    .into_iter()
                    .find(|name| Some(*name) == stated);
                return Some(found);
            }
            (ATTACHMENT_VERSION, ATTACHMENT) => (ATTACHMENT, &field("spec")["config"]),
            _ => return None,
        };
        let config = config.as_str()?;
        let pools = named_pools(config);
        if kind == CONFIG_MAP || pools != Some(Vec::new()) {
            found.configs.insert(NetworkConfig {
                kind,
                namespace: metadata["namespace"].as_str().unwrap_or_default().into(),
                name: name.into(),
                pools,
                families: assigned_families(config),
                ipam_type: ipam_type(config),
            });
        }
        Some(found)
    }

    /// Returns whether [`CALICO_CONFIG`] counts. The Tigera operator does not use it, although
    /// manifests may have left one. A dump may have several of that name, which must then agree.
    pub fn calico_config(&self, calico: &Capabilities) -> CalicoConfig<'_> {
        if calico.is_operator_managed() {
            return CalicoConfig::Unused;
        }
        let mut maps = self.configs.iter().filter(|c| c.kind == CONFIG_MAP);
        match maps.next() {
            Some(first) if maps.all(|c| c.says_the_same_as(first)) => CalicoConfig::InUse(first),
            None if self.unread.contains(CONFIG_MAP) => CalicoConfig::Unread,
            _ => CalicoConfig::Unused,
        }
    }

    /// Replaces what hints say about the configured IPAM.
    pub fn inform(&self, calico: &Capabilities, hints: &mut AssignerHints) {
        let config = self.calico_config(calico);
        hints.is_config_unread = config == CalicoConfig::Unread;
        hints.configured = match config {
            CalicoConfig::InUse(config) => config.assigner(),
            CalicoConfig::Unused | CalicoConfig::Unread => None,
        };
        hints.set_other_ipam_installed(
            calico.is_operator_managed() && self.installed_ipam.is_some(),
        );
    }

    /// Adds what further objects say.
    pub fn merge(&mut self, more: Self) {
        self.configs.extend(more.configs);
        self.unread.extend(more.unread);
        self.may_lack_pods |= more.may_lack_pods;
        self.installed_ipam = self.installed_ipam.or(more.installed_ipam);
    }

    /// Returns the objects for a dump.
    pub fn to_objects(&self) -> Vec<Value> {
        let mut objects = Vec::from_iter(self.configs.iter().map(NetworkConfig::to_object));
        if let Some(ipam) = self.installed_ipam {
            objects.push(
                json!({"apiVersion": INSTALLATION_VERSION, "kind": INSTALLATION,
                "metadata": {"name": "default"}, "spec": {"cni": {"ipam": {"type": ipam}}}}),
            );
        }
        let mut unread: Vec<&str> = self.unread.iter().map(String::as_str).collect();
        if self.may_lack_pods {
            unread.push(UNREAD_PODS);
            unread.sort_unstable();
        }
        if !unread.is_empty() {
            let kinds = unread.join(",");
            objects.push(json!({"apiVersion": "v1", "kind": CONFIG_MAP,
                "metadata": {"name": UNREAD}, "data": {"kinds": kinds}}));
        }
        objects
    }
}

/// Returns the addresses in a value of the annotation by which pods select secondary networks.
fn selected_addresses(selection: &str) -> Vec<IpAddr> {
    let networks: Vec<Value> = serde_json::from_str(selection).unwrap_or_default();
    let lists = networks.iter().filter_map(|entry| entry["ips"].as_array());
    let entries = lists.flatten();
    entries.filter_map(|ip| address(ip.as_str()?)).collect()
}

/// Returns a value of that annotation with nothing but its addresses, if it has any.
pub(crate) fn only_addresses(selection: &str) -> Option<String> {
    let ips = selected_addresses(selection);
    (!ips.is_empty()).then(|| json!([{ "ips": ips }]).to_string())
}

/// Returns the addresses that a pod or template requests on secondary networks.
pub fn secondary_addresses(annotations: &RequestAnnotations) -> Vec<IpAddr> {
    let selection = annotations.iter().find(|(key, _)| *key == NETWORKS);
    selection.map_or_else(Vec::new, |(_, value)| selected_addresses(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pools_are_found_in_a_configuration_that_is_no_json() {
        for (config, want) in [
            (r#"{"mtu": __CNI_MTU__}"#, Some(vec![])),
            (r#"{"ipv4_pools": null, "mtu": 1}"#, Some(vec![])),
            (
                r#"{"mtu": __CNI_MTU__, "IPv4_Pools" : ["A"], "ipv6_pools":["b","c"]}"#,
                Some(vec!["A", "b", "c"]),
            ),
            (r#"{"ipv4_pools": __POOLS__}"#, None),
            (r#"{"ipv4_pools": ["__POOL__"]}"#, None),
            (r#"{"ipv4_pools": ["a""#, None),
        ] {
            let want = want.map(|names| names.into_iter().map(String::from).collect());
            assert_eq!(named_pools(config), want, "{config}");
        }
    }

    #[test]
    fn families_are_read_as_the_plugin_reads_them() {
        for (config, want) in [
            (r#"{"mtu": __CNI_MTU__}"#, None),
            (r#"{"assign_ipv6": "true"}"#, Some([true, true])),
            (r#"{"assign_ipv6": "True"}"#, Some([true, false])),
            (
                r#"{"Assign_IPv4" : "false", "assign_ipv6":"true"}"#,
                Some([false, true]),
            ),
            (r#"{"assign_ipv6": "__IPV6__"}"#, None),
            (r#"{"assign_ipv6": true}"#, None),
        ] {
            assert_eq!(assigned_families(config), want, "{config}");
        }
    }

    #[test]
    fn objects_for_a_dump_say_the_same_without_private_data() {
        let read = |objects: &[Value]| {
            let mut all = Networks::default();
            for object in objects {
                let object = object.as_object().expect("an object");
                all.merge(Networks::from_object(object).expect("is used"));
            }
            all
        };
        let attachment = |name: &str, config: &str| {
            json!({"apiVersion": ATTACHMENT_VERSION, "kind": ATTACHMENT,
                "metadata": {"namespace": "ns", "name": name}, "spec": {"config": config}})
        };
        let mut whole = read(&[
            json!({"apiVersion": "v1", "kind": CONFIG_MAP, "metadata": {"name": CALICO_CONFIG},
                "data": {CONFIG_KEY: r#"{"token": "secret", "assign_ipv6": "true", "type" : "host-local"}"#,
                    "other": "secret"}}),
            attachment("named", r#"{"ipv6_pools": ["p"], "token": "secret"}"#),
            attachment("invalid", r#"{"ipv4_pools": secret}"#),
            attachment("secret", "{}"),
        ]);
        whole.unread.extend(["Service".into(), ATTACHMENT.into()]);
        whole.may_lack_pods = true;
        let objects = whole.to_objects();
        let unread = &objects.last().expect("objects")["data"]["kinds"];
        assert_eq!(unread, "NetworkAttachmentDefinition,Pod,Service");
        assert!(!json!(objects).to_string().contains("secret"));
        assert_eq!(whole.configs.len(), 3);
        let mut hints = AssignerHints::default();
        let calico = Capabilities::default();
        whole.inform(&calico, &mut hints);
        assert_eq!(hints.configured, Some(Assigner::Other));
        assert_eq!(read(&objects), whole);
    }
}
