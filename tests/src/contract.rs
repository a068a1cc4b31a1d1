//! Contract tests that every datastore must pass.

mod rows;

use chrono::{TimeDelta, TimeZone as _, Utc};
use ipam::mem::StoredKind;
use ipam::model::{
    Affinity, AffinityKind, AffinitySelection, AffinityState, BlockKind, Config, ConfigKind,
    Handle, HandleKind, NodeKind, PoolKind, Reservation, ReservationKind,
};
use ipam::store::{Freshness, Listing, Revision, Row, Scanned, StoreError, Table, Uid};
use ipam::{Attribute, Block, BlockCidr, Datastore, HandleId, MemStore, Owner, UndecodableObject};
use ipam_client::KubeStore;
use ipam_objects::capabilities::Feature;
use ipam_objects::wire::Wire;
use serde_json::{Value, json};

use self::rows::{contents, selections, singles};
use crate::calico::has;
use crate::control_plane::{ControlPlane, get, replace};
use crate::lab::{cidr, pool};

/// A store under test, with operations that only the test needs.
pub trait Backend {
    /// The store.
    type Store: Datastore;
    /// Returns a client of the store.
    fn store(&self) -> Self::Store;
    /// Begins the deletion of a row, as another client would.
    fn begin_deletion<K: Wire + StoredKind>(&self, key: &K::Key) -> impl Future<Output = ()>;
    /// Makes a block undecodable, as a damaged object would be.
    fn spoil(&self, block: BlockCidr) -> impl Future<Output = ()>;
    /// Deletes everything.
    fn clear(&self) -> impl Future<Output = ()>;
}

/// The in-memory store.
#[derive(Default)]
pub struct InMemory(std::cell::RefCell<MemStore>);

impl Backend for InMemory {
    type Store = MemStore;

    fn store(&self) -> MemStore {
        self.0.borrow().clone()
    }

    async fn begin_deletion<K: Wire + StoredKind>(&self, key: &K::Key) {
        let store = self.store();
        let row = store.take::<K>(key).expect("there");
        store.put::<K>(
            Row {
                revision: Revision("begun".into()),
                ..row
            },
            true,
        );
    }

    async fn spoil(&self, block: BlockCidr) {
        let store = self.store();
        store.take::<BlockKind>(&block).expect("there");
        let object = UndecodableObject {
            kind: "IPAMBlock".into(),
            name: block.to_string(),
            message: "spec.unallocated[0]: -1 is negative".into(),
            block: Some(block),
            handle: None,
        };
        store.put_undecodable::<BlockKind>(Some(block), object);
    }

    async fn clear(&self) {
        self.0.replace(MemStore::new());
    }
}

/// A store on a real API server.
pub struct LiveRow<'a> {
    plane: &'a ControlPlane,
    store: KubeStore,
}

impl<'a> LiveRow<'a> {
    /// Creates a store on a control plane.
    pub async fn new(plane: &'a ControlPlane) -> Self {
        Self {
            plane,
            store: KubeStore::new(plane.connection().await, plane.group),
        }
    }
}

impl Backend for LiveRow<'_> {
    type Store = KubeStore;

    fn store(&self) -> KubeStore {
        self.store.clone()
    }

    async fn begin_deletion<K: Wire + StoredKind>(&self, key: &K::Key) {
        let client = self.plane.client().await;
        let group = self.plane.group;
        let path = format!(
            "/apis/{}/{}/{}",
            group.api_version(),
            K::plural(group),
            K::object_name(key)
        );
        let mut object: Value = client.request(get(&path)).await.expect("there");
        let text = object["spec"]["deleted"].is_string();
        object["spec"]["deleted"] = if text { json!("true") } else { json!(true) };
        replace(&client, &path, &object).await;
    }

    async fn spoil(&self, block: BlockCidr) {
        let client = self.plane.client().await;
        let group = self.plane.group;
        let path = format!(
            "/apis/{}/{}/{}",
            group.api_version(),
            BlockKind::plural(group),
            BlockKind::object_name(&block)
        );
        let mut object: Value = client.request(get(&path)).await.expect("there");
        object["spec"]["unallocated"] = json!([-1]);
        replace(&client, &path, &object).await;
    }

    async fn clear(&self) {
        self.plane.clear().await;
    }
}

/// Checks every rule of the contract.
pub async fn contract(backend: &impl Backend) {
    revisions_and_identities(backend).await;
    backend.clear().await;
    half_deleted_rows(backend).await;
    backend.clear().await;
    selections(backend).await;
    backend.clear().await;
    contents(backend).await;
    backend.clear().await;
    singles(backend).await;
    backend.clear().await;
    undecodable_objects(backend).await;
    backend.clear().await;
}

