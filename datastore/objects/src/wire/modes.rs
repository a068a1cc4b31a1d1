//! The modes of a pool, which Calico needs although its CRDs do not require them.
//!
//! Calico's clients set a missing mode to `Never`, but its CRDs do not. When Felix starts, it ignores
//! a pool that lacks a mode. If no other pool has the same encapsulation, Felix then takes the pool
//! for a change of the encapsulation, and exits.
//!
//! calico-kube-controllers v3.30 and v3.31 crash on a load balancer pool without an assignment mode.

use ipam::model::PoolKind;
use ipam::pools::Use;
use ipam::store::Row;
use serde_json::{Map, Value};

const IPIP: &str = "ipipMode";
const VXLAN: &str = "vxlanMode";
const ASSIGNMENT: &str = "assignmentMode";

/// The `spec` of a pool.
type Spec = Map<String, Value>;

/// Returns the `spec` of a pool as it is stored; `None` if the row lacks its object.
pub fn stored_spec(pool: &Row<PoolKind>) -> Option<Spec> {
    let object: Value = serde_json::from_str(pool.extra.text()?).ok()?;
    object["spec"].as_object().cloned()
}

fn stated<'a>(spec: &'a Spec, field: &str) -> Option<&'a str> {
    spec.get(field)?.as_str().filter(|mode| !mode.is_empty())
}

/// Returns the mode that is in effect. Pools of early versions have `ipip` instead of `ipipMode`.
fn effective<'a>(spec: &'a Spec, field: &str) -> &'a str {
    let legacy = spec
        .get("ipip")
        .filter(|ipip| field == IPIP && ipip["enabled"] == true);
    match (stated(spec, field), legacy) {
        (Some(mode), _) => mode,
        (None, Some(ipip)) if ipip["mode"] == "cross-subnet" => "CrossSubnet",
        (None, Some(_)) => "Always",
        (None, None) => "Never",
    }
}

/// Adds the missing modes to the `spec` of a pool, without changing its behaviour.
pub fn state_modes(spec: &mut Spec) {
    for field in [IPIP, VXLAN] {
        let mode = effective(spec, field).into();
        spec.insert(field.into(), mode);
    }
    // A CRD that lacks this field rejects it, but every Calico with load balancers has it.
    let uses = spec.get("allowedUses").and_then(Value::as_array);
    let allows_balancers =
        uses.is_some_and(|uses| uses.contains(&Use::LoadBalancer.as_str().into()));
    if allows_balancers && stated(spec, ASSIGNMENT).is_none() {
        spec.insert(ASSIGNMENT.into(), "Automatic".into());
    }
}

/// The encapsulation of a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Encapsulation {
    /// Whether the pool uses IP-in-IP.
    pub ipip: bool,
    /// Whether the pool uses VXLAN.
    pub vxlan: bool,
    /// The field of the other mode, if the pool uses one mode and does not state the other.
    pub missing_mode: Option<&'static str>,
}

impl Encapsulation {
    /// Reads the stored pool; `None` if the row lacks its object.
    pub fn read(pool: &Row<PoolKind>) -> Option<Self> {
        let spec = stored_spec(pool)?;
        let is_on = |field| matches!(effective(&spec, field), "Always" | "CrossSubnet");
        let ipip = is_on(IPIP);
        let vxlan = is_on(VXLAN);
        let other = if ipip { VXLAN } else { IPIP };
        let is_missing = ipip != vxlan && stated(&spec, other).is_none();
        Some(Self {
            ipip,
            vxlan,
            missing_mode: is_missing.then_some(other),
        })
    }
}
