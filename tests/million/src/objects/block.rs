//! Blocks, and their JSON.

use std::collections::VecDeque;

use serde_json::{Value, json};

use super::names::{self, BLOCK_SIZE, BLOCKS_PER_NODE, HANDLE_PREFIX, Sandbox};
use super::text::Text;
use super::{CALICO, CREATED, FIRST_REVISION};

#[derive(Clone, Copy, Debug)]
pub struct Allocation {
    pub sandbox: Sandbox,
    pub sequence: u64,
}

#[derive(Clone, Debug)]
pub struct Block {
    pub number: u32,
    pub revision: u32,
    pub sequence: u64,
    pub allocations: Vec<Allocation>,
    /// The free ordinals, in the order in which they are assigned.
    pub unallocated: VecDeque<u32>,
}

impl Block {
    pub fn empty(number: u32) -> Self {
        Self {
            number,
            revision: FIRST_REVISION,
            sequence: 1_764_000_000_000_000_000,
            allocations: Vec::new(),
            unallocated: (0..BLOCK_SIZE).collect(),
        }
    }

    /// Assigns the next free address to a pod.
    pub fn assign(&mut self, number: u32, generation: u16) -> Sandbox {
        let ordinal = self.unallocated.pop_front().expect("a free address");
        let sandbox = Sandbox {
            number,
            generation,
            offset: self.number * BLOCK_SIZE + ordinal,
        };
        let sequence = self.sequence;
        self.allocations.push(Allocation { sandbox, sequence });
        self.sequence += 1;
        sandbox
    }

    pub fn release(&mut self, sandbox: Sandbox) {
        if let Some(index) = self.allocations.iter().position(|a| a.sandbox == sandbox) {
            self.allocations.remove(index);
            self.unallocated.push_back(sandbox.ordinal());
            self.sequence += 1;
        }
    }

    pub fn name(&self) -> String {
        names::cidr(self.number)
            .to_string()
            .replace(['.', '/'], "-")
    }

    pub fn affinity(&self) -> String {
        format!("host:{}", names::node(self.number / BLOCKS_PER_NODE))
    }

    pub fn metadata(&self) -> Value {
        json!({
            "name": self.name(),
            "uid": names::uid("IPAMBlock", self.number.into()).to_string(),
            "resourceVersion": self.revision.to_string(),
            "creationTimestamp": CREATED,
        })
    }

    /// Appends the JSON. Only the long parts are written by hand.
    pub fn write(&self, out: &mut Vec<u8>) {
        let mut indexes = vec![None; BLOCK_SIZE as usize];
        for (index, allocation) in self.allocations.iter().enumerate() {
            indexes[allocation.sandbox.ordinal() as usize] = Some(index);
        }
        let metadata = self.metadata();
        let head =
            format!(r#"{{"apiVersion":"{CALICO}","kind":"IPAMBlock","metadata":{metadata},"#);
        out.extend_from_slice(head.as_bytes());
        let start = format!(
            r#""spec":{{"affinity":"{}","allocations":{},"attributes":["#,
            self.affinity(),
            json!(indexes),
        );
        out.extend_from_slice(start.as_bytes());
        self.write_each(write_attribute, out);
        let middle = format!(
            r#"],"cidr":"{}","deleted":false,"sequenceNumber":{},"sequenceNumberForAllocation":{{"#,
            names::cidr(self.number),
            self.sequence,
        );
        out.extend_from_slice(middle.as_bytes());
        self.write_each(write_sequence, out);
        let unallocated = json!(self.unallocated);
        let end = format!(r#"}},"strictAffinity":false,"unallocated":{unallocated}}}}}"#);
        out.extend_from_slice(end.as_bytes());
    }

    fn write_each(&self, write: fn(Allocation, &mut Vec<u8>), out: &mut Vec<u8>) {
        for (index, allocation) in self.allocations.iter().enumerate() {
            if index > 0 {
                out.push(b',');
            }
            write(*allocation, out);
        }
    }
}

fn write_attribute(Allocation { sandbox, .. }: Allocation, out: &mut Vec<u8>) {
    for part in [
        br#"{"handle_id":""#.as_slice(),
        HANDLE_PREFIX.as_bytes(),
        sandbox.container().bytes(),
        br#"","secondary":{"namespace":""#,
        sandbox.namespace().bytes(),
        br#"","node":""#,
        names::node(sandbox.node()).bytes(),
        br#"","pod":""#,
        sandbox.pod_name().bytes(),
        br#"","timestamp":"2025-11-29 09:30:00.123456789 +0000 UTC"}}"#,
    ] {
        out.extend_from_slice(part);
    }
}

fn write_sequence(Allocation { sandbox, sequence }: Allocation, out: &mut Vec<u8>) {
    let key = Text::new("\"").number(sandbox.ordinal()).then("\":");
    out.extend_from_slice(key.number(sequence).bytes());
}