/// An object that cannot be decoded is listed as such, and is in the way of a new one.
async fn undecodable_objects(backend: &impl Backend) {
    let store = backend.store();
    let (good, bad) = (cidr("10.0.0.0/30"), cidr("10.0.0.4/30"));
    let block = |cidr| Block::new(cidr, None, 1).expect("fits");
    for cidr in [good, bad] {
        Table::<BlockKind>::create(&store, &cidr, block(cidr))
            .await
            .expect("created");
    }
    backend.spoil(bad).await;
    for fresh in [Freshness::Cached, Freshness::Latest] {
        let mut listing = None;
        // A cached list may be older than the last write.
        for _ in 0..1000 {
            let read = Table::<BlockKind>::list(&store, &(), fresh).await;
            let read = listing.insert(read.expect("listed"));
            if fresh == Freshness::Latest || !read.undecodable.is_empty() {
                break;
            }
        }
        let listing = listing.expect("listed");
        let undecodable: Vec<_> = listing.undecodable.iter().map(|o| o.block).collect();
        assert_eq!((listing.len(), undecodable), (1, vec![Some(bad)]));
        assert_eq!(listing[0].key, good);
    }
    let read = Table::<BlockKind>::get(&store, &bad).await;
    assert!(matches!(read, Err(StoreError::Undecodable(_))), "{read:?}");
    let created = Table::<BlockKind>::create(&store, &bad, block(bad)).await;
    assert_eq!(created, Err(StoreError::Exists));
    let mut seen = 0;
    Table::<BlockKind>::scan(&store, &mut |scanned| {
        seen += usize::from(matches!(scanned, Scanned::Bad(_)));
    })
    .await
    .expect("scanned");
    assert_eq!(seen, 1);
}

fn handle(id: &str, n: i64) -> Handle {
    Handle {
        id: id.into(),
        blocks: [(cidr("10.0.0.0/26"), n)].into(),
    }
}

async fn revisions_and_identities(backend: &impl Backend) {
    let store = backend.store();
    let key = HandleId::new("K8s-pod-network.abc");
    assert_eq!(Table::<HandleKind>::get(&store, &key).await, Ok(None));
    let one = Table::<HandleKind>::create(&store, &key, handle("K8s-pod-network.abc", 1))
        .await
        .expect("created");
    assert!(!one.revision.0.is_empty() && !one.uid.0.is_empty());
    assert_eq!(
        Table::<HandleKind>::get(&store, &key).await,
        Ok(Some(one.clone())),
        "the stored row is returned"
    );
    let again = Table::<HandleKind>::create(&store, &key, handle("K8s-pod-network.abc", 5)).await;
    assert_eq!(again, Err(StoreError::Exists));

    let two = Table::<HandleKind>::update(
        &store,
        Row {
            value: handle("K8s-pod-network.abc", 2),
            ..one.clone()
        },
    )
    .await
    .expect("updated");
    assert!(
        two.revision != one.revision
            && two.uid == one.uid
            && two.value.blocks[&cidr("10.0.0.0/26")] == 2
    );
    let stale = Table::<HandleKind>::update(
        &store,
        Row {
            value: handle("K8s-pod-network.abc", 3),
            ..one.clone()
        },
    )
    .await;
    assert_eq!(stale, Err(StoreError::Conflict));
    assert_eq!(
        Table::<HandleKind>::delete(&store, &one).await,
        Err(StoreError::Conflict)
    );
    assert_eq!(
        Table::<HandleKind>::get(&store, &key).await,
        Ok(Some(two.clone())),
        "nothing was written"
    );
    let equal = Table::<HandleKind>::update(&store, two.clone())
        .await
        .expect("updated");
    assert_eq!(
        equal.revision, two.revision,
        "equal content keeps the revision"
    );

    assert_eq!(Table::<HandleKind>::delete(&store, &two).await, Ok(()));
    assert_eq!(Table::<HandleKind>::get(&store, &key).await, Ok(None));
    assert_eq!(
        Table::<HandleKind>::delete(&store, &two).await,
        Err(StoreError::Absent)
    );
    assert_eq!(
        Table::<HandleKind>::update(&store, two.clone()).await,
        Err(StoreError::Absent)
    );

    let new = Table::<HandleKind>::create(&store, &key, handle("K8s-pod-network.abc", 2))
        .await
        .expect("created again");
    assert_ne!(new.uid, two.uid, "the new row has another UID");
    assert_eq!(
        Table::<HandleKind>::delete(&store, &two).await,
        Err(StoreError::Absent),
        "the old row does not exist"
    );
    assert_eq!(
        Table::<HandleKind>::update(&store, two.clone()).await,
        Err(StoreError::Absent)
    );
    let other_uid = Row {
        uid: Uid("00000000-0000-4000-8000-000000000000".into()),
        ..new.clone()
    };
    assert_eq!(
        Table::<HandleKind>::delete(&store, &other_uid).await,
        Err(StoreError::Absent)
    );
    assert_eq!(Table::<HandleKind>::get(&store, &key).await, Ok(Some(new)));
}

