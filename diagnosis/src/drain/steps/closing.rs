//! The steps around disabling the pool, which stops all new pods if something unseen names it.

use ipam::pools::{PoolState, Use};
use ipam_accounting::plural::quantity;
use ipam_objects::networks::CONFIG_MAP;
use ipam_objects::requests::POOLS;

use super::{Plan, Stage, WayBack, sentence, step};
use crate::machines::stranded_machines;
use crate::trial::{Change, Refusal};
use crate::{Command, Step, changes};

fn no_way_back(refusal: &Refusal) -> String {
    format!(
        "Disabling the pool cannot be undone. {}",
        sentence(&refusal.to_string())
    )
}

impl Plan<'_> {
    /// Returns the steps that undo [`Self::disable`], or why they would do harm.
    fn reopen(&self) -> Result<Vec<Step>, Refusal> {
        if self.pool.state == PoolState::Deleting {
            return Ok(Vec::new());
        }
        let reopen = Change::Reopen(self.pool.name.clone());
        self.closed.clone().take(reopen)
    }

    /// Adds the way back to a step, or says that there is none. `condition` follows "if".
    pub(super) fn with_way_back(&self, mut stage: Stage, condition: &'static str) -> Stage {
        let mut commands = Vec::new();
        match self.reopen() {
            Ok(steps) => {
                if let Some(edit) = steps.first().filter(|_| self.pool.is_managed) {
                    stage.description += &format!(" To re-enable the pool, first {}.", edit.text);
                }
                commands.extend(steps.into_iter().filter_map(|step| step.command));
            }
            Err(refusal) => stage.description += &format!(" {}", no_way_back(&refusal)),
        }
        stage.way_back = (!commands.is_empty()).then_some(WayBack {
            condition,
            commands,
        });
        stage
    }

    /// Returns a warning, unless the CNI configurations that the cluster stores were read.
    pub(super) fn warn_of_unseen_configurations(&self) -> Option<Stage> {
        let configs = &self.input.networks.configs;
        let are_seen = self.input.networks.unread.is_empty()
            && configs.iter().any(|config| config.kind == CONFIG_MAP)
            && configs.iter().all(|config| config.pools.is_some());
        let description = "Check that no CNI configuration lists the pool in ipv4_pools or \
            ipv6_pools. Some configurations could not be read, so look in /etc/cni/net.d on the \
            nodes and in the NetworkAttachmentDefinitions. If a configuration lists the pool, \
            change it now. Otherwise, new pods that use that configuration will not start.";
        (!are_seen && self.pool.allows(Use::Workload)).then(|| step(description, []))
    }

    /// Returns a warning if the cluster has calico-config, because the nodes may have an earlier
    /// state of it.
    pub(super) fn warn_of_unfinished_rollout(&self) -> Option<Stage> {
        if !self
            .input
            .networks
            .configs
            .iter()
            .any(|config| config.kind == CONFIG_MAP)
        {
            return None;
        }
        let mut description = String::from(
            "If calico-config has ever listed the pool, continue only if calico-node has \
             restarted on every node since the pool was removed from it. A change to calico-config \
             takes effect only when the calico-node rollout has finished.",
        );
        if let Some(nodes) = self.nodes_that_stall_calico() {
            description += &format!(" A rollout cannot finish while {nodes}.");
        }
        Some(step(description, []))
    }

    pub(super) fn disable(&self) -> Option<Stage> {
        let steps = self.disabling.as_ref().ok()?;
        let warning = self.reopen().err().as_ref().map(no_way_back);
        let warning = warning.unwrap_or_default();
        let after = format!("Running pods keep their addresses. {warning}");
        Some(Stage::from_steps("", steps, &after))
    }

    /// Returns a namespace that names no pool, because an annotation overrides the CNI
    /// configuration. One whose pods move is preferred, because pools may select namespaces.
    fn probe_namespace(&self) -> &str {
        let namespaces = self.input.dump.requests.namespaces();
        let names_no_pool = |name: &&str| {
            let annotations = namespaces.get(*name);
            annotations.is_some_and(|own| POOLS.iter().all(|key| own.list(key).is_empty()))
        };
        let moving = self
            .residents
            .moves
            .pods
            .keys()
            .map(|(_, group)| group.namespace.as_str());
        let others = ["default"]
            .into_iter()
            .chain(namespaces.keys().map(String::as_str));
        let first = moving.filter(names_no_pool).min();
        first
            .or_else(|| others.into_iter().find(names_no_pool))
            .unwrap_or("default")
    }

    /// Returns the step that starts one pod, if the pool is one for pods.
    pub(super) fn prove_that_pods_start(&self) -> Option<Stage> {
        if !self.pool.allows(Use::Workload) {
            return None;
        }
        let [run, wait, delete] = changes::probe(self.probe_namespace());
        let description = "Start a probe pod to verify that new pods get an address. You can use \
            any image and settings that your cluster accepts. If the probe pod gets no address, \
            re-enable the pool and do not restart anything.";
        let condition = "the probe pod gets no address";
        let mut stage =
            self.with_way_back(step(description, [run, wait, delete.clone()]), condition);
        let way_back = stage.way_back.get_or_insert(WayBack {
            condition,
            commands: Vec::new(),
        });
        way_back.commands.push(delete);
        Some(stage)
    }

    /// Returns a step if pods hang. `prohibition` is a sentence about what has to wait for them.
    pub(super) fn investigate_hanging_pods(&self, prohibition: &str) -> Option<Stage> {
        let first = self.hanging.first()?;
        let which = match self.hanging.len() - 1 {
            0 => format!("Pod {first} has"),
            more => format!(
                "Pod {first} and {} have",
                quantity(more, "other pod", "other pods")
            ),
        };
        let mut description = format!(
            "{which} been waiting for an IP address for more than a minute, so other new pods \
             may not start either. {prohibition}"
        );
        let commands = [Command::ipamctl("stuck")];
        if !self.pool.is_closed {
            return Some(step(description, commands));
        }
        description += " If the pod events mention the pool, a CNI configuration still lists it. \
            In that case, correct the configuration or re-enable the pool.";
        if stranded_machines(self.input.facts.cache, self.pool.cidr).is_some() {
            description += " Also re-enable the pool if a virtual machine is waiting for its \
                address in the pool.";
        }
        Some(self.with_way_back(
            step(description, commands),
            "you need to re-enable the pool",
        ))
    }
}
