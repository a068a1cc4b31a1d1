//! The settings of the IPAM configuration, as `show` and `configure` print them.

use ipam::model::Config;
use ipam_objects::capabilities::Feature;
use schemars::JsonSchema;
use serde::Serialize;

use crate::output::Item;

/// A setting of the IPAM configuration.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Setting {
    /// Name of the setting.
    pub property: &'static str,
    /// Value in force, which may be a default.
    pub value: String,
}

impl Item for Setting {
    const KIND: &'static str = "Setting";

    fn name(&self) -> String {
        format!("setting/{}", self.property)
    }
}

/// Returns the settings of an IPAM configuration.
pub(crate) fn settings(config: &Config) -> Vec<Setting> {
    let persistence = if config.vm_address_persistence {
        "Enabled"
    } else {
        "Disabled"
    };
    [
        ("StrictAffinity", config.strict_affinity.to_string()),
        (
            "AutoAllocateBlocks",
            config.auto_allocate_blocks.to_string(),
        ),
        ("MaxBlocksPerHost", config.max_blocks_per_host.to_string()),
        ("KubeVirtVMAddressPersistence", persistence.into()),
        ("IPCooldownSeconds", config.cooldown_seconds.to_string()),
    ]
    .map(|(property, value)| Setting { property, value })
    .into()
}

/// Returns the feature of a setting that only some versions of Calico have.
pub(crate) fn feature_of(setting: &Setting) -> Option<Feature> {
    match setting.property {
        "KubeVirtVMAddressPersistence" => Some(Feature::VmPersistence),
        "IPCooldownSeconds" => Some(Feature::Cooldown),
        _ => None,
    }
}
