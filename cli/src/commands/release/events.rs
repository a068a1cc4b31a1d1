//! Leaves Kubernetes Events about what was released, so that others can find out who did it.

use std::collections::BTreeMap;
use std::time::Duration;

use ipam::error::chain;
use ipam::{Clock as _, SystemClock};
use ipam_accounting::plural::quantity;
use ipam_client::events::{LONGEST_NOTE, NewEvent, ObjectReference, create};
use ipam_client::object::escaped;
use ipam_client::uid;
use tokio::time::timeout;

use super::{ReleaseResult, ReleaseStatus};
use crate::output::note;
use crate::snapshot::ClusterClient;
use crate::user::user_name;

/// Number of events about single nodes that one run of the command sends.
const MOST_ABOUT_NODES: usize = 50;
/// Time after which an event is given up.
const TIME_LIMIT: Duration = Duration::from_secs(10);
/// Number of characters of the user's name that an event shows.
const LONGEST_USER: usize = 64;

/// Sends the events of one run of the command.
#[derive(Default)]
pub(super) struct Events {
    about_nodes: usize,
    has_failed: bool,
    /// Who releases, once that is known.
    user: Option<String>,
}

impl Events {
    /// Sends an event for each node of which something was released, and one for all the rest. After
    /// a failure, it prints a note and sends no more.
    pub(super) fn record(&mut self, cluster: &ClusterClient, results: &[ReleaseResult]) {
        for (node, released) in self.by_node(results) {
            if self.has_failed {
                return;
            }
            let user = self.user.get_or_insert_with(|| user_name(cluster));
            let text = summary(user, &released);
            if let Some(why) = failure_to_send(cluster, node, &text) {
                note(format_args!(
                    "note: could not record the release in an Event ({why})"
                ));
                self.has_failed = true;
            }
        }
    }

    /// Groups what was released by the node whose event names it; `None` stands for the cluster.
    fn by_node<'a>(
        &mut self,
        results: &'a [ReleaseResult],
    ) -> BTreeMap<Option<&'a str>, Vec<&'a ReleaseResult>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for row in results {
            if row.result != ReleaseStatus::Released {
                continue;
            }
            let mut node = row.node.as_deref();
            if node.is_some() && !groups.contains_key(&node) {
                if self.about_nodes < MOST_ABOUT_NODES {
                    self.about_nodes += 1;
                } else {
                    node = None;
                }
            }
            groups.entry(node).or_default().push(row);
        }
        groups
    }
}

/// Sends an event about a node or the cluster. Returns why that failed, if it did.
fn failure_to_send(cluster: &ClusterClient, node: Option<&str>, text: &str) -> Option<String> {
    let connection = cluster.store.connection();
    let send = async {
        let about = match node {
            Some(name) => ObjectReference {
                uid: uid(connection, &format!("/api/v1/nodes/{}", escaped(name))).await,
                ..reference("v1", "Node", name)
            },
            None => {
                let version = cluster.store.group().api_version();
                reference(version, "ClusterInformation", "default")
            }
        };
        let event = NewEvent {
            about: &about,
            time: SystemClock.now(),
            is_warning: false,
            reason: "ReleasedByUser",
            action: "Release",
            note: text,
            reporter: "ipamctl",
            instance: "",
        };
        create(connection, event).await
    };
    match cluster.wait(async { timeout(TIME_LIMIT, send).await }) {
        Ok(Ok(())) => None,
        Ok(Err(e)) => Some(chain(&e)),
        Err(_) => Some(format!("no response within {} s", TIME_LIMIT.as_secs())),
    }
}

fn reference(version: &str, kind: &str, name: &str) -> ObjectReference {
    ObjectReference {
        api_version: Some(version.into()),
        kind: Some(kind.into()),
        name: Some(name.into()),
        ..ObjectReference::default()
    }
}

/// Returns the text of an event, which names as many objects as fit.
fn summary(user: &str, released: &[&ReleaseResult]) -> String {
    let user: String = user.chars().take(LONGEST_USER).collect();
    // The results of one call are all addresses, all handles, or blocks and their affinities.
    let are_all = |kind: &str| released.iter().all(|row| row.object.starts_with(kind));
    let objects = if are_all("ip/") {
        quantity(released.len(), "address", "addresses")
    } else if are_all("ipamhandle/") {
        quantity(released.len(), "handle", "handles")
    } else if are_all("ipamblock/") {
        quantity(released.len(), "empty block", "empty blocks")
    } else {
        quantity(released.len(), "block affinity", "block affinities")
    };
    let mut text = format!("{user} released {objects} with ipamctl");
    let room = LONGEST_NOTE - format!(" and {} more", released.len()).len();
    for (named, row) in released.iter().enumerate() {
        let separator = if named == 0 { ':' } else { ',' };
        let name = row.object.split_once('/').map_or("", |(_, name)| name);
        let entry = match &row.owner {
            Some(owner) => format!("{separator} {name} ({owner})"),
            None => format!("{separator} {name}"),
        };
        if text.len() + entry.len() > room {
            return format!("{text} and {} more", released.len() - named);
        }
        text += &entry;
    }
    text
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn released(number: u32, node: String) -> ReleaseResult {
        let ip = Ipv4Addr::from(0x0a00_0000 + number).into();
        ReleaseResult {
            owner: Some(format!("ns/pod-{number}")),
            node: Some(node),
            ..ReleaseResult::new(ip, ReleaseStatus::Released, "")
        }
    }

    #[test]
    fn thousands_of_addresses_are_all_counted_in_few_events_that_fit() {
        let results = (0..5000).map(|n| released(n, format!("node-{}", n / 2)));
        let results: Vec<_> = results.collect();
        let mut events = Events::default();
        let batches = results.chunks(500);
        let groups: Vec<_> = batches.flat_map(|batch| events.by_node(batch)).collect();
        assert_eq!(groups.len(), 50 + 10, "the nodes, and one for each batch");
        let counted: usize = groups.iter().map(|(_, rows)| rows.len()).sum();
        assert_eq!(counted, 5000);

        let texts: Vec<_> = groups.iter().map(|(_, rows)| summary("al", rows)).collect();
        assert!(texts.iter().all(|text| text.len() <= LONGEST_NOTE));
        assert_eq!(
            texts[1],
            "al released 2 addresses with ipamctl: 10.0.0.0 (ns/pod-0), 10.0.0.1 (ns/pod-1)"
        );
        let named = texts[0].matches("ns/pod").count();
        assert!(texts[0].starts_with("al released 400 addresses"));
        assert!(texts[0].ends_with(&format!(" and {} more", 400 - named)));
    }
}
