//! The oracle. Each pod and each node pings the other pods. Pods also ping the bridge, which can
//! answer only if the node applies NAT. Every ping is a new connection.

use std::cell::Cell;
use std::time::Duration;

use ipam_rigs::{ticks, until, within};
use ipam_tests::say;

use crate::cluster::{BRIDGE, Cluster, NODES};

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

    /// Returns the process id with which each routing program of a node was last started.
    fn processes(&self, node: &str) -> Vec<String> {
        let last_start = |program: &&str| {
            let file = self.starts_file(node, program);
            let starts = std::fs::read_to_string(file).expect("readable");
            starts.lines().last().expect("a start").to_owned()
        };
        let programs = self.network.routing_programs();
        programs.iter().map(last_start).collect()
    }

    /// Restarts Felix, and with BGP also confd and BIRD. They must then keep running, and connect
    /// the old pods and new ones.
    pub async fn restart_routing(&mut self) {
        for node in NODES {
            let old = self.processes(node);
            self.shell(&format!("kill {}", old.join(" "))).await;
            let have_restarted = async || self.processes(node).iter().all(|id| !old.contains(id));
            until(&format!("{node} has restarted"), have_restarted).await;
            self.add_pod(&format!("last-{node}"), node, None).await;
        }
        self.until_traffic_flows().await;
        let running = NODES.map(|node| self.processes(node));
        self.without_loss(async {}).await;
        let still_running = NODES.map(|node| self.processes(node));
        assert_eq!(still_running, running, "a program exits");
    }
}
