//! Encoding of pools and reservations.

use ipam::model::{Allocatable, Pool, PoolKind, Reservation, ReservationKind};
use ipam::store::{Extra, Revision, Row, Uid};
use ipnet::IpNet;
use serde_json::{Map, Value, json};

use super::{FieldError, Fields, V3_METADATA, Wire, WireObject, state_modes};
use crate::group::ApiGroup;

/// The uses of a pool that names none.
const DEFAULT_USES: [&str; 2] = ["Workload", "Tunnel"];

/// Returns the strings of a list and leaves the list in the object.
fn texts(fields: &Fields<'_>, name: &str) -> Result<Vec<String>, FieldError> {
    let Some(value) = fields.peek(name) else {
        return Ok(Vec::new());
    };
    let list = value
        .as_array()
        .ok_or_else(|| fields.error(name, "is not a list"))?;
    let text = |v: &Value| {
        v.as_str()
            .map(Into::into)
            .ok_or_else(|| fields.error(name, format!("{v} is not a string")))
    };
    list.iter().map(text).collect()
}

impl Wire for PoolKind {
    /// Leaves all fields in the object, so that an update changes only those that `put` writes.
    fn take(object: &mut WireObject, group: ApiGroup) -> Result<(String, Pool, bool), FieldError> {
        let name = object.name().to_owned();
        let deleting = is_deleting(object, group);
        let conditions = object
            .0
            .get("status")
            .and_then(|s| s.get("conditions"))
            .and_then(Value::as_array);
        let condition = conditions
            .into_iter()
            .flatten()
            .find(|c| c["type"] == "Allocatable");
        let allocatable = match condition.and_then(|c| c["status"].as_str()) {
            Some("True") => Allocatable::True,
            Some("False") => Allocatable::False,
            _ => Allocatable::Unstated,
        };
        let before = object.0.get("spec").cloned();
        let mut spec = object.spec()?;
        let text = spec.required_text("cidr")?;
        let cidr = text.parse::<IpNet>().map(|c| c.trunc()).map_err(|_| text);
        let default_size = if matches!(cidr, Ok(IpNet::V6(_))) {
            122
        } else {
            26
        };
        let size = spec.integer("blockSize")?.unwrap_or(0);
        let size = u8::try_from(size)
            .map_err(|_| spec.error("blockSize", format!("{size} is out of range")))?;
        let mut allowed_uses = texts(&spec, "allowedUses")?;
        if allowed_uses.is_empty() {
            allowed_uses = DEFAULT_USES.map(String::from).into();
        }
        let pool = Pool {
            cidr,
            block_size: if size == 0 { default_size } else { size },
            node_selector: spec
                .text("nodeSelector")?
                .filter(|s| !s.is_empty())
                .unwrap_or_else(|| "all()".into()),
            namespace_selector: spec.text("namespaceSelector")?.unwrap_or_default(),
            allowed_uses,
            manual: spec.text("assignmentMode")?.as_deref() == Some("Manual"),
            disabled: spec.flag("disabled")?.unwrap_or(false),
            deleting,
            allocatable,
        };
        object
            .0
            .extend(before.map(|spec| ("spec".to_owned(), spec)));
        Ok((name, pool, false))
    }

    fn put(_: &String, pool: &Pool, _: ApiGroup, object: &mut WireObject) {
        let cidr = pool
            .cidr
            .as_ref()
            .map_or_else(Clone::clone, ToString::to_string);
        let spec = object.spec_mut();
        spec.insert("cidr".into(), cidr.into());
        spec.insert("blockSize".into(), pool.block_size.into());
        spec.insert("disabled".into(), pool.disabled.into());
        let mode = if pool.manual { "Manual" } else { "Automatic" };
        for (field, value, default) in [
            ("nodeSelector", json!(pool.node_selector), json!("all()")),
            (
                "namespaceSelector",
                json!(pool.namespace_selector),
                json!(""),
            ),
            ("allowedUses", json!(pool.allowed_uses), json!(DEFAULT_USES)),
            ("assignmentMode", json!(mode), json!("Automatic")),
        ] {
            // Older schemas lack some of these fields, and their servers refuse even the default.
            if value != default || spec.contains_key(field) {
                spec.insert(field.into(), value);
            }
        }
    }

    fn object_name(key: &String) -> String {
        key.clone()
    }

    fn kind(_: ApiGroup) -> &'static str {
        "IPPool"
    }

    fn plural(_: ApiGroup) -> &'static str {
        "ippools"
    }
}

