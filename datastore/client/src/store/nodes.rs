//! The table of nodes, which is read-only.

use ipam::model::{Node, NodeKind};
use ipam::store::{
    Extra, Freshness, Kind as _, Listing, Revision, Row, Scanned, StoreError, Table, Uid,
};
use ipam_objects::bad::QuarantinedObject;
use ipam_objects::facts::CoreObject;
use ipam_objects::wire::{FieldError, NodeClass};
use serde_json::value::RawValue;

use super::KubeStore;
use super::table::KubeTable;
use crate::list::ListRequest;
use crate::object::Shape;
use crate::reader::{ObjectReader, PAGE, limit};
use crate::response::{Purpose, unreadable};

/// API path of the nodes.
const NODES: &str = "/api/v1/nodes";

async fn scan_nodes(
    store: &KubeStore,
    limit: Option<usize>,
    f: &mut (dyn FnMut(Scanned<NodeKind>) + Send),
) -> Result<(), StoreError> {
    let each = &mut |item: Option<&RawValue>| {
        let Some(item) = item else {
            return f(Scanned::Restart);
        };
        if let Some(scanned) = decode_node(item) {
            f(scanned);
        }
    };
    let request = ListRequest {
        shape: Shape::Core,
        ..ListRequest::whole_objects(NodeKind::NAME, NODES, "", limit)
    };
    ObjectReader::new(store)
        .items(request, each)
        .await
        .map(drop)
}

/// Decodes an item of a list. Returns `None` for a node without a name.
fn decode_node(item: &RawValue) -> Option<Scanned<NodeKind>> {
    match serde_json::from_str::<CoreObject>(item.get()) {
        Ok(object) => node_row(&object).map(Scanned::Row),
        Err(e) => {
            let whole = serde_json::from_str(item.get()).unwrap_or_default();
            let error = FieldError {
                field: "object".into(),
                why: e.to_string(),
            };
            let bad = QuarantinedObject::new(NodeKind::NAME, &whole, &error);
            Some(Scanned::Bad(bad.what))
        }
    }
}

fn node_row(object: &CoreObject) -> Option<Row<NodeKind>> {
    let metadata = object.metadata.as_ref()?;
    let text = |t: &Option<String>| t.clone().unwrap_or_default();
    Some(Row {
        key: metadata.name.clone()?,
        value: Node {
            labels: object.node_labels(),
        },
        revision: Revision(text(&metadata.resource_version)),
        uid: Uid(text(&metadata.uid)),
        extra: Extra::NONE,
    })
}

/// Returns the error for writes of nodes, which are read-only.
fn refuse_write<T>() -> Result<T, StoreError> {
    Err(StoreError::Invalid("nodes are read-only".into()))
}

impl Table<NodeKind> for KubeTable<NodeClass> {
    async fn get(&self, name: &String) -> Result<Option<Row<NodeKind>>, StoreError> {
        let path = format!("{NODES}/{name}");
        match self
            .store
            .connection
            .read(Purpose::Get, NodeKind::NAME, &path)
            .await
            .into_result(Purpose::Get, NodeKind::NAME)
        {
            Ok(body) => Ok(node_row(
                &serde_json::from_slice(&body).map_err(|e| unreadable("Node", &e))?,
            )),
            Err(StoreError::Absent) => Ok(None),
            Err(e) => Err(e),
        }
    }

    async fn list(&self, (): &(), fresh: Freshness) -> Result<Listing<NodeKind>, StoreError> {
        let mut listing = Listing::default();
        let each = &mut |scanned| match scanned {
            Scanned::Row(row) => listing.rows.push(row),
            Scanned::HalfDeleted(_) => {}
            Scanned::Bad(bad) => listing.undecodable.push(bad),
            Scanned::Restart => listing = Listing::default(),
        };
        scan_nodes(&self.store, limit(fresh), each).await?;
        listing.rows.sort_by(|a, b| a.key.cmp(&b.key));
        Ok(listing)
    }

    async fn scan(
        &self,
        each: &mut (dyn FnMut(Scanned<NodeKind>) + Send),
    ) -> Result<(), StoreError> {
        scan_nodes(&self.store, Some(PAGE), each).await
    }

    async fn create(&self, _: &String, _: Node) -> Result<Row<NodeKind>, StoreError> {
        refuse_write()
    }

    async fn update(&self, _: Row<NodeKind>) -> Result<Row<NodeKind>, StoreError> {
        refuse_write()
    }

    async fn delete(&self, _: &Row<NodeKind>) -> Result<(), StoreError> {
        refuse_write()
    }

    async fn purge(&self, _: &Row<NodeKind>) -> Result<(), StoreError> {
        refuse_write()
    }
}
