//! Rows of a live API server.
//!
//! One request deletes a block, affinity or handle, if its UID and revision are unchanged. Calico
//! marks the object as deleted first, which protects against the same races.

mod nodes;
mod table;

use ipam::UndecodableObject;
use ipam::store::{Extra, Freshness, Listing, Revision, Row, Scanned, StoreError, Table, Uid};
use ipam_objects::bad::QuarantinedObject;
use ipam_objects::group::ApiGroup;
use ipam_objects::wire::{
    Decoded, FieldError, Wire, WireClass, WireObject, decode, decode_item, decode_lean, encode,
};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use self::table::KubeTable;
use crate::connection::Connection;
use crate::direct_reads;
use crate::list::ListRequest;
use crate::object::escaped;
use crate::reader::{ObjectReader, limit, small_page};
use crate::response::{ApiResponse, Purpose, deleted};
use crate::strict;

const LOG_TARGET: &str = "ipam_datastore::live::store";

/// Access to the rows of one API group of a server. It is a [`Table`] of each kind that implements
/// [`Wire`], and of nodes.
#[derive(Clone, Debug)]
pub struct KubeStore {
    connection: Connection,
    group: ApiGroup,
}

impl KubeStore {
    /// Creates a store for the rows of `group`.
    pub fn new(connection: Connection, group: ApiGroup) -> Self {
        Self { connection, group }
    }

    /// Returns the API group.
    pub fn group(&self) -> ApiGroup {
        self.group
    }

    /// Returns the connection.
    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    pub(crate) fn path<K: Wire>(&self, name: Option<&str>) -> String {
        let all = format!(
            "/apis/{}/{}",
            self.group.api_version(),
            K::plural(self.group)
        );
        name.map_or(all.clone(), |name| format!("{all}/{name}"))
    }

