//! Encoding of the kinds with a single object: IPAM configuration and cluster information.

use ipam::model::{ClusterInfo, ClusterKind, Config, ConfigKind};
use ipam::store::{Extra, Row};
use serde_json::{Value, json};

use super::{FieldError, Wire, WireObject, object_entry};
use crate::group::ApiGroup;
use crate::wire::field_error;

impl Wire for ConfigKind {
    const OPTIONAL: bool = true;

    fn take(object: &mut WireObject, group: ApiGroup) -> Result<((), Config, bool), FieldError> {
        let mut spec = object.spec()?;
        // In v1 the API server sets no default: an absent flag means false.
        let auto = spec
            .flag("autoAllocateBlocks")?
            .unwrap_or(group == ApiGroup::V3);
        let persistence = match spec.text("kubeVirtVMAddressPersistence")?.as_deref() {
            None | Some("" | "Enabled") => true,
            Some("Disabled") => false,
            Some(other) => {
                return Err(spec.error(
                    "kubeVirtVMAddressPersistence",
                    format!("{other:?} is neither Enabled nor Disabled"),
                ));
            }
        };
        let number = |name: &str, n: Option<i64>| {
            u32::try_from(n.unwrap_or(0))
                .map_err(|_| field_error(format!("spec.{name}"), "is out of range"))
        };
        let config = Config {
            strict_affinity: spec.flag("strictAffinity")?.unwrap_or(false),
            auto_allocate_blocks: auto,
            max_blocks_per_host: number("maxBlocksPerHost", spec.integer("maxBlocksPerHost")?)?,
            vm_address_persistence: persistence,
            cooldown_seconds: number("ipCooldownSeconds", spec.integer("ipCooldownSeconds")?)?,
        };
        Ok(((), config, false))
    }

    fn put((): &(), value: &Config, _: ApiGroup, object: &mut WireObject) {
        let spec = object.spec_mut();
        spec.insert("strictAffinity".into(), value.strict_affinity.into());
        spec.insert(
            "autoAllocateBlocks".into(),
            value.auto_allocate_blocks.into(),
        );
        for (name, n) in [
            ("maxBlocksPerHost", value.max_blocks_per_host),
            ("ipCooldownSeconds", value.cooldown_seconds),
        ] {
            if n > 0 {
                spec.insert(name.into(), n.into());
            }
        }
        if !value.vm_address_persistence {
            spec.insert("kubeVirtVMAddressPersistence".into(), "Disabled".into());
        }
    }

    fn object_name((): &()) -> String {
        "default".into()
    }

    fn kind(group: ApiGroup) -> &'static str {
        group.config_kind()
    }

    fn plural(group: ApiGroup) -> &'static str {
        match group {
            ApiGroup::V1 => "ipamconfigs",
            ApiGroup::V3 => "ipamconfigurations",
        }
    }
}

/// Annotation of the cluster information with the reason why the datastore is locked.
const LOCK_REASON: &str = "ipam-operator/lock-reason";

/// Annotation with the generation at which the reason was given.
const LOCK_GENERATION: &str = "ipam-operator/lock-generation";

/// Returns the reason of the current lock. Other programs leave the annotation in place when they
/// unlock the datastore and lock it again, which takes two generations.
fn lock_reason(object: &Value) -> Option<String> {
    let metadata = &object["metadata"];
    let text = |name: &str| metadata["annotations"][name].as_str();
    let given = text(LOCK_GENERATION).and_then(|text| text.parse::<u64>().ok());
    let is_outdated = given
        .zip(metadata["generation"].as_u64())
        .is_some_and(|(given, now)| now.abs_diff(given) >= 2);
    text(LOCK_REASON).filter(|_| !is_outdated).map(Into::into)
}

/// Fields of the cluster information that only people and reports need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterDetails {
    /// Type of the cluster, as Calico's components recorded it.
    pub cluster_type: String,
    /// Version of Calico.
    pub calico_version: String,
    /// Reason why the datastore is locked, if one was given.
    pub lock_reason: Option<String>,
}

impl ClusterDetails {
    /// Reads the details from the stored object.
    pub fn of(row: &Row<ClusterKind>) -> Self {
        let object = row.extra.text().and_then(|t| serde_json::from_str(t).ok());
        let object: Value = object.unwrap_or_default();
        let text = |value: &Value| value.as_str().map(str::to_owned);
        Self {
            cluster_type: text(&object["spec"]["clusterType"]).unwrap_or_default(),
            calico_version: text(&object["spec"]["calicoVersion"]).unwrap_or_default(),
            lock_reason: lock_reason(&object),
        }
    }
}

/// Returns the cluster information of a datastore that is locked for the given reason, or unlocked
/// if there is none.
pub fn locked(row: Row<ClusterKind>, reason: Option<&str>) -> Row<ClusterKind> {
    let object = row.extra.text().and_then(|t| serde_json::from_str(t).ok());
    let mut object = WireObject(object.unwrap_or_default());
    let generation = object
        .0
        .get("metadata")
        .and_then(|m| m["generation"].as_u64());
    let annotations = object_entry(object.metadata_mut(), "annotations");
    annotations.retain(|name, _| ![LOCK_REASON, LOCK_GENERATION].contains(&name.as_str()));
    if let Some(reason) = reason {
        annotations.insert(LOCK_REASON.into(), reason.into());
        let next = generation.map(|n| n.saturating_add(1).to_string());
        annotations.extend(next.map(|next| (LOCK_GENERATION.into(), next.into())));
    }
    let value = ClusterInfo {
        ready: Some(reason.is_none()),
        ..row.value
    };
    let extra = Extra::new(&Value::Object(object.0).to_string());
    Row {
        value,
        extra,
        ..row
    }
}

impl Wire for ClusterKind {
    fn take(object: &mut WireObject, _: ApiGroup) -> Result<((), ClusterInfo, bool), FieldError> {
        let spec = match object.0.get("spec") {
            None | Some(Value::Null) => return Ok(((), ClusterInfo::default(), false)),
            Some(_) => object.spec()?,
        };
        let guid = spec
            .peek("clusterGUID")
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned();
        let ready = match spec.peek("datastoreReady") {
            None => None,
            Some(Value::Bool(ready)) => Some(*ready),
            Some(_) => return Err(spec.error("datastoreReady", "is not true or false")),
        };
        Ok(((), ClusterInfo { guid, ready }, false))
    }

    fn put((): &(), value: &ClusterInfo, _: ApiGroup, object: &mut WireObject) {
        let spec = object.spec_mut();
        spec.insert("clusterGUID".into(), json!(value.guid));
        if let Some(ready) = value.ready {
            spec.insert("datastoreReady".into(), ready.into());
        }
    }

    fn object_name((): &()) -> String {
        "default".into()
    }

    fn kind(_: ApiGroup) -> &'static str {
        "ClusterInformation"
    }

    fn plural(_: ApiGroup) -> &'static str {
        "clusterinformations"
    }
}
