//! The oracle. Each pod and each node pings the other pods. Pods also ping the bridge, which can
//! answer only if the node applies NAT. Every ping is a new connection.

use std::cell::Cell;
use std::time::Duration;

use ipam_rigs::{ticks, until, within};
use ipam_tests::say;

use crate::cluster::{BRIDGE, Cluster, FELIX, NODES};

/// Time in which Felix reacts to a change, or exits after a start.
const REACTION: Duration = Duration::from_secs(8);
/// Time after which traffic that has not returned counts as lost.
const RECOVERY: Duration = Duration::from_secs(90);

impl Cluster {
    /// Sends one ping on each path, and returns a line for each that is lost.
    pub async fn lost(&self) -> String {
        let ping = |from: &str, to: &str| {
            format!(
                "nsenter --net=/run/netns/{from} ping -nc1 -W2 {to} >&2 || echo {from} to {to} &\n"
            )
        };
        let mut script = String::new();
        for (name, pod) in &self.pods {
            script += &ping(name, BRIDGE);
            let others = self.pods.keys().filter(|other| *other != name);
            for from in others.map(String::as_str).chain(NODES) {
                script.extend(pod.ips.iter().map(|ip| ping(from, &ip.to_string())));
            }
        }
        self.shell(&(script + "wait")).await
    }

    pub async fn until_traffic_flows(&self) {
        let flows = within(RECOVERY, async || self.lost().await.is_empty()).await;
        assert!(flows, "traffic does not flow:\n{}", self.lost().await);
        say("traffic flows");
    }

    pub async fn until_traffic_stops(&self) {
        until("traffic is lost", async || !self.lost().await.is_empty()).await;
    }

    /// Asserts that no ping is lost during an action, or while Felix reacts to it.
    pub async fn without_loss(&self, action: impl Future<Output = ()>) {
        let has_ended = Cell::new(false);
        let acting = async {
            action.await;
            within(REACTION, async || false).await;
            has_ended.set(true);
        };
        let pinging = async {
            let mut ticks = ticks();
            let mut rounds = 0;
            while !has_ended.get() {
                ticks.tick().await;
                assert_eq!(self.lost().await, "", "pings are lost");
                rounds += 1;
            }
            say(format!("no ping is lost in {rounds} rounds"));
        };
        tokio::join!(acting, pinging);
    }

    /// Returns the process id with which Felix was last started.
    fn felix(&self, node: &str) -> String {
        let starts = std::fs::read_to_string(self.starts_file(node, FELIX)).expect("readable");
        starts.lines().last().expect("a start").into()
    }

    /// Restarts Felix, which must then keep running, and connect the old pods and new ones.
    pub async fn restart_felix(&mut self) {
        for node in NODES {
            let old = self.felix(node);
            self.shell(&format!("kill {old}")).await;
            let has_restarted = async || self.felix(node) != old;
            until(&format!("Felix has restarted on {node}"), has_restarted).await;
            self.add_pod(&format!("last-{node}"), node, None).await;
        }
        self.until_traffic_flows().await;
        let running = NODES.map(|node| self.felix(node));
        self.without_loss(async {}).await;
        assert_eq!(NODES.map(|node| self.felix(node)), running, "Felix exits");
    }
}
