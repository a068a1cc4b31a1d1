//! A cluster with one changed object, as a dump and on an API server.
//!
//! The operator must never release an address that another running pod reports. Because of a
//! mangled object, it must not release anything that it would keep with the intact one.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::ready;
use std::net::IpAddr;
use std::sync::LazyLock;
use std::time::Duration;

use axum::body::Body;
use chrono::TimeDelta;
use futures::stream;
use http::{Request, Response, Uri};
use ipam_accounting::Time;
use ipam_client::{Access, ClusterWatcher, Connection, KubeStore};
use ipam_dump::load;
use ipam_objects::update::{ResourceKind, SyncState};
use ipam_objects::{ApiGroup, Update};
use ipam_operator::clocks::Now;
use ipam_operator::config::OperatorConfig;
use ipam_operator::operator::Operator;
use ipam_operator::plan::{Action, Plan, plan};
use ipam_operator::state::view::View;
use kube::Client;
use serde_json::Value;
use tokio::time::timeout;
use tower::service_fn;

use super::{Input, corpus, start, wait};
use crate::dumps::file;

/// Objects as JSON, each with the plural name of its kind.
type Objects = Vec<(String, String)>;

/// What the operator releases at once, and what after a day.
type Released = [BTreeSet<String>; 2];

static OBJECTS: LazyLock<Objects> = LazyLock::new(|| {
    let plural = |object: &Value| {
        let kind = object["kind"].as_str().expect("a kind").to_lowercase();
        let stem = kind.strip_suffix('y').map(|stem| format!("{stem}ies"));
        stem.unwrap_or_else(|| format!("{kind}s"))
    };
    let objects = corpus("cluster").iter();
    objects
        .map(|object| (plural(object), object.to_string()))
        .collect()
});

const SOURCES: [fn(&Objects) -> Option<View>; 2] = [from_dump, from_server];

/// What is released from each source if all objects are intact.
static INTACT: LazyLock<[Released; 2]> = LazyLock::new(|| {
    let released = SOURCES.map(|view| released(view(&OBJECTS)));
    assert!(
        released.iter().all(|[_, later]| later.len() > 10),
        "{released:?}"
    );
    released
});

pub fn check(input: &Input<'_>) {
    // An object is always stored under its kind and name.
    let is_same = |path| input.changed.pointer(path) == input.intact.pointer(path);
    let identity = [
        "/apiVersion",
        "/kind",
        "/metadata/namespace",
        "/metadata/name",
    ];
    if input.mangled && !identity.into_iter().all(is_same) {
        return;
    }
    let (mut objects, mut reported) = (OBJECTS.clone(), BTreeSet::new());
    for (object, (_, text)) in corpus("cluster").iter().zip(&mut objects) {
        if std::ptr::eq(object, input.intact) {
            *text = input.changed.to_string();
        } else if object["status"]["phase"] == "Running" && object["spec"]["hostNetwork"] != true {
            let ips = object["status"]["podIPs"].as_array().into_iter().flatten();
            reported.extend(ips.filter_map(|ip| ip["ip"].as_str()?.parse::<IpAddr>().ok()));
        }
    }
    let reported: BTreeSet<String> = reported.iter().map(IpAddr::to_string).collect();
    for (view, intact) in SOURCES.iter().zip(&*INTACT) {
        let released = released(view(&objects));
        for (released, intact) in released.iter().zip(intact) {
            let in_use: Vec<_> = released.intersection(&reported).collect();
            assert!(in_use.is_empty(), "releases addresses in use: {in_use:?}");
            let new: Vec<_> = released.difference(intact).collect();
            assert!(!input.mangled || new.is_empty(), "releases {new:?}");
        }
    }
}

fn released(view: Option<View>) -> Released {
    let Some(view) = view else {
        return Released::default();
    };
    let mut operator = Operator::new(view, &OperatorConfig::default());
    [start(), start() + TimeDelta::days(1)].map(|now| {
        let actions = pass(&mut operator, now).actions.into_iter();
        let names = actions.flat_map(|action| match action {
            Action::Release(leaked) => leaked.iter().map(|leaked| leaked.ip.to_string()).collect(),
            Action::CollectCold(block) => vec![format!("cooled addresses in {}", block.net())],
            Action::ReleaseBlock { block, .. } => vec![block.net().to_string()],
            Action::ReleaseHost(node) => vec![node],
        });
        names.collect()
    })
}

/// Plans a pass, and does not execute it.
pub fn pass(operator: &mut Operator, now: Time) -> Plan {
    let Ok(config) = operator.view.gate() else {
        return Plan::default();
    };
    let (policy, now) = (operator.policy(), Now::both(now));
    operator.view.cache.set_time(policy.server_time(now));
    operator.view.cache.mark_all();
    let dirty = operator.view.take_dirty();
    let (view, ledger) = (&operator.view, &operator.ledger);
    let (plan, ledger) = plan(view, ledger, dirty, now, &policy, &config);
    operator.ledger = ledger;
    plan
}

/// Returns an operator that has seen the leaked addresses of the intact cluster.
pub fn operator() -> Operator {
    let view = from_dump(&OBJECTS).expect("a valid dump");
    let mut operator = Operator::new(view, &OperatorConfig::default());
    pass(&mut operator, start());
    operator
}

fn from_dump(objects: &Objects) -> Option<View> {
    let items: Vec<&str> = objects.iter().map(|(_, text)| text.as_str()).collect();
    let file = file(&format!("{{\"items\":[{}]}}", items.join(",")));
    let mut view = View::new();
    let apply = &mut |update| view.apply(&update);
    load(&[file.path().into()], &[], apply, &mut |_| {}).ok()?;
    for kind in ResourceKind::ALL {
        view.apply(&Update::Sync(kind, SyncState::Full));
    }
    Some(view)
}

fn from_server(objects: &Objects) -> Option<View> {
    let objects = objects.clone();
    let server = service_fn(move |request: Request<kube::client::Body>| {
        ready(Ok::<_, Infallible>(respond(&objects, request.uri())))
    });
    let nowhere = Access {
        kubeconfig: Some("/nowhere".into()),
        context: None,
    };
    wait(async {
        let connection = Connection::over(Client::new(server, "default"), nowhere);
        let store = KubeStore::new(connection, ApiGroup::V1);
        let (mut watcher, mut view) = (ClusterWatcher::new(&store, None, true), View::live());
        // The time ends when all tasks wait for the server.
        while timeout(Duration::from_millis(1), watcher.ready())
            .await
            .is_ok()
        {
            watcher.drain(&mut |update| view.apply(&update)).ok()?;
        }
        Some(view)
    })
}

/// Responds to a list or a watch. A watch delivers nothing, and never ends.
fn respond(objects: &Objects, uri: &Uri) -> Response<Body> {
    let path = uri.path();
    let found = objects
        .iter()
        .filter(|(plural, _)| path.ends_with(&format!("/{plural}")));
    let found = found.map(|(_, text)| text.as_str());
    if !uri.query().unwrap_or_default().contains("watch=1") {
        let items = found.collect::<Vec<_>>().join(",");
        let list = format!("{{\"metadata\":{{\"resourceVersion\":\"9999\"}},\"items\":[{items}]}}");
        return Response::new(list.into());
    }
    let nothing = stream::pending::<Result<String, Infallible>>();
    Response::new(Body::from_stream(nothing))
}