async fn half_deleted_rows(backend: &impl Backend) {
    half_deleted::<HandleKind, _>(
        backend,
        ["h", "other"].map(|id| (HandleId::new(id), handle(id, 1))),
    )
    .await;
    let block = |at: &str| {
        (
            cidr(at),
            Block::new(cidr(at), None, 1_795_979_174_000_000_004).expect("fits"),
        )
    };
    half_deleted::<BlockKind, _>(backend, ["10.0.0.0/30", "10.0.0.4/30"].map(block)).await;
    let affinity = Affinity {
        state: AffinityState::Confirmed,
        indexed: true,
    };
    let of = |host: &str| {
        (
            (Owner::Host(host.into()), cidr("10.0.0.0/30")),
            affinity.clone(),
        )
    };
    half_deleted::<AffinityKind, _>(backend, ["node-1", "node-2"].map(of)).await;
}

/// Checks that a half-deleted row is invisible, prevents the creation of a new one, and can be
/// removed only by purging.
async fn half_deleted<K: Wire + StoredKind, B: Backend>(
    backend: &B,
    [(key, value), beside]: [(K::Key, K::Value); 2],
) where
    B::Store: Table<K>,
{
    let store = &backend.store();
    let before = Table::<K>::create(store, &key, value.clone())
        .await
        .expect("created");
    backend.begin_deletion::<K>(&key).await;
    assert_eq!(
        Table::<K>::get(store, &key).await,
        Ok(None),
        "{}: must be invisible",
        K::NAME
    );
    assert_eq!(
        Table::<K>::list(store, &K::Select::default(), Freshness::Latest).await,
        Ok(Listing::default())
    );
    assert_eq!(
        Table::<K>::create(store, &key, value.clone()).await,
        Err(StoreError::Exists)
    );
    let update = Table::<K>::update(store, before.clone()).await;
    assert!(
        matches!(update, Err(StoreError::Conflict | StoreError::Absent)),
        "{update:?}"
    );
    let other = Table::<K>::create(store, &beside.0, beside.1)
        .await
        .expect("created");
    let by_key = Table::<K>::half_deleted_row(store, &key)
        .await
        .expect("read")
        .expect("there");
    assert_eq!(
        Table::<K>::half_deleted_row(store, &other.key).await,
        Ok(None),
        "{}: the row is not half deleted",
        K::NAME
    );
    let mut seen = Vec::new();
    Table::<K>::scan(store, &mut |scanned| seen.push(scanned))
        .await
        .expect("scanned");
    let live: Vec<&Row<K>> = seen
        .iter()
        .filter_map(|s| {
            if let Scanned::Row(row) = s {
                Some(row)
            } else {
                None
            }
        })
        .collect();
    let gone: Vec<&Row<K>> = seen
        .iter()
        .filter_map(|s| {
            if let Scanned::HalfDeleted(row) = s {
                Some(row)
            } else {
                None
            }
        })
        .collect();
    assert_eq!(
        (live, gone.len(), seen.len()),
        (vec![&other], 1, 2),
        "each row is scanned once"
    );
    assert_eq!(gone, [&by_key]);
    assert_eq!(
        (
            &gone[0].key,
            &gone[0].uid,
            gone[0].revision != before.revision
        ),
        (&key, &before.uid, true),
        "the row has a new revision"
    );
    assert_eq!(Table::<K>::delete(store, &other).await, Ok(()));
    let half = Table::<K>::half_deleted(store).await.expect("listed");
    assert_eq!(
        half.iter()
            .map(|r| (r.key.clone(), r.uid.clone()))
            .collect::<Vec<_>>(),
        [(key.clone(), before.uid.clone())]
    );
    let stale = Table::<K>::purge(store, &before).await;
    assert!(
        matches!(stale, Err(StoreError::Conflict)),
        "purged with an old revision: {stale:?}"
    );
    assert_eq!(Table::<K>::purge(store, &half[0]).await, Ok(()));
    assert_eq!(
        Table::<K>::purge(store, &half[0]).await,
        Err(StoreError::Absent)
    );
    let new = Table::<K>::create(store, &key, value)
        .await
        .expect("created after the purge");
    assert_eq!(Table::<K>::delete(store, &new).await, Ok(()));
}
