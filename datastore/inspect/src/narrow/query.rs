//! The requests of a narrow read.

use ipam::model::{AffinitySelection, HandleKind};
use ipam::{HandleId, Owner, StoreError};
use ipam_client::kinds::shape;
use ipam_client::list::ListRequest;
use ipam_client::managed_fields::decode_read_only;
use ipam_client::object::{Shape, escaped};
use ipam_client::reader::{ObjectReader, small_page};
use ipam_client::response::unreadable;
use ipam_client::store::KubeStore;
use ipam_objects::group::ApiGroup;
use ipam_objects::names::{affinity_selector, cidr_name};
use ipam_objects::resources::place;
use ipam_objects::services;
use ipam_objects::update::ResourceKind;
use ipam_objects::wire::Wire as _;
use ipnet::IpNet;
use serde_json::Value;

/// A kind of object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Watched(ResourceKind),
    Handle,
    Service,
}

impl Kind {
    /// Returns the `kind` and the API path.
    pub fn place(self, group: ApiGroup) -> (&'static str, String) {
        match self {
            Self::Watched(watched) => place(watched, group),
            Self::Handle => {
                let version = group.api_version();
                let plural = HandleKind::plural(group);
                (HandleKind::kind(group), format!("/apis/{version}/{plural}"))
            }
            Self::Service => (services::KIND, services::PATH.into()),
        }
    }

    /// Returns whether the kind is one of Calico.
    pub fn is_row(self) -> bool {
        match self {
            Self::Watched(watched) => shape(watched) == Shape::Row,
            other => other == Self::Handle,
        }
    }
}

/// Identifies an object. The namespace is empty if the kind has none.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub kind: Kind,
    pub namespace: String,
    pub name: String,
}

impl Key {
    pub fn new(kind: Kind, namespace: &str, name: &str) -> Self {
        Self {
            kind,
            namespace: namespace.into(),
            name: name.into(),
        }
    }
}

/// A request for objects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Query {
    Object(Key),
    All(ResourceKind),
    /// The pods of a node, for which the API server has an index.
    PodsOn(String),
    /// The pods of a name, in all namespaces.
    PodsNamed(String),
    /// The affinities of a node, by their labels.
    Affinities(String),
    /// The affinities of a node, from a list of all. Calico before v3.31 sets no labels.
    UnlabelledAffinities(String),
}

/// Returns whether a text can be the name of an object. The texts come from users and from
/// attributes, and others would change the meaning of a path or selector.
fn is_name(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
    text.starts_with(|c: char| c != '.') && text.chars().all(is_plain)
}

fn field_selector(name: &str, value: &str) -> String {
    format!("&fieldSelector={name}%3D{value}")
}

impl Query {
    pub fn object(kind: ResourceKind, namespace: &str, name: &str) -> Self {
        Self::Object(Key::new(Kind::Watched(kind), namespace, name))
    }

    pub fn node(name: &str) -> Self {
        Self::object(ResourceKind::Node, "", name)
    }

    pub fn block(cidr: IpNet) -> Self {
        Self::object(ResourceKind::Block, "", &cidr_name(cidr))
    }

    pub fn handle(id: &HandleId) -> Self {
        Self::Object(Key::new(Kind::Handle, "", &HandleKind::object_name(id)))
    }

    fn kind(&self) -> Kind {
        Kind::Watched(match self {
            Self::Object(key) => return key.kind,
            Self::All(kind) => *kind,
            Self::PodsOn(_) | Self::PodsNamed(_) => ResourceKind::Pod,
            Self::Affinities(_) | Self::UnlabelledAffinities(_) => ResourceKind::Affinity,
        })
    }

    /// Returns the objects, each with its `kind` and `apiVersion`, which the items of a list lack.
    pub async fn send(&self, store: &KubeStore) -> Result<Vec<(Key, Value)>, StoreError> {
        let (kind, path) = self.kind().place(store.group());
        let all = async |selector: String| list(store, self.kind(), &path, &selector).await;
        let objects = match self {
            Self::Object(key) => get(store, key).await?,
            Self::All(_) => all(String::new()).await?,
            Self::PodsOn(name) | Self::PodsNamed(name) if !is_name(name) => Vec::new(),
            Self::PodsOn(node) => all(field_selector("spec.nodeName", node)).await?,
            Self::PodsNamed(name) => all(field_selector("metadata.name", name)).await?,
            Self::Affinities(node) => {
                let labels = affinity_selector(&AffinitySelection::Of(Owner::Host(node.clone())));
                let labels = escaped(&labels.unwrap_or_default());
                all(format!("&labelSelector={labels}")).await?
            }
            Self::UnlabelledAffinities(node) => {
                let mut rows = all(String::new()).await?;
                rows.retain(|row| row["spec"]["node"] == node.as_str());
                rows
            }
        };
        let (root, _) = path.rsplit_once('/').unwrap_or_default();
        let version = root
            .trim_start_matches("/apis/")
            .trim_start_matches("/api/");
        let keyed = objects
            .into_iter()
            .filter(Value::is_object)
            .map(|mut object| {
                object["kind"] = kind.into();
                object["apiVersion"] = version.into();
                let text = |field: &str| object["metadata"][field].as_str().unwrap_or_default();
                let key = Key::new(self.kind(), text("namespace"), text("name"));
                (key, object)
            });
        Ok(keyed.collect())
    }
}

async fn list(
    store: &KubeStore,
    listed: Kind,
    path: &str,
    selector: &str,
) -> Result<Vec<Value>, StoreError> {
    let (kind, _) = listed.place(store.group());
    let request = ListRequest {
        kind,
        path,
        selector,
        limit: Some(small_page(kind)),
        shape: match listed {
            Kind::Watched(ResourceKind::Pod) => Shape::Core,
            _ => Shape::Row,
        },
    };
    let mut objects = Vec::new();
    let mut take = |object: Value| objects.push(object);
    ObjectReader::new(store)
        .each_decoded(request, &mut take)
        .await?;
    Ok(objects)
}

/// Reads one object. A `get` never waits for the cache of the server, as a consistent list may, so
/// the list of one name is only for users who may not get the object.
async fn get(store: &KubeStore, key: &Key) -> Result<Vec<Value>, StoreError> {
    let Key {
        namespace, name, ..
    } = key;
    if !is_name(name) || !(namespace.is_empty() || is_name(namespace)) {
        return Ok(Vec::new());
    }
    let (kind, mut path) = key.kind.place(store.group());
    if !namespace.is_empty()
        && let Some((root, plural)) = path.rsplit_once('/')
    {
        path = format!("{root}/namespaces/{namespace}/{plural}");
    }
    let object_path = format!("{path}/{name}");
    match ObjectReader::new(store).get(kind, &object_path).await {
        Ok(body) => match decode_read_only::<Value>(body) {
            Ok(object) if object["metadata"]["name"] == name.as_str() => Ok(vec![object]),
            Ok(_) => Err(unreadable(
                kind,
                &"the response is not the requested object",
            )),
            Err(e) => Err(unreadable(kind, &e)),
        },
        Err(StoreError::Absent) => Ok(Vec::new()),
        Err(StoreError::Forbidden(_)) => {
            list(
                store,
                key.kind,
                &path,
                &field_selector("metadata.name", name),
            )
            .await
        }
        Err(e) => Err(e),
    }
}
