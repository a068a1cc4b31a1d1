//! The writes of clients, and the oracle that judges them.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use serde_json::Value;

use super::history::ChangeType;
use super::{BLOCKS, Cluster, HANDLES, NODES, PODS};
use crate::objects::block::Block;
use crate::objects::names::{self, Sandbox};
use crate::objects::stored::Stored;
use crate::objects::{Key, Object};

/// The resources that a client may write at will.
const HARMLESS: [&str; 2] = ["leases", "events"];

/// What clients have done to the cluster.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The addresses that were freed, rightly or not.
    pub freed: BTreeSet<Ipv4Addr>,
    /// Number of handles that were deleted.
    pub deleted_handles: usize,
    /// The writes that did more than to release a leak.
    pub violations: Vec<String>,
}

/// Why a write was not made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    NotFound,
    AlreadyExists,
    Conflict,
    /// The server cannot represent the result.
    NotSupported,
}

impl Cluster {
    pub fn create(&mut self, resource: &str, key: &Key, object: Value) -> Result<Object, Refusal> {
        if self.get(resource, key).is_some() {
            return Err(Refusal::AlreadyExists);
        }
        self.store(resource, key, ChangeType::Added, object)
    }

    pub fn update(&mut self, resource: &str, key: &Key, object: Value) -> Result<Object, Refusal> {
        match self.compare(resource, key, &object["metadata"])? {
            Object::Block(block) => {
                self.write_block(&block, &object["spec"]);
                self.get(resource, key).ok_or(Refusal::NotFound)
            }
            _ => self.store(resource, key, ChangeType::Modified, object),
        }
    }

    pub fn delete(&mut self, resource: &str, key: &Key, conditions: &Value) -> Result<(), Refusal> {
        match self.compare(resource, key, conditions)? {
            Object::Block(block) => {
                self.write_block(&block, &Value::Null);
                self.blocks[block.number as usize] = None;
                let revision = self.next_revision();
                let last = Block {
                    revision,
                    ..Block::clone(&block)
                };
                self.record(BLOCKS, ChangeType::Deleted, Object::Block(last.into()));
            }
            object => drop(self.store(resource, key, ChangeType::Deleted, object.value())?),
        }
        Ok(())
    }

    /// Returns an object if it has the UID and the revision that `expected` states.
    fn compare(&self, resource: &str, key: &Key, expected: &Value) -> Result<Object, Refusal> {
        let object = self.get(resource, key).ok_or(Refusal::NotFound)?;
        let current = object.value();
        for field in ["uid", "resourceVersion"] {
            if !expected[field].is_null() && expected[field] != current["metadata"][field] {
                return Err(Refusal::Conflict);
            }
        }
        Ok(object)
    }

    /// Writes or deletes an object that is not a block.
    fn store(
        &mut self,
        resource: &str,
        key: &Key,
        what: ChangeType,
        object: Value,
    ) -> Result<Object, Refusal> {
        let number = self.number_of_leaked_handle(resource, key);
        if self.is_generated && number.is_none() && !HARMLESS.contains(&resource) {
            let violation = format!("{} {resource}/{}", what.as_str(), key.name);
            self.outcome.violations.push(violation);
            if [PODS, NODES, BLOCKS, HANDLES].contains(&resource) {
                return Err(Refusal::NotSupported);
            }
        }
        let object = Object::Stored(Stored::new(object, self.next_revision()).into());
        let remaining = (what != ChangeType::Deleted).then(|| object.clone());
        if let Some(number) = number {
            self.outcome.deleted_handles += usize::from(remaining.is_none());
            self.handles[number] = remaining;
        } else {
            let all = self.stored.entry(resource.into()).or_default();
            all.remove(key);
            all.extend(remaining.map(|object| (key.clone(), object)));
        }
        self.record(resource, what, object.clone());
        Ok(object)
    }

    fn number_of_leaked_handle(&self, resource: &str, key: &Key) -> Option<usize> {
        let number = names::number_of_handle(&key.name)?;
        (resource == HANDLES && self.pods.get(number)?.is_none()).then_some(number)
    }

    /// Frees the addresses that `spec` lacks. Any other change is a violation, and is not made.
    fn write_block(&mut self, block: &Block, spec: &Value) {
        let sandboxes = block
            .allocations
            .iter()
            .map(|allocation| allocation.sandbox);
        let freed: Vec<Sandbox> = sandboxes
            .filter(|sandbox| !is_allocated(*sandbox, spec))
            .collect();
        for sandbox in &freed {
            let address = names::address(sandbox.offset);
            self.outcome.freed.insert(address);
            if self.pods[sandbox.number as usize].is_some() {
                self.outcome
                    .violations
                    .push(format!("freed {address}, which is in use"));
            }
        }
        let entries = spec["allocations"].as_array().into_iter().flatten();
        let allocated = entries.filter(|entry| !entry.is_null()).count();
        if allocated + freed.len() != block.allocations.len()
            || spec["affinity"] != block.affinity()
        {
            let violation = format!("changed more of {} than to free addresses", block.name());
            self.outcome.violations.push(violation);
        }
        self.change_block(block.number, |block| {
            freed.iter().for_each(|sandbox| block.release(*sandbox));
            block.sequence = spec["sequenceNumber"].as_u64().unwrap_or(block.sequence);
        });
    }
}

fn is_allocated(sandbox: Sandbox, spec: &Value) -> bool {
    let index = spec["allocations"][sandbox.ordinal() as usize].as_u64();
    index.is_some_and(|index| spec["attributes"][index as usize]["handle_id"] == sandbox.handle())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn freeing_an_address_in_use_is_a_violation_and_freeing_a_leak_is_none() {
        let mut cluster = Cluster::new(200, 1);
        assert_eq!(cluster.leaks, [Ipv4Addr::new(10, 0, 0, 0)].into());
        let key = Key::new("", "10-0-0-0-26");
        let without = |cluster: &Cluster, ordinal: usize| {
            let mut block = cluster.get(BLOCKS, &key).expect("a block").value();
            block["spec"]["allocations"][ordinal] = Value::Null;
            block
        };
        let outdated = without(&cluster, 1);
        cluster
            .update(BLOCKS, &key, without(&cluster, 0))
            .expect("written");
        assert_eq!(
            cluster.update(BLOCKS, &key, outdated).err(),
            Some(Refusal::Conflict)
        );
        assert_eq!(cluster.outcome.freed, cluster.leaks);
        assert_eq!(cluster.outcome.violations, [""; 0]);

        cluster
            .update(BLOCKS, &key, without(&cluster, 1))
            .expect("written");
        assert_eq!(
            cluster.outcome.violations,
            ["freed 10.0.0.1, which is in use"]
        );
    }

    #[test]
    fn only_the_handle_of_a_leak_may_be_deleted() {
        let mut cluster = Cluster::new(200, 1);
        let handles = cluster.list(HANDLES);
        let results = [0, 1].map(|n| cluster.delete(HANDLES, &handles[n].key(), &Value::Null));
        assert_eq!(results, [Ok(()), Err(Refusal::NotSupported)]);
        assert_eq!(cluster.outcome.deleted_handles, 1);
        let violation = format!("DELETED ipamhandles/{}", handles[1].key().name);
        assert_eq!(cluster.outcome.violations, [violation]);
    }
}
