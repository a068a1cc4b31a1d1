//! Reads many pods, nodes or virtual machines: few by name, and more with one list.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use ipam::StoreError;
use ipam_accounting::facts::Lookup;
use ipam_objects::facts::CoreObject;
use ipam_objects::resources::place;
use ipam_objects::update::ResourceKind;

use super::{PodAccess, PodSample, lookup};
use crate::direct_reads::{self, Found};
use crate::item::Item;
use crate::object::{Content, Name, Shape};
use crate::reader::ObjectReader;
use crate::store::KubeStore;

/// Maximum number of concurrent requests.
pub(super) const AT_ONCE: usize = 16;

/// Takes the name of an object that may exist, and its content if that can be read and decoded.
pub type Take<'a> = dyn FnMut(&Name, Option<&CoreObject>) + Send + 'a;

/// Objects of one kind whose current state is wanted. The watch of the kind learns that state, too.
#[derive(Clone, Copy, Debug)]
pub struct NamedObjects<'a> {
    /// Their kind.
    pub kind: ResourceKind,
    /// Their names.
    pub names: &'a BTreeSet<Name>,
}

impl NamedObjects<'_> {
    /// Passes at least those of the objects that exist to `take`. More than `max_by_name` are
    /// [listed](Self::list), and so are all after an answer that is not certain: a user may have the
    /// permission to list, and not to get.
    ///
    /// # Errors
    /// The kind cannot be listed.
    pub async fn read(
        self,
        store: &KubeStore,
        max_by_name: usize,
        take: &mut Take<'_>,
    ) -> Result<(), StoreError> {
        let mut unsure = Vec::new();
        if self.names.len() <= max_by_name {
            match self.get(store).await {
                Ok(found) => {
                    for (name, object) in &found {
                        take(name, Some(object));
                    }
                    return Ok(());
                }
                Err(names) => unsure = names,
            }
        }
        self.list_after(&unsure, store, take).await
    }

    /// Passes all objects of the kind to `take`, also those of other names. A wanted pod that the
    /// list may have [hidden](PodAccess) is passed without its content.
    ///
    /// # Errors
    /// The kind cannot be listed.
    pub async fn list(self, store: &KubeStore, take: &mut Take<'_>) -> Result<(), StoreError> {
        self.list_after(&[], store, take).await
    }

    /// Does the same after reads by name, of which some were `unsure`. These stand for their namespaces.
    async fn list_after(
        self,
        unsure: &[Name],
        store: &KubeStore,
        take: &mut Take<'_>,
    ) -> Result<(), StoreError> {
        let mut revisions = BTreeMap::new();
        let mut listed = PodSample::default();
        let mut each = |item: Item| {
            let Ok(object) = item.into_object(Shape::Core) else {
                return;
            };
            match &object.content {
                Content::Core(core) => take(&object.name, Some(core)),
                _ => take(&object.name, None),
            }
            listed.add((&object.name.0, &object.name.1));
            if self.names.contains(&object.name) {
                revisions.insert(object.name, object.revision);
            }
        };
        let (kind, path) = place(self.kind, store.group());
        let reader = ObjectReader::new(store);
        reader.each_item(kind, &path, &mut each).await?;
        let mut missing = PodSample::default();
        if self.kind == ResourceKind::Pod {
            for (namespace, name) in unsure
                .iter()
                .chain(self.names)
                .filter(|name| !revisions.contains_key(name))
            {
                missing.add((namespace, name));
            }
        }
        let access = PodAccess::probe(store.connection(), missing, listed).await;
        for name in self.names {
            let is_open = access.hidden.contains(&name.0) || access.unanswered.contains(&name.0);
            if is_open && !revisions.contains_key(name) {
                take(name, None);
                continue;
            }
            let state = revisions
                .remove(name)
                .map_or(Found::Absent, Found::Revision);
            direct_reads::report(store.connection(), &path, name, state);
        }
        Ok(())
    }

    /// Returns the objects that exist, or else the first names whose answers were not certain.
    async fn get(self, store: &KubeStore) -> Result<Vec<(Name, CoreObject)>, Vec<Name>> {
        let mut unsure = Vec::new();
        let mut found = Vec::new();
        for names in Vec::from_iter(self.names).chunks(AT_ONCE) {
            let mut reads = Vec::new();
            for (namespace, name) in names {
                reads.push(lookup(store.connection(), self.kind, namespace, name));
            }
            let answers = join_all(reads).await;
            for (name, answer) in names.iter().zip(answers) {
                match answer {
                    Lookup::Seen(object) => found.push(((*name).clone(), object)),
                    Lookup::Absent => {}
                    Lookup::Unsure => unsure.push((*name).clone()),
                }
            }
            if !unsure.is_empty() {
                return Err(unsure);
            }
        }
        Ok(found)
    }
}
