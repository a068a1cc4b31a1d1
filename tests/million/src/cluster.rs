//! The current objects of the server, and their recent changes.

mod churn;
pub mod given;
pub mod history;
pub mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use ipam::MonotonicClock;

use self::history::{Change, ChangeType, History};
use self::writes::Outcome;
use crate::objects::block::Block;
use crate::objects::generated::{Handle, Node, Pod, Stage};
use crate::objects::names::{self, BLOCKS_PER_NODE};
use crate::objects::stored::{self, Stored};
use crate::objects::{FIRST_REVISION, Key, Object};

/// The resource of pods.
pub const PODS: &str = "pods";
/// The resource of blocks.
pub const BLOCKS: &str = "ipamblocks";
/// The resource of handles.
pub const HANDLES: &str = "ipamhandles";
pub const NODES: &str = "nodes";

/// Number of allocated addresses of a node.
pub const ADDRESSES_PER_NODE: u32 = 200;

pub struct Cluster {
    pub revision: u32,
    /// The allocated addresses that never had a pod.
    pub leaks: BTreeSet<Ipv4Addr>,
    pub outcome: Outcome,
    /// Otherwise all objects are stored, and clients may write them at will.
    pub is_generated: bool,
    nodes: u32,
    /// By number; `None` for a leak.
    pods: Vec<Option<Pod>>,
    /// By the number of the pod.
    handles: Vec<Option<Object>>,
    blocks: Vec<Option<Arc<Block>>>,
    /// The objects of all other resources.
    stored: BTreeMap<String, BTreeMap<Key, Object>>,
    histories: BTreeMap<String, History>,
    clock: MonotonicClock,
}

impl Cluster {
    fn empty() -> Self {
        Self {
            revision: FIRST_REVISION,
            leaks: BTreeSet::new(),
            outcome: Outcome::default(),
            is_generated: true,
            nodes: 0,
            pods: Vec::new(),
            handles: Vec::new(),
            blocks: Vec::new(),
            stored: BTreeMap::new(),
            histories: BTreeMap::new(),
            clock: MonotonicClock::start(),
        }
    }

    /// Creates a cluster in which all `addresses` have a handle, and all but `leaks` have a pod.
    pub fn new(addresses: u32, leaks: u32) -> Self {
        let nodes = addresses.div_ceil(ADDRESSES_PER_NODE);
        let mut cluster = Self {
            nodes,
            ..Self::empty()
        };
        cluster.add_sandboxes(addresses);
        cluster.plant_leaks(leaks);
        for (resource, object) in stored::initial(addresses, nodes * BLOCKS_PER_NODE) {
            let object = Object::Stored(Stored::new(object, cluster.next_revision()).into());
            let all = cluster.stored.entry(resource.into()).or_default();
            all.insert(object.key(), object);
        }
        cluster
    }

    fn add_sandboxes(&mut self, addresses: u32) {
        let mut blocks: Vec<Block> = (0..self.nodes * BLOCKS_PER_NODE)
            .map(Block::empty)
            .collect();
        let revision = FIRST_REVISION;
        for number in 0..addresses {
            let place = names::scattered(number, addresses);
            let block = place / (ADDRESSES_PER_NODE / BLOCKS_PER_NODE);
            let sandbox = blocks[block as usize].assign(number, 0);
            let stage = Stage::Running;
            self.pods.push(Some(Pod {
                sandbox,
                revision,
                stage,
            }));
            self.handles
                .push(Some(Object::Handle(Handle { sandbox, revision })));
        }
        self.blocks = blocks.into_iter().map(|block| Some(block.into())).collect();
    }

    fn plant_leaks(&mut self, leaks: u32) {
        for leak in 0..leaks as usize {
            let number = leak * self.pods.len() / leaks as usize;
            let pod = self.pods[number]
                .take()
                .expect("fewer leaks than addresses");
            self.leaks.insert(names::address(pod.sandbox.offset));
        }
    }

    /// Returns all objects of a resource, sorted by their keys.
    pub fn list(&self, resource: &str) -> Vec<Object> {
        if let Some(stored) = self.stored.get(resource) {
            return stored.values().cloned().collect();
        }
        match resource {
            PODS => self
                .pods
                .iter()
                .flatten()
                .copied()
                .map(Object::Pod)
                .collect(),
            HANDLES => self.handles.iter().flatten().cloned().collect(),
            NODES => (0..self.nodes).map(Node).map(Object::Node).collect(),
            BLOCKS => {
                let mut blocks =
                    Vec::from_iter(self.blocks.iter().flatten().cloned().map(Object::Block));
                blocks.sort_by_cached_key(Object::key);
                blocks
            }
            _ => Vec::new(),
        }
    }

    pub fn get(&self, resource: &str, key: &Key) -> Option<Object> {
        if let Some(stored) = self.stored.get(resource) {
            return stored.get(key).cloned();
        }
        let name = &key.name;
        let candidate = match resource {
            PODS => Object::Pod((*self.pods.get(names::number_of_pod(name)?)?)?),
            HANDLES => self.handles.get(names::number_of_handle(name)?)?.clone()?,
            NODES => Object::Node(Node(
                names::number_of_node(name).filter(|n| *n < self.nodes)?,
            )),
            BLOCKS => Object::Block(self.blocks.get(names::number_of_block(name)?)?.clone()?),
            _ => return None,
        };
        (candidate.key() == *key).then_some(candidate)
    }

    pub fn history(&mut self, resource: &str) -> &mut History {
        self.histories.entry(resource.into()).or_default()
    }

    /// Drops the changes that are older than `age`.
    pub fn shorten_histories(&mut self, age: std::time::Duration) {
        let oldest = self.clock.elapsed().saturating_sub(age);
        for history in self.histories.values_mut() {
            history.drop_before(oldest);
        }
    }

    /// Lets all revisions of a resource expire, which forces its watchers to list it again.
    pub fn expire(&mut self, resource: &str) {
        let revision = self.next_revision();
        self.history(resource).restart_at(revision);
    }

    fn next_revision(&mut self) -> u32 {
        self.revision += 1;
        self.revision
    }

    /// Records the change that has led to the current revision.
    fn record(&mut self, resource: &str, what: ChangeType, object: Object) {
        let change = Change {
            at: self.clock.elapsed(),
            revision: self.revision,
            what,
            object,
        };
        self.history(resource).push(change);
    }

    /// Changes a block. Returns `None` if it does not exist.
    fn change_block<T>(&mut self, number: u32, change: impl FnOnce(&mut Block) -> T) -> Option<T> {
        let mut block = Block::clone(self.blocks[number as usize].as_ref()?);
        let result = change(&mut block);
        block.revision = self.next_revision();
        let block = Arc::new(block);
        self.blocks[number as usize] = Some(block.clone());
        self.record(BLOCKS, ChangeType::Modified, Object::Block(block));
        Some(result)
    }
}
