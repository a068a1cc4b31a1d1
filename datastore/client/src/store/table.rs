//! Passes each call of a table to the implementation for its kind. [`TableKind`] gives the reason.

use std::marker::PhantomData;

use ipam::store::{Freshness, Listing, Row, Scanned, StoreError, Table};
use ipam_objects::wire::TableKind;

use super::KubeStore;

/// The tables of a store for one class of kinds.
#[derive(Debug)]
pub struct KubeTable<Class> {
    pub(super) store: KubeStore,
    class: PhantomData<Class>,
}

impl KubeStore {
    fn table<K: TableKind>(&self) -> KubeTable<K::Class> {
        KubeTable {
            store: self.clone(),
            class: PhantomData,
        }
    }
}

impl<K: TableKind> Table<K> for KubeStore
where
    KubeTable<K::Class>: Table<K>,
{
    async fn get(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        self.table::<K>().get(key).await
    }

    async fn list(&self, select: &K::Select, fresh: Freshness) -> Result<Listing<K>, StoreError> {
        self.table::<K>().list(select, fresh).await
    }

    async fn scan(&self, each: &mut (dyn FnMut(Scanned<K>) + Send)) -> Result<(), StoreError> {
        self.table::<K>().scan(each).await
    }

    async fn scan_only_to_read(
        &self,
        each: &mut (dyn FnMut(Scanned<K>) + Send),
    ) -> Result<(), StoreError> {
        self.table::<K>().scan_only_to_read(each).await
    }

    async fn half_deleted_row(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        self.table::<K>().half_deleted_row(key).await
    }

    async fn create(&self, key: &K::Key, value: K::Value) -> Result<Row<K>, StoreError> {
        self.table::<K>().create(key, value).await
    }

    async fn update(&self, row: Row<K>) -> Result<Row<K>, StoreError> {
        self.table::<K>().update(row).await
    }

    async fn delete(&self, row: &Row<K>) -> Result<(), StoreError> {
        self.table::<K>().delete(row).await
    }

    async fn purge(&self, row: &Row<K>) -> Result<(), StoreError> {
        self.table::<K>().purge(row).await
    }
}