    /// Reads the object of a key, including a half-deleted one; `None` if there is none.
    async fn object<K: Wire>(&self, key: &K::Key) -> Result<Option<Decoded<K>>, StoreError> {
        let name = (String::new(), K::object_name(key));
        let path = self.path::<K>(Some(&name.1));
        let answer = self.connection.read(Purpose::Get, K::NAME, &path).await;
        let answer = answer.into_result(Purpose::Get, K::NAME);
        direct_reads::report_response(&self.connection, &self.path::<K>(None), &name, &answer);
        match answer {
            Ok(body) => self
                .decoded::<K>(&body)
                .map(Some)
                .map_err(|bad| StoreError::Undecodable(Box::new(bad))),
            Err(StoreError::Absent) => Ok(None),
            Err(StoreError::NotServed(_)) if K::OPTIONAL => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Decodes every object of a list with `read`, including half-deleted and undecodable ones.
    async fn scanned<K: Wire>(
        &self,
        selector: Option<String>,
        limit: Option<usize>,
        read: fn(&Self, &RawValue) -> Scanned<K>,
        f: &mut (dyn FnMut(Scanned<K>) + Send),
    ) -> Result<(), StoreError> {
        let each = &mut |item: Option<&RawValue>| {
            f(item.map_or(Scanned::Restart, |item| read(self, item)))
        };
        let selector =
            selector.map_or(String::new(), |s| format!("&labelSelector={}", escaped(&s)));
        let path = self.path::<K>(None);
        let request = ListRequest::whole_objects(K::NAME, &path, &selector, limit);
        ObjectReader::new(self).items(request, each).await.map(drop)
    }

    fn read_item<K: Wire>(&self, item: &RawValue) -> Scanned<K> {
        match self.decoded::<K>(item.get().as_bytes()) {
            Ok(decoded) if decoded.half_deleted => Scanned::HalfDeleted(decoded.row),
            Ok(decoded) => Scanned::Row(decoded.row),
            Err(bad) => Scanned::Bad(bad),
        }
    }

    /// Does the same as [`Self::read_item`], but leaves out the `Extra` of a usual block or handle.
    fn read_lean_item<K: Wire>(&self, item: &RawValue) -> Scanned<K> {
        match decode_lean(item.get()) {
            Some(lean) => Scanned::Row(lean.row),
            None => self.read_item(item),
        }
    }

    /// Decodes an object of a list or of a response to GET.
    fn decoded<K: Wire>(&self, text: &[u8]) -> Result<Decoded<K>, UndecodableObject> {
        let read = || serde_json::from_slice::<Map<String, Value>>(text);
        let error = match read().map(|object| decode_item::<K>(object, self.group)) {
            Ok(Ok(decoded)) => return Ok(decoded),
            Ok(Err(e)) => e,
            Err(e) => FieldError {
                field: "object".into(),
                why: e.to_string(),
            },
        };
        let whole = read().map_or(Value::Null, Value::Object);
        Err(QuarantinedObject::new(K::kind(self.group), &whole, &error).what)
    }

    /// Decodes the response to a write. If that fails, the outcome is reported as unknown: the
    /// write succeeded, but the stored row is not known.
    fn written<K: Wire>(&self, body: &[u8]) -> Result<Row<K>, StoreError> {
        let outcome_unknown = |e: &dyn std::fmt::Display| {
            StoreError::Unavailable(format!(
                "the object was written, but the response cannot be decoded: {e}"
            ))
        };
        let object: Map<String, Value> =
            serde_json::from_slice(body).map_err(|e| outcome_unknown(&e))?;
        let decoded = decode::<K>(object, self.group).map_err(|e| outcome_unknown(&e))?;
        Ok(decoded.row)
    }

    /// Creates an object with the whole content of a row, including the fields that are not
    /// modelled. Its revision and identity are ignored.
    ///
    /// # Errors
    /// Those of [`Table::create`].
    pub async fn create_row<K: Wire>(&self, row: &Row<K>) -> Result<Row<K>, StoreError> {
        let body = Value::Object(encode(row, self.group)).to_string();
        let path = self.path::<K>(None);
        let answer = strict::write(&self.connection, Purpose::Create, K::NAME, &path, body).await?;
        self.written(&answer.into_result(Purpose::Create, K::NAME)?)
    }

    async fn remove<K: Wire>(&self, row: &Row<K>) -> Result<(), StoreError> {
        let path = self.path::<K>(Some(&K::object_name(&row.key)));
        let body = json!({
            "apiVersion": "v1",
            "kind": "DeleteOptions",
            "preconditions": { "uid": row.uid.0, "resourceVersion": row.revision.0 },
        });
        let answer = self
            .connection
            .write(
                Purpose::Delete,
                K::NAME,
                &path,
                body.to_string().into_bytes(),
            )
            .await;
        deleted(&self.conditional(row, answer, Purpose::Delete).await?)
    }

    /// Returns the body of the response to a write that is based on a row. The server reports a
    /// changed row and a row that was deleted, and perhaps created again, as the same conflict, so
    /// the row is read to distinguish them.
    async fn conditional<K: Wire>(
        &self,
        row: &Row<K>,
        answer: ApiResponse,
        purpose: Purpose,
    ) -> Result<Vec<u8>, StoreError> {
        let written = answer.into_result(purpose, K::NAME);
        if written != Err(StoreError::Conflict) {
            return written;
        }
        let is_it = |stored: &Decoded<K>| stored.row.uid == row.uid;
        Err(match self.object::<K>(&row.key).await {
            Ok(stored) if !stored.as_ref().is_some_and(is_it) => StoreError::Absent,
            _ => StoreError::Conflict,
        })
    }
}

impl<K: Wire> Table<K> for KubeTable<WireClass> {
    async fn get(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        let decoded = self
            .store
            .object::<K>(key)
            .await?
            .filter(|decoded| !decoded.half_deleted);
        Ok(decoded.and_then(|decoded| K::under(key, decoded.row)))
    }

    async fn list(&self, select: &K::Select, fresh: Freshness) -> Result<Listing<K>, StoreError> {
        let mut listing = Listing::default();
        let each = &mut |scanned| match scanned {
            Scanned::Row(row) if K::chosen(select, &row) => listing.rows.push(row),
            Scanned::Row(_) | Scanned::HalfDeleted(_) => {}
            Scanned::Bad(bad) => {
                tracing::warn!(
                    target: LOG_TARGET,
                    kind = K::NAME,
                    object = bad.name,
                    error = bad.message,
                    "object cannot be decoded"
                );
                listing.undecodable.push(bad);
            }
            Scanned::Restart => listing = Listing::default(),
        };
        match self
            .store
            .scanned::<K>(
                K::selector(select),
                limit(fresh),
                KubeStore::read_item,
                each,
            )
            .await
        {
            Err(StoreError::NotServed(_)) if K::OPTIONAL => {}
            done => done?,
        }
        listing.rows.sort_by(|a, b| a.key.cmp(&b.key));
        Ok(listing)
    }

    async fn scan(&self, each: &mut (dyn FnMut(Scanned<K>) + Send)) -> Result<(), StoreError> {
        self.store
            .scanned(None, Some(small_page(K::NAME)), KubeStore::read_item, each)
            .await
    }

    async fn scan_only_to_read(
        &self,
        each: &mut (dyn FnMut(Scanned<K>) + Send),
    ) -> Result<(), StoreError> {
        self.store
            .scanned(
                None,
                Some(small_page(K::NAME)),
                KubeStore::read_lean_item,
                each,
            )
            .await
    }

    async fn half_deleted_row(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        let decoded = self
            .store
            .object::<K>(key)
            .await?
            .filter(|decoded| decoded.half_deleted);
        Ok(decoded.and_then(|decoded| K::under(key, decoded.row)))
    }

    async fn create(&self, key: &K::Key, value: K::Value) -> Result<Row<K>, StoreError> {
        self.store
            .create_row(&Row {
                key: key.clone(),
                value,
                revision: Revision(String::new()),
                uid: Uid(String::new()),
                extra: Extra::NONE,
            })
            .await
    }

    async fn update(&self, row: Row<K>) -> Result<Row<K>, StoreError> {
        let mut object = WireObject(encode(&row, self.store.group));
        let metadata = object.metadata_mut();
        metadata.insert("resourceVersion".into(), row.revision.0.clone().into());
        metadata.insert("uid".into(), row.uid.0.clone().into());
        let path = self.store.path::<K>(Some(&K::object_name(&row.key)));
        let body = Value::Object(object.0).to_string();
        let answer = strict::write(
            &self.store.connection,
            Purpose::Update,
            K::NAME,
            &path,
            body,
        )
        .await?;
        let body = self
            .store
            .conditional(&row, answer, Purpose::Update)
            .await?;
        self.store.written(&body)
    }

    async fn delete(&self, row: &Row<K>) -> Result<(), StoreError> {
        self.store.remove(row).await
    }

    async fn purge(&self, row: &Row<K>) -> Result<(), StoreError> {
        self.store.remove(row).await
    }
}

#[cfg(test)]
mod tests;
