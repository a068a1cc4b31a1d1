//! Tests of the reports of a leak grace period of 0 that is inherited from Calico.

use std::net::IpAddr;

use ipam::model::BlockKind;
use ipam::store::{Freshness, Table};
use ipam_objects::Update;
use ipam_objects::update::ControllerSettings;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::*;
use crate::operator::tests::Loop;
use crate::testing::Log;

/// A node with an address in use, 10.0.0.0, and a leaked one, 10.0.0.1.
const CLUSTER: &str = "node a\npool p 10.0.0.0/24\n\
    block 10.0.0.0/30 a .0=h0:ns/p0@a .1=h1:ns/gone@a\npod ns/p0 on a ips 10.0.0.0\nhandles";
const HEADER: &str = "apiVersion: ipam-operator/v1\nkind: OperatorConfig\n";
const WARNING: &str = "reclaiming is disabled";

/// An operator with a configuration file, and its events.
struct Lab {
    test: Loop,
    file: NamedTempFile,
    events: mpsc::Receiver<PendingEvent>,
}

impl Lab {
    fn new() -> Self {
        let mut test = Loop::new(CLUSTER, |_| {});
        let file = NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), HEADER).expect("written");
        let now = test.context.clocks.both().wall;
        let followed = FollowedConfig::first(Default::default(), Some(file.path().into()), now);
        test.context.config_file = followed.expect("valid").0;
        let (queue, events) = mpsc::channel(64);
        test.context.observer.queue = queue;
        Self { test, file, events }
    }

    /// Sets the section of the node controller in Calico's configuration, and runs a pass.
    async fn configure_calico(&mut self, node: Value) {
        let object = json!({"spec": {"controllers": {"node": node}}});
        let (settings, _) = ControllerSettings::read(object.as_object().expect("an object"));
        let update = Update::Settings(Some(settings));
        self.test.operator.view.apply(&update);
        self.test.pass().await;
    }

    /// Sets `gc.leakGracePeriod` in the configuration file, and runs a pass.
    async fn configure_operator(&mut self, grace: &str) {
        let text = format!("{HEADER}gc:\n  leakGracePeriod: {grace}\n");
        std::fs::write(self.file.path(), text).expect("written");
        let context = &mut self.test.context;
        assert!(context.reload(context.clocks.both().wall));
        self.test.operator.apply_config(&context.config);
        self.test.pass().await;
    }

    fn is_reported(&self) -> bool {
        let page = self.test.context.observer.page.text();
        let series = "ipam_operator_condition{condition=\"ReclaimingDisabled\"} ";
        let value = page.lines().find_map(|line| line.strip_prefix(series));
        value.expect("exported") == "1"
    }

    /// Returns the texts of the warning events about the grace period since the last call.
    fn warnings(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.events.try_recv().ok())
            .filter(|event| event.warning && event.reason == EventReason::ReclaimingDisabled)
            .map(|event| event.text)
            .collect()
    }

    async fn allocated(&self) -> Vec<String> {
        let blocks = Table::<BlockKind>::list(&self.test.store, &(), Freshness::Latest).await;
        let mut addresses: Vec<IpAddr> = Vec::new();
        for row in blocks.expect("listed") {
            let owned = row.value.allocated();
            let owned = owned.filter(|(_, entry)| entry.released_at.is_none());
            addresses.extend(owned.filter_map(|(ordinal, _)| row.key.ip(ordinal)));
        }
        addresses.iter().map(ToString::to_string).collect()
    }

    /// Runs a pass in each of the next 20 minutes.
    async fn run_for_a_while(&mut self) {
        for _ in 0..20 {
            self.test.later(TimeDelta::minutes(1));
            self.test.pass().await;
        }
    }
}

#[tokio::test]
async fn inherited_zero_is_reported_once_until_its_advice_is_followed() {
    for (grace, purpose, left) in [
        ("15m", "release", &["10.0.0.0"][..]),
        ("0s", "keep", &["10.0.0.0", "10.0.0.1"]),
    ] {
        let log = Log::default();
        let _installed = log.install();
        let mut lab = Lab::new();
        lab.configure_calico(json!({"leakGracePeriod": "15m"}))
            .await;
        assert!(!lab.is_reported());

        lab.configure_calico(json!({"leakGracePeriod": "0s"})).await;
        lab.run_for_a_while().await;
        assert!(lab.is_reported());
        assert_eq!(lab.allocated().await, ["10.0.0.0", "10.0.0.1"]);
        let conditions = &lab.test.context.observer.conditions;
        let condition = conditions
            .bad()
            .filter(|(kind, _)| *kind == ConditionType::ReclaimingDisabled)
            .map(|(_, condition)| condition.message.clone());
        for texts in [condition.collect(), log.lines(WARNING), lab.warnings()] {
            assert_eq!(texts.len(), 1, "{texts:?}");
            assert!(texts[0].contains("set gc.leakGracePeriod"), "{texts:?}");
            let start = format!("To {purpose} ");
            let mut sentences = texts[0].split(". ");
            let advice = sentences.find(|sentence| sentence.starts_with(&start));
            assert!(advice.expect("advice").contains(&format!("to {grace}")));
        }

        lab.configure_operator(grace).await;
        assert!(!lab.is_reported());
        lab.run_for_a_while().await;
        assert_eq!(lab.allocated().await, left);
        assert_eq!(log.lines(WARNING).len(), 1);
        assert_eq!(lab.warnings(), [""; 0]);
    }
}

#[tokio::test]
async fn every_setting_of_calico_that_counts_as_zero_is_reported() {
    let mut lab = Lab::new();
    lab.test.pass().await;
    assert!(!lab.is_reported(), "without the object, the default holds");
    for (node, is_zero) in [
        (json!({}), true),
        (json!({"leakGracePeriod": "1s"}), false),
        (Value::Null, true),
        (json!({"leakGracePeriod": "soon"}), true),
        (json!({"leakGracePeriod": "-1m"}), true),
    ] {
        lab.configure_calico(node.clone()).await;
        assert_eq!(lab.is_reported(), is_zero, "{node}");
    }
}

#[tokio::test]
async fn new_leader_sends_the_event_that_it_did_not_send_as_a_standby() {
    let mut lab = Lab::new();
    lab.test.operator.set_active(false);
    lab.configure_calico(json!({"leakGracePeriod": "0s"})).await;
    assert!(lab.is_reported());
    assert_eq!(lab.warnings(), [""; 0]);
    lab.test.operator.set_active(true);
    lab.run_for_a_while().await;
    assert_eq!(lab.warnings().len(), 1);
}
