//! Pods whose network could not be set up, according to the events of the kubelet, and addresses
//! that Services use.

use std::collections::BTreeMap;
use std::net::IpAddr;

use chrono::{DateTime, Utc};
use ipam::StoreError;
use ipam::store::Freshness;
use ipam_accounting::inventory::Services;
use ipam_client::reader::ObjectReader;
use ipam_client::store::KubeStore;
use ipam_objects::services;
use serde_json::Value;

/// The last failure to create the sandbox of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SandboxFailure {
    /// Namespace of the pod.
    pub namespace: String,
    /// Name of the pod.
    pub pod: String,
    /// Message of the event.
    pub message: String,
    /// Time of the last occurrence, if known.
    pub last: Option<DateTime<Utc>>,
}

/// Returns the last sandbox failure of each pod, sorted by namespace and name.
///
/// # Errors
/// The events cannot be listed.
pub async fn sandbox_failures(store: &KubeStore) -> Result<Vec<SandboxFailure>, StoreError> {
    let mut failures: Vec<SandboxFailure> = Vec::new();
    let mut take = |event: Value| failures.extend(failure(&event));
    let selector = "&fieldSelector=reason%3DFailedCreatePodSandBox";
    ObjectReader::new(store)
        .each(
            "Event",
            "/api/v1/events",
            selector,
            Freshness::Latest,
            &mut take,
        )
        .await?;
    Ok(last_of_each_pod(failures))
}

fn last_of_each_pod(mut failures: Vec<SandboxFailure>) -> Vec<SandboxFailure> {
    failures.sort_by(|a, b| (&a.namespace, &a.pod, b.last).cmp(&(&b.namespace, &b.pod, a.last)));
    failures.dedup_by(|a, b| (&a.namespace, &a.pod) == (&b.namespace, &b.pod));
    failures
}

/// Returns the addresses that Services use, each with the Service as `namespace/name`.
///
/// # Errors
/// The Services cannot be listed.
pub async fn service_addresses(store: &KubeStore) -> Result<BTreeMap<IpAddr, String>, StoreError> {
    let mut found = Services::default();
    let mut take = |service: Value| {
        let (key, facts) = services::facts(&service);
        found.insert(key, facts);
    };
    let kind = services::KIND;
    let path = services::PATH;
    ObjectReader::new(store)
        .each(kind, path, "", Freshness::Latest, &mut take)
        .await?;
    Ok(found.into_addresses())
}

pub(crate) fn time_of(field: &Value) -> Option<DateTime<Utc>> {
    let time = DateTime::parse_from_rfc3339(field.as_str()?).ok()?;
    Some(time.to_utc())
}

/// Reads the pod, the message and the time of an Event, whatever its reason.
pub(crate) fn failure(event: &Value) -> Option<SandboxFailure> {
    let about = &event["involvedObject"];
    if about["kind"] != "Pod" {
        return None;
    }
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let last = time_of(&event["series"]["lastObservedTime"])
        .or_else(|| time_of(&event["lastTimestamp"]))
        .or_else(|| time_of(&event["eventTime"]))
        .or_else(|| time_of(&event["metadata"]["creationTimestamp"]));
    Some(SandboxFailure {
        namespace: text(&about["namespace"])?,
        pod: text(&about["name"])?,
        message: text(&event["message"]).unwrap_or_default(),
        last,
    })
}

#[cfg(test)]
mod tests {
    use ipam_client::fake::{ReceivedRequest, Server, empty_block, page, refusal, row};
    use serde_json::json;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn last_failure_of_each_pod_is_returned() {
        let mut server = Server::new();
        let store = server.store();
        let event = |kind: &str, name: &str, message: &str, hour: u32| {
            json!({"involvedObject": {"kind": kind, "namespace": "ns", "name": name},
                "message": message, "lastTimestamp": format!("2026-11-29T{hour}:00:00Z")})
        };
        let events = [
            event("Pod", "b", "only", 10),
            event("Pod", "a", "old", 10),
            event("Pod", "a", "new", 11),
            event("Node", "n", "not about a pod", 10),
        ];
        let answers = vec![(200, page("1", "", &events))];
        let (found, _) = server.answering(answers, sandbox_failures(&store)).await;
        let found = found.expect("listed").into_iter();
        let found = found.map(|f| format!("{}/{}: {}", f.namespace, f.pod, f.message));
        assert_eq!(found.collect::<Vec<_>>(), ["ns/a: new", "ns/b: only"]);
    }

    /// A user who could run `ipamctl` without the permission to list Services still can.
    #[tokio::test(start_paused = true)]
    async fn services_are_listed_only_if_needed_and_permitted() {
        for (owner, code, is_known) in [
            ("pod", 200, false),
            ("service", 200, true),
            ("service", 403, false),
        ] {
            let mut server = Server::new();
            let store = server.store();
            let mut block = empty_block();
            block["attributes"] = json!([{"secondary": {"namespace": "ns", owner: "a"}}]);
            let answer = |request: &ReceivedRequest| match &request.what {
                what if what.contains("/services?") && code != 200 => refusal(code),
                what if what.contains("/ipamblocks?") => {
                    (200, page("1", "", &[row("10-0-0-0-30", &block)]))
                }
                _ => (200, page("1", "", &[])),
            };
            let sink = &mut |_| {};
            let dump = server.during(crate::snapshot(&store, sink), answer);
            let dump = dump.await.expect("read");
            assert_eq!(dump.is_complete("Service"), is_known, "{owner} {code}");
        }
    }

    /// Addresses without an owner are released on request, except those that a Service uses.
    #[tokio::test(start_paused = true)]
    async fn every_kind_of_address_of_a_service_is_returned() {
        let mut server = Server::new();
        let store = server.store();
        let services = [
            json!({"metadata": {"namespace": "ns", "name": "a"},
                "spec": {"externalIPs": ["10.0.0.1", "rubbish"]}}),
            json!({"metadata": {"namespace": "ns", "name": "b"},
                "spec": {"loadBalancerIP": "10.0.0.2"},
                "status": {"loadBalancer": {"ingress": [{"hostname": "x"}, {"ip": "fd00::1"}]}}}),
        ];
        let answers = vec![(200, page("1", "", &services))];
        let (found, _) = server.answering(answers, service_addresses(&store)).await;
        let found = found.expect("listed").into_iter();
        let found = found.map(|(ip, service)| format!("{ip} {service}"));
        assert_eq!(
            found.collect::<Vec<_>>(),
            ["10.0.0.1 ns/a", "10.0.0.2 ns/b", "fd00::1 ns/b"]
        );
    }
}
