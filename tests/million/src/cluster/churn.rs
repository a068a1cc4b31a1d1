//! The changes that kubelets and the CNI plugin make.

use fastrand::Rng;

use super::history::ChangeType;
use super::{Cluster, HANDLES, PODS};
use crate::objects::Object;
use crate::objects::generated::{Handle, Pod, Stage};
use crate::objects::names::Sandbox;

impl Cluster {
    /// Replaces a random pod with this probability, and otherwise updates its status.
    pub fn change_a_pod(&mut self, random: &mut Rng, replaced: f64) {
        let start = random.usize(..self.pods.len());
        let mut pods = self.pods[start..]
            .iter()
            .chain(&self.pods[..start])
            .flatten();
        let Some(sandbox) = pods.next().map(|pod| pod.sandbox) else {
            return;
        };
        if random.f64() < replaced {
            self.stop(sandbox);
            self.start_successor(sandbox);
        } else {
            self.change_pod(ChangeType::Modified, sandbox, Stage::Running);
        }
    }

    /// The plugin releases an address in its block, and then deletes the handle.
    fn stop(&mut self, sandbox: Sandbox) {
        self.change_pod(ChangeType::Modified, sandbox, Stage::Stopped);
        self.change_block(sandbox.block(), |block| block.release(sandbox));
        self.change_handle(ChangeType::Deleted, sandbox);
        self.change_pod(ChangeType::Deleted, sandbox, Stage::Stopped);
    }

    /// The plugin creates the handle, and then assigns the address in its block.
    fn start_successor(&mut self, old: Sandbox) {
        let generation = old.generation.wrapping_add(1);
        // Neither a pending pod nor a handle shows the address, which is not known yet.
        let pending = Sandbox { generation, ..old };
        self.change_pod(ChangeType::Added, pending, Stage::Pending);
        self.change_handle(ChangeType::Added, pending);
        let assigned = self.change_block(old.block(), |block| block.assign(old.number, generation));
        if let Some(sandbox) = assigned {
            self.change_pod(ChangeType::Modified, sandbox, Stage::Running);
        }
    }

    fn change_pod(&mut self, what: ChangeType, sandbox: Sandbox, stage: Stage) {
        let revision = self.next_revision();
        let pod = Pod {
            sandbox,
            revision,
            stage,
        };
        self.pods[sandbox.number as usize] = (what != ChangeType::Deleted).then_some(pod);
        self.record(PODS, what, Object::Pod(pod));
    }

    fn change_handle(&mut self, what: ChangeType, sandbox: Sandbox) {
        let revision = self.next_revision();
        let handle = Object::Handle(Handle { sandbox, revision });
        self.handles[sandbox.number as usize] =
            (what != ChangeType::Deleted).then(|| handle.clone());
        self.record(HANDLES, what, handle);
    }
}
