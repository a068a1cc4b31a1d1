//! Lists and watches of pods and nodes in protobuf, with changed bytes.
//!
//! Nothing may panic or hang, every object must give facts, and a list that was only cut off must
//! not count as complete without its objects.

use std::convert::Infallible;
use std::future::ready;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use axum::body::Body;
use data_encoding::BASE64;
use fastrand::Rng;
use futures::StreamExt as _;
use http::{Request, Response};
use ipam_client::{Access, Connection, Content, FeedEvent, KindWatcher, KubeStore, Shape};
use ipam_objects::ApiGroup;
use kube::Client;
use tokio::time::timeout;
use tower::service_fn;

use super::{Input, wait};

/// An input has a path, and the responses of a real server to a list and a watch of one object.
pub fn check(input: &Input<'_>) {
    let text = |key: &str| input.intact[key].as_str().expect("a text");
    let bytes = |key| BASE64.decode(text(key).replace('\n', "").as_bytes());
    let mut responses = ["list", "watch"].map(|key| bytes(key).expect("base64"));
    if input.changed == *input.intact {
        assert_eq!(events(text("path"), responses), ["put", "synced", "put"]);
        return;
    }
    // The changes of JSON values do not suit bytes, so they only choose the changes made here.
    let mut hasher = DefaultHasher::new();
    input.changed.to_string().hash(&mut hasher);
    let random = &mut Rng::with_seed(hasher.finish());
    let (bytes, only_cut) = (&mut responses[random.usize(..2)], random.u8(..4) == 0);
    if only_cut {
        bytes.truncate(random.usize(..bytes.len()));
    } else {
        (0..random.u8(1..4)).for_each(|_| change(bytes, random));
    }
    let events = events(text("path"), responses);
    assert!(!only_cut || events.first() != Some(&"synced"), "{events:?}");
}

fn change(bytes: &mut Vec<u8>, random: &mut Rng) {
    let at = random.usize(..bytes.len());
    match random.u8(..4) {
        0 => bytes[at] = random.u8(..),
        1 => bytes[at] ^= 1 << random.u8(..8),
        2 => drop(bytes.remove(at)),
        _ => drop(bytes.splice(at..at, vec![0xff; random.usize(1..12)])),
    }
}

/// Returns the events of a watcher until its first pause.
fn events(path: &str, responses: [Vec<u8>; 2]) -> Vec<&'static str> {
    let server = service_fn(move |request: Request<kube::client::Body>| {
        let is_watch = request.uri().to_string().contains("watch=1");
        let body = Body::from(responses[usize::from(is_watch)].clone());
        ready(Ok::<_, Infallible>(Response::new(body)))
    });
    let nowhere = Access {
        kubeconfig: Some("/nowhere".into()),
        context: None,
    };
    wait(async {
        let connection = Connection::over(Client::new(server, "default"), nowhere);
        let store = KubeStore::new(connection, ApiGroup::V1);
        let watcher = KindWatcher::new(store, "Object", path, Shape::Core);
        let mut events = std::pin::pin!(watcher.events());
        let mut names = Vec::new();
        while let Ok(Some(event)) = timeout(Duration::from_millis(1), events.next()).await {
            names.push(match event {
                FeedEvent::Put(_, Content::Core(object)) => {
                    drop((object.pod(), object.node(), object.opt_out()));
                    "put"
                }
                FeedEvent::Put(_, content) => panic!("no facts: {content:?}"),
                FeedEvent::Synced => "synced",
                _ => "other",
            });
        }
        names
    })
}
