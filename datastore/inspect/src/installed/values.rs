//! The values of an operator's configuration, as far as others can see them.

use chrono::TimeDelta;
use ipam::audit::Assigner;
use ipam_accounting::schedule::GracePeriods;
use ipam_objects::text::{boolean, duration, integer, listen_address, share, time};
use ipam_objects::update::ControllerSettings;
use serde_json::{Map, Value};

use super::{Breaker, OperatorState, items, option_value, words};
use crate::brake::{Allowance, Limit};
use crate::opt_outs::OptOutSettings;
use crate::remembered::LeaseName;

/// Default number of the admin port.
const ADMIN_PORT: u16 = 9095;

/// Why the value of a key is not known.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownValue {
    /// The operator refuses the value, and may still run with an earlier one.
    #[error("its configuration is invalid ({0} is {1:?})")]
    Invalid(&'static str, String),
    /// A variable from a Secret or ConfigMap may set the key.
    #[error("its {0} may be set by an environment variable that cannot be read")]
    Hidden(&'static str),
}

/// The arguments, variables and configuration file of an operator.
#[derive(Clone, Debug, Default)]
pub struct ConfiguredValues {
    container: Value,
    file: Map<String, Value>,
}

impl ConfiguredValues {
    /// Returns the values of an operator that has only this file.
    pub fn of_file(file: Map<String, Value>) -> Self {
        Self::new(Value::Null, file)
    }

    pub(super) fn new(container: Value, file: Map<String, Value>) -> Self {
        Self { container, file }
    }

    /// Returns the name of the Lease of an operator that runs in a namespace.
    pub fn lease(&self, namespace: &str) -> LeaseName {
        let name = self.text("lease-name", "leaderElection.leaseName");
        let elsewhere = self.text("lease-namespace", "leaderElection.leaseNamespace");
        LeaseName {
            namespace: elsewhere.unwrap_or_else(|| namespace.into()),
            name: name.unwrap_or_else(|| "ipam-operator".into()),
        }
    }

    /// Returns whether the replicas elect a leader.
    pub fn elects(&self) -> bool {
        self.switch("leader-elect", "leaderElection.enabled") != Ok(Some(false))
    }

    /// Returns the number of the admin port.
    pub fn admin_port(&self) -> u16 {
        let address = self.parsed("admin-listen", "server.adminListen", listen_address);
        address.ok().flatten().map_or(ADMIN_PORT, |a| a.port())
    }

    /// Returns who is stated to assign the addresses of pods.
    pub fn assigned_by(&self) -> Option<Assigner> {
        Assigner::named(&self.text("assigned-by", "datastore.assignedBy")?)
    }

    /// Returns the state of a working operator with these values. `calico` has the grace period
    /// that it inherits. A test of the operator compares the result with what it does itself.
    ///
    /// # Errors
    /// A value that decides about releases is not known.
    pub fn state(&self, calico: Option<ControllerSettings>) -> Result<OperatorState, UnknownValue> {
        let enforces = |text: &str| match text.to_lowercase().as_str() {
            "enforce" => Ok(true),
            "audit" => Ok(false),
            _ => Err(()),
        };
        let repair = self.text("index-repair", "gc.indexRepair");
        let has_mistakes = !OptOutSettings::of(&self.file).mistakes.is_empty();
        Ok(OperatorState {
            enforces: self.parsed("mode", "mode", enforces)?.unwrap_or(true),
            paused: self.switch("paused", "paused")? == Some(true) || has_mistakes,
            grace: self.grace(calico)?,
            breaker: Breaker {
                limit: self.limit()?,
                allow: self.allowance(),
                ..Breaker::default()
            },
            repairs_index: repair.is_some_and(|text| text.eq_ignore_ascii_case("repair")),
            adopts: self.switch("adopt", "gc.adopt")? == Some(true),
            ..OperatorState::default()
        })
    }

    fn grace(&self, calico: Option<ControllerSettings>) -> Result<GracePeriods, UnknownValue> {
        let default = GracePeriods::default();
        let own = self.parsed("leak-grace-period", "gc.leakGracePeriod", duration)?;
        let inherited = calico.map(|settings| settings.leak_grace.unwrap_or(TimeDelta::zero()));
        let vm_floor = self.parsed("vm-grace-period", "gc.vmGracePeriod", duration)?;
        Ok(GracePeriods {
            grace: own.or(inherited).unwrap_or(default.grace),
            vm_floor: vm_floor.unwrap_or(default.vm_floor),
        })
    }

    fn limit(&self) -> Result<Limit, UnknownValue> {
        let default = Limit::default();
        let share = self.parsed("brake-max-share", "brake.maxShare", share)?;
        let addresses = self.parsed("brake-min-addresses", "brake.minAddresses", integer)?;
        let window = self.parsed("brake-window", "brake.window", duration)?;
        Ok(Limit {
            share: share.unwrap_or(default.share),
            addresses: addresses.unwrap_or(default.addresses),
            window: window.unwrap_or(default.window),
        })
    }

    fn allowance(&self) -> Option<Allowance> {
        let allow = self.in_file("brake.allow")?;
        Some(Allowance {
            up_to: integer(&scalar(&allow["upTo"])?).ok()?,
            until: time(allow["until"].as_str()?).ok()?,
        })
    }

    /// Returns the text of a key from its flag, else from its variable, else from the file.
    fn text(&self, flag: &str, key: &str) -> Option<String> {
        let variable = self.variable(flag).and_then(|v| v["value"].as_str());
        let in_file = self.in_file(key).and_then(scalar);
        let places = [
            option_value(&self.container, flag),
            variable,
            in_file.as_deref(),
        ];
        let mut texts = places.into_iter().flatten().map(str::trim);
        texts.find(|text| !text.is_empty()).map(str::to_owned)
    }

    /// Returns the value of a key; `None` if it has its default.
    fn parsed<T, E>(
        &self,
        flag: &str,
        key: &'static str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Option<T>, UnknownValue> {
        if self.is_hidden(flag) {
            return Err(UnknownValue::Hidden(key));
        }
        let text = self.text(flag, key).filter(|text| text != "null");
        let parsed = text.map(|text| parse(&text).map_err(|_| UnknownValue::Invalid(key, text)));
        parsed.transpose()
    }

    /// Does the same as [`Self::parsed`] for a flag that means `true` if it has no value.
    fn switch(&self, flag: &str, key: &'static str) -> Result<Option<bool>, UnknownValue> {
        if words(&self.container).contains(&format!("--{flag}").as_str()) {
            return Ok(Some(true));
        }
        self.parsed(flag, key, boolean)
    }

    /// Returns whether a variable whose value cannot be seen may set a key.
    fn is_hidden(&self, flag: &str) -> bool {
        let is_hidden = match self.variable(flag) {
            Some(variable) => !variable["valueFrom"].is_null(),
            None => items(&self.container["envFrom"]).next().is_some(),
        };
        is_hidden && option_value(&self.container, flag).is_none()
    }

    /// Returns the value that the file gives to a key, in nested or in dotted form.
    fn in_file(&self, key: &str) -> Option<&Value> {
        nested_or_dotted(&self.file, key)
    }

    fn variable(&self, flag: &str) -> Option<&Value> {
        let name = format!("IPAM_OPERATOR_{}", flag.replace('-', "_").to_uppercase());
        items(&self.container["env"]).rfind(|variable| variable["name"] == name)
    }
}

fn nested_or_dotted<'a>(section: &'a Map<String, Value>, key: &str) -> Option<&'a Value> {
    let nested = |(at, _): (usize, &str)| {
        nested_or_dotted(section.get(&key[..at])?.as_object()?, &key[at + 1..])
    };
    let dotted = section.get(key);
    dotted.or_else(|| key.match_indices('.').find_map(nested))
}