/// Returns a new enabled pool with the settings, labels and annotations of an existing one, but
/// another name and CIDR. It states the modes that Calico needs, even if the existing pool does not.
pub fn part_of_pool(pool: &Row<PoolKind>, name: &str, cidr: IpNet) -> Row<PoolKind> {
    let object = pool.extra.text().and_then(|t| serde_json::from_str(t).ok());
    let mut object = WireObject(object.unwrap_or_default());
    object.0.remove("status");
    state_modes(object.spec_mut());
    let kept = ["labels", "annotations"];
    let metadata = object.metadata_mut();
    metadata.retain(|field, _| kept.contains(&field.as_str()));
    metadata.insert("name".into(), name.into());
    // In v1, an annotation contains the metadata that Calico's clients see.
    if let Some(inside) = metadata
        .get_mut("annotations")
        .and_then(|a| a.get_mut(V3_METADATA))
        && let Some(Ok(mut seen)) = inside
            .as_str()
            .map(serde_json::from_str::<Map<String, Value>>)
    {
        seen.retain(|field, _| kept.contains(&field.as_str()));
        *inside = Value::Object(seen).to_string().into();
    }
    Row {
        key: name.into(),
        value: Pool {
            cidr: Ok(cidr),
            disabled: false,
            deleting: false,
            allocatable: Allocatable::Unstated,
            ..pool.value.clone()
        },
        revision: Revision(String::new()),
        uid: Uid(String::new()),
        extra: Extra::new(&Value::Object(object.0).to_string()),
    }
}

/// Returns the v3 metadata that v1 stores in an annotation; null if there is none.
fn hidden_metadata(metadata: &Value) -> Value {
    let hidden = metadata["annotations"][V3_METADATA].as_str();
    let hidden = hidden.and_then(|text| serde_json::from_str(text).ok());
    hidden.unwrap_or_default()
}

/// Returns whether Calico sees a deletion timestamp on a pool. If an object of v1 has the annotation
/// with its metadata, Calico reads only that annotation, and keeps assigning from a pool that a
/// finalizer holds.
fn is_deleting(object: &WireObject, group: ApiGroup) -> bool {
    let hidden = object.0.get("metadata").map(hidden_metadata);
    match hidden {
        Some(hidden) if group == ApiGroup::V1 && hidden.is_object() => {
            hidden["deletionTimestamp"].is_string()
        }
        _ => object.metadata("deletionTimestamp").is_some(),
    }
}

/// Label of the pools that the Tigera operator manages.
pub(crate) const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "tigera-operator");

/// Returns whether the metadata of a pool has the label [`MANAGED_BY`].
pub(crate) fn is_of_tigera_operator(metadata: &Value) -> bool {
    let is_managed = |m: &Value| m["labels"][MANAGED_BY.0] == MANAGED_BY.1;
    is_managed(metadata) || is_managed(&hidden_metadata(metadata))
}

/// Calico's components that act on changes of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PoolControllers {
    /// Whether the Tigera operator manages the pool. It creates the pools of its `Installation`
    /// again, and deletes all others that have its label.
    pub tigera_operator: bool,
    /// Whether the pool has Calico's finalizer. If such a pool is deleted, Calico releases the
    /// affinities of all its blocks.
    pub finalizer: bool,
}

impl PoolControllers {
    /// Reads the metadata of the stored pool.
    pub fn of(pool: &Row<PoolKind>) -> Self {
        let object = pool.extra.text().and_then(|t| serde_json::from_str(t).ok());
        let object: Value = object.unwrap_or_default();
        let metadata = &object["metadata"];
        let mut finalizers = metadata["finalizers"].as_array().into_iter().flatten();
        Self {
            tigera_operator: is_of_tigera_operator(metadata),
            finalizer: finalizers.any(|name| name == "projectcalico.org/ippool-finalizer"),
        }
    }
}

impl Wire for ReservationKind {
    const OPTIONAL: bool = true;

    fn take(
        object: &mut WireObject,
        _: ApiGroup,
    ) -> Result<(String, Reservation, bool), FieldError> {
        let name = object.name().to_owned();
        let entries = match object.0.get("spec") {
            None | Some(Value::Null) => Vec::new(),
            Some(_) => texts(&object.spec()?, "reservedCIDRs")?,
        };
        Ok((name, Reservation { entries }, false))
    }

    fn put(_: &String, value: &Reservation, _: ApiGroup, object: &mut WireObject) {
        object
            .spec_mut()
            .insert("reservedCIDRs".into(), json!(value.entries));
    }

    fn object_name(key: &String) -> String {
        key.clone()
    }

    fn kind(_: ApiGroup) -> &'static str {
        "IPReservation"
    }

    fn plural(_: ApiGroup) -> &'static str {
        "ipreservations"
    }
}
