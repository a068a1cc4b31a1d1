//! Objects that a test brings, in place of the generated ones.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Cluster;
use crate::objects::stored::Stored;
use crate::objects::{FIRST_REVISION, Key, Object};

/// Objects of any shape, encoded once for any number of servers.
#[derive(Clone, Debug)]
pub struct GivenObjects(BTreeMap<String, BTreeMap<Key, Object>>);

impl GivenObjects {
    /// Encodes objects, each of which names its `kind`.
    pub fn new(objects: Vec<Value>) -> Self {
        let mut resources = BTreeMap::<_, BTreeMap<_, _>>::new();
        for object in objects {
            let kind = object["kind"].as_str().expect("a kind").to_lowercase();
            let resource = format!("{kind}s").replace("affinitys", "affinities");
            let object = Object::Stored(Stored::new(object, FIRST_REVISION).into());
            let all = resources.entry(resource).or_default();
            all.insert(object.key(), object);
        }
        Self(resources)
    }
}

impl From<GivenObjects> for Cluster {
    fn from(objects: GivenObjects) -> Self {
        Self {
            stored: objects.0,
            is_generated: false,
            ..Self::empty()
        }
    }
}