/// Returns a string, number or boolean as text.
fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        // Helm cannot tell 16.0 from 16.
        Value::Number(number) => Some(number.as_f64()?.to_string()),
        Value::Bool(flag) => Some(flag.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn state(container: Value, file: &str) -> Result<OperatorState, UnknownValue> {
        let file = ipam_dump::config_file::parse(file).expect("YAML");
        let calico = ControllerSettings {
            leak_grace: None,
            unclear: false,
            other_collector: false,
        };
        ConfiguredValues::new(container, file).state(Some(calico))
    }

    #[test]
    fn flags_and_variables_override_the_file() {
        let file = "{mode: enforce, paused: false, gc: {leakGracePeriod: 1h}}";
        let container = json!({"args": ["run", "--paused", "--leak-grace-period", "2m"],
            "env": [{"name": "IPAM_OPERATOR_MODE", "value": "audit"}]});
        let overridden = state(container, file).expect("known");
        assert!(!overridden.enforces && overridden.paused);
        assert_eq!(overridden.grace.grace, TimeDelta::minutes(2));
        let resumed = state(json!({"args": ["--paused=false"]}), "paused: true");
        assert!(!resumed.expect("known").paused);
    }

    #[test]
    fn a_grace_period_that_calico_has_switched_off_is_inherited() {
        let inherited = state(json!({}), "mode: enforce").expect("known");
        assert_eq!(inherited.grace.grace, TimeDelta::zero());
    }

    #[test]
    fn a_mode_from_a_secret_is_not_guessed() {
        let container = json!({"env": [{"name": "IPAM_OPERATOR_MODE", "valueFrom": {}}]});
        let unknown = state(container, "mode: enforce");
        assert_eq!(unknown, Err(UnknownValue::Hidden("mode")));
    }
}
