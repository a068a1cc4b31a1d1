//! The commands that create the simulated pools and reservations, if that is safe.

use ipam::Row;
use ipam::model::PoolKind;
use ipam_client::discovery::validates_in_v3;
use ipam_diagnosis::{Facts, Step, Target, creation_steps};
use ipam_objects::ApiGroup;
use ipnet::IpNet;

use crate::output::Screen;
use crate::snapshot::Loaded;
use crate::steps::{sentence, steps_text};

/// Either the steps, or why there are none.
#[derive(Default)]
pub(super) struct Creation {
    pub steps: Vec<Step>,
    pub refusal: Option<String>,
}

impl Creation {
    /// Tries the new objects on the cluster as it is, because the user may make no other change.
    pub(super) fn of(
        loaded: &Loaded,
        mut facts: Facts<'_>,
        pools: &[Row<PoolKind>],
        reserved: &[IpNet],
    ) -> Self {
        if pools.is_empty() && reserved.is_empty() {
            return Self::default();
        }
        if let Some(cluster) = &loaded.cluster
            && cluster.wait(validates_in_v3(cluster.store.connection()))
        {
            facts.group = ApiGroup::V3;
        }
        match creation_steps(&facts, pools, reserved) {
            Ok(steps) => Self {
                steps,
                refusal: None,
            },
            Err(refusal) => Self {
                steps: Vec::new(),
                refusal: Some(refusal.to_string()),
            },
        }
    }

    pub(super) fn text(&self, target: &Target, screen: &Screen) -> String {
        match &self.refusal {
            Some(refusal) => format!("\n{}", screen.fold(&sentence(refusal, '.'), 0)),
            None if self.steps.is_empty() => String::new(),
            None => format!("\n{}", steps_text(&self.steps, target, 0, screen)),
        }
    }
}
