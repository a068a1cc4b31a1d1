//! The kinds of volumes in which a pod keeps data, and whether the pod is using them.

use std::fmt;

use serde::de::{IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::json;

use super::CoreObject;

/// Which kinds of lasting volumes a pod has.
///
/// It is decoded from `spec.volumes`, and encoded as a list of volumes without names or paths. A
/// value of another shape has no volumes: no verdict depends on them, so a pod must not become
/// undecodable because somebody has redacted them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DataVolumes {
    pub has_host_path: bool,
    pub has_claim: bool,
}

impl DataVolumes {
    pub(super) fn is_empty(self) -> bool {
        self == Self::default()
    }
}

impl Serialize for DataVolumes {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let host_path = self.has_host_path.then(|| json!({"hostPath": {}}));
        let claim = self.has_claim.then(|| json!({"persistentVolumeClaim": {}}));
        to.collect_seq(host_path.into_iter().chain(claim))
    }
}

impl<'de> Deserialize<'de> for DataVolumes {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(VolumesVisitor)
    }
}

/// A field of a volume.
#[derive(Deserialize)]
#[serde(field_identifier, rename_all = "camelCase")]
enum Field {
    HostPath,
    PersistentVolumeClaim,
    #[serde(other)]
    Other,
}

/// Reads a list of volumes, or one volume, without allocating memory.
struct VolumesVisitor;

impl<'de> Visitor<'de> for VolumesVisitor {
    type Value = DataVolumes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of volumes")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<DataVolumes, A::Error> {
        let mut all = DataVolumes::default();
        while let Some(volume) = list.next_element::<DataVolumes>()? {
            all.has_host_path |= volume.has_host_path;
            all.has_claim |= volume.has_claim;
        }
        Ok(all)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<DataVolumes, A::Error> {
        let mut volume = DataVolumes::default();
        while let Some((field, value)) = fields.next_entry::<Field, Option<IgnoredAny>>()? {
            match field {
                Field::HostPath => volume.has_host_path = value.is_some(),
                Field::PersistentVolumeClaim => volume.has_claim = value.is_some(),
                Field::Other => {}
            }
        }
        Ok(volume)
    }

    fn visit_unit<E>(self) -> Result<DataVolumes, E> {
        Ok(DataVolumes::default())
    }

    fn visit_str<E>(self, _: &str) -> Result<DataVolumes, E> {
        Ok(DataVolumes::default())
    }

    fn visit_bool<E>(self, _: bool) -> Result<DataVolumes, E> {
        Ok(DataVolumes::default())
    }

    fn visit_i64<E>(self, _: i64) -> Result<DataVolumes, E> {
        Ok(DataVolumes::default())
    }

    fn visit_u64<E>(self, _: u64) -> Result<DataVolumes, E> {
        Ok(DataVolumes::default())
    }

    fn visit_f64<E>(self, _: f64) -> Result<DataVolumes, E> {
        Ok(DataVolumes::default())
    }
}

impl CoreObject {
    /// Returns whether a pod has a `persistentVolumeClaim` or `hostPath` volume.
    pub(crate) fn keeps_data(&self) -> bool {
        self.spec.as_ref().is_some_and(|s| !s.volumes.is_empty())
    }

    /// Returns whether a pod is still `Pending`, or reports containers of which none runs. Such a pod
    /// does not show that several pods can share its volumes.
    pub(crate) fn is_down(&self) -> bool {
        let phase = self.status.as_ref().and_then(|s| s.phase.as_deref());
        phase == Some("Pending") || self.containers().next().is_some() && !self.runs()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::facts::{CoreObject, pruned};

    fn pod(volumes: Value) -> Value {
        json!({"kind": "Pod", "spec": {"volumes": volumes}})
    }

    fn keeps_data(pod: &Value) -> bool {
        CoreObject::deserialize(pod).expect("decodes").keeps_data()
    }

    #[test]
    fn a_dump_keeps_the_kind_of_a_lasting_volume_and_nothing_else() {
        let scratch = json!({"name": "secret", "emptyDir": {}});
        for (kind, source) in [
            ("hostPath", json!({"path": "/secret"})),
            ("persistentVolumeClaim", json!({"claimName": "secret"})),
        ] {
            let whole = pod(json!([scratch, {"name": "secret", kind: source}, scratch]));
            let less = pruned(&whole);
            assert_eq!(less["spec"], json!({"volumes": [{kind: {}}]}));
            assert!(keeps_data(&whole) && keeps_data(&less), "{kind}");
        }
    }

    #[test]
    fn other_volumes_and_values_keep_no_data() {
        for volumes in [
            json!([{"emptyDir": {}}, {"configMap": {"name": "hostPath"}}, {"ephemeral": {}}]),
            json!([{"emptyDir": {}, "hostPath": null, "persistentVolumeClaim": null}]),
            json!([]),
            json!(null),
            json!("REDACTED"),
            json!([null, "REDACTED", true, -1, 1, 0.5]),
        ] {
            let whole = pod(volumes);
            assert!(!keeps_data(&whole), "{whole}");
            assert_eq!(pruned(&whole)["spec"], json!({}));
        }
    }
}
