//! An API server on loopback for one client, without watches, pages or conflicts. A real one would
//! take minutes to fill for all jobs.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::Query;
use http::header::CONTENT_TYPE;
use http::{Method, StatusCode, Uri};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;

const GROUP: &str = "crd.projectcalico.org";

/// Where an object is stored. Without a name, where a list is.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    plural: String,
    namespace: String,
    name: String,
}

impl Place {
    /// Returns the place that a path names; `None` if its API group is not served.
    fn parse(path: &str) -> Option<Self> {
        let parts = Vec::from_iter(path.split('/').skip(1));
        let rest = match &parts[..] {
            ["api", "v1", rest @ ..] => rest,
            [
                "apis",
                GROUP | "apps" | "batch" | "events.k8s.io",
                "v1",
                rest @ ..,
            ] => rest,
            _ => return None,
        };
        let (namespace, rest) = match rest {
            ["namespaces", namespace, rest @ ..] if !rest.is_empty() => (*namespace, rest),
            _ => ("", rest),
        };
        Some(Self {
            plural: rest.first()?.to_string(),
            namespace: namespace.into(),
            name: rest.get(1).copied().unwrap_or_default().into(),
        })
    }
}

/// An object with its JSON, so that a list costs little.
struct Stored {
    object: Value,
    text: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Selectors {
    field_selector: Option<String>,
    label_selector: Option<String>,
}

impl Selectors {
    /// Returns whether an object is selected. None has labels.
    fn select(&self, object: &Value) -> bool {
        let holds = |term: &str| {
            let (path, value) = term.split_once('=').expect("a comparison");
            path.split('.').fold(object, |object, key| &object[key]) == value
        };
        let mut terms = self.field_selector.iter().flat_map(|text| text.split(','));
        self.label_selector.is_none() && terms.all(holds)
    }
}

#[derive(Clone, Default)]
pub struct Objects {
    stored: BTreeMap<Place, Arc<Stored>>,
    revision: u64,
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().into()
}

fn refusal(code: StatusCode, reason: &str, name: Option<&str>) -> (StatusCode, String) {
    let status = json!({"apiVersion": "v1", "kind": "Status", "status": "Failure",
        "code": code.as_u16(), "reason": reason, "message": reason, "details": {"name": name}});
    (code, status.to_string())
}

impl Objects {
    pub fn new(objects: Vec<Value>) -> Self {
        let mut all = Self::default();
        for object in objects {
            let kind = text(&object["kind"]).to_lowercase();
            let place = Place {
                plural: format!("{kind}s").replace("affinitys", "affinities"),
                namespace: text(&object["metadata"]["namespace"]),
                name: text(&object["metadata"]["name"]),
            };
            all.put(place, object);
        }
        all
    }

    /// Stores an object with a new revision, and returns its JSON.
    fn put(&mut self, place: Place, mut object: Value) -> String {
        self.revision += 1;
        object["metadata"]["resourceVersion"] = self.revision.to_string().into();
        object["metadata"]["uid"] = "c1f0c7a2-0000-4000-8000-000000000000".into();
        let text = object.to_string();
        let stored = Stored {
            object,
            text: text.clone(),
        };
        self.stored.insert(place, stored.into());
        text
    }

    fn list(&self, of: &Place, selectors: &Selectors) -> String {
        let is_inside = |place: &Place| {
            place.plural == of.plural
                && (of.namespace.is_empty() || place.namespace == of.namespace)
        };
        let inside = self.stored.range(of..);
        let items: Vec<&str> = inside
            .take_while(|(place, _)| is_inside(place))
            .filter(|(_, stored)| selectors.select(&stored.object))
            .map(|(_, stored)| stored.text.as_str())
            .collect();
        let metadata = json!({"resourceVersion": self.revision.to_string()});
        format!(r#"{{"metadata":{metadata},"items":[{}]}}"#, items.join(","))
    }

    fn create(&mut self, mut place: Place, object: Value) -> (StatusCode, String) {
        place.name = match object["metadata"]["name"].as_str() {
            Some(name) => name.into(),
            None => format!("generated-{}", self.revision),
        };
        if self.stored.contains_key(&place) {
            return refusal(StatusCode::CONFLICT, "AlreadyExists", Some(&place.name));
        }
        (StatusCode::CREATED, self.put(place, object))
    }

    fn answer(&mut self, method: &Method, uri: &Uri, body: &str) -> (StatusCode, String) {
        let found = |text| (StatusCode::OK, text);
        if let Some(about) = about_the_server(uri.path()) {
            return found(about.to_string());
        }
        let Some(place) = Place::parse(uri.path()) else {
            return refusal(StatusCode::NOT_FOUND, "NotFound", None);
        };
        let object = || serde_json::from_str(body).expect("JSON");
        match (method.as_str(), self.stored.get(&place).cloned()) {
            ("POST", _) => self.create(place, object()),
            ("GET", _) if place.name.is_empty() => {
                let Query(selectors) = Query::<Selectors>::try_from_uri(uri).expect("a query");
                found(self.list(&place, &selectors))
            }
            (_, None) => refusal(StatusCode::NOT_FOUND, "NotFound", Some(&place.name)),
            ("GET", Some(stored)) => found(stored.text.clone()),
            ("PUT", Some(_)) => found(self.put(place, object())),
            ("DELETE", Some(_)) => {
                self.stored.remove(&place);
                found(json!({"kind": "Status", "status": "Success"}).to_string())
            }
            _ => refusal(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed", None),
        }
    }
}

fn about_the_server(path: &str) -> Option<Value> {
    match path {
        "/version" => Some(json!({"major": "1", "minor": "34", "gitVersion": "v1.34.0"})),
        "/apis" => Some(json!({"groups": [{"name": GROUP}]})),
        _ => None,
    }
}

/// Serves the objects, and adds a byte to `requests` for each request.
pub async fn serve(listener: TcpListener, objects: Objects, requests: File) {
    let state = Arc::new(Mutex::new((objects, requests)));
    let app = Router::new().fallback(move |method: Method, uri: Uri, body: String| async move {
        let (objects, requests) = &mut *state.lock().expect("not poisoned");
        requests.write_all(b".").expect("written");
        let (status, text) = objects.answer(&method, &uri, &body);
        (status, [(CONTENT_TYPE, "application/json")], text)
    });
    axum::serve(listener, app).await.expect("serves");
}
