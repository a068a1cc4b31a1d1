//! Tests the emergency stop of the manual: an operator that is scaled to 0 stays stopped.

use super::releases::{Installation, released_chart};
use super::*;

impl Installation<'_> {
    /// Runs the command `kubectl scale` of the notes that Helm has printed.
    fn scale_as_in(&self, notes: &str) {
        let command = notes.lines().find(|line| line.contains(" scale deploy/"));
        let done = self
            .plane
            .kubectl()
            .args(command.expect("a command").split_whitespace().skip(1))
            .output()
            .expect("runs");
        assert!(done.status.success(), "{done:?}");
    }

    fn stop(&self) {
        self.scale_as_in(&self.helm(&["get", "notes"], &[]));
    }

    async fn replicas(&self) -> Value {
        self.object("apps/v1", "Deployment").await["spec"]["replicas"].clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn emergency_stop_holds_through_upgrades() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    // Helm 3 and the releases that it installed use client-side apply.
    for (name, apply) in [
        ("server", "--server-side=true"),
        ("client", "--server-side=false"),
    ] {
        let flags = [apply, "--set", "config.mode=enforce"];
        let installation = Installation::new(&plane, name, CHART, &flags);
        installation.stop();
        let mut notes = String::new();
        for flags in [
            &["--reuse-values", "--set", "config.gc.leakGracePeriod=30m"][..],
            &["-f", "charts/ipam-operator/ci/enforce-values.yaml"],
            &["--set", "replicaCount=0"],
            &["--install", "--reset-values"],
        ] {
            notes = installation.upgrade(CHART, flags);
            assert_eq!(installation.replicas().await, 0, "{name} {flags:?}");
            assert!(notes.contains("stays stopped"), "{notes}");
            assert!(!notes.contains("ipam-operator runs"), "{notes}");
            // Any other number would conflict with the default in the next server-side apply.
            if flags.contains(&"replicaCount=0") {
                assert!(notes.contains("--replicas=2"), "{notes}");
            }
        }

        installation.scale_as_in(&notes);
        assert_eq!(installation.replicas().await, 2, "{name}: started");
        let notes = installation.upgrade(CHART, &["--reuse-values"]);
        assert_eq!(installation.replicas().await, 2, "{name}: still started");
        assert!(!notes.contains("stays stopped"), "{notes}");

        let force = format!("--force-conflicts={}", name == "server");
        installation.upgrade(CHART, &["--set", "replicaCount=3", &force]);
        assert_eq!(installation.replicas().await, 3, "{name}: values apply");

        installation.stop();
        installation.upgrade(CHART, &["--reuse-values"]);
        assert_eq!(installation.replicas().await, 0, "{name}: stopped again");
        installation.helm(&["rollback"], &["1"]);
        assert_eq!(installation.replicas().await, 2, "as the manual warns");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn stop_of_a_released_chart_holds_but_replica_count_is_no_stop() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let charts = [released_chart("251a9ad"), released_chart("0d8f45f")];
    for (number, chart) in charts.iter().enumerate() {
        let installation = Installation::new(&plane, &format!("stop-{number}"), chart, &[]);
        installation.stop();
        installation.upgrade(CHART, &["--reuse-values"]);
        assert_eq!(installation.replicas().await, 0, "{chart}");
    }

    for (name, apply) in [
        ("server", "--server-side=true"),
        ("client", "--server-side=false"),
    ] {
        let flags = [apply, "--set", "replicaCount=0"];
        let installation = Installation::new(&plane, name, &charts[1], &flags);
        for count in [2, 0, 3] {
            installation.upgrade(CHART, &["--set", &format!("replicaCount={count}")]);
            assert_eq!(installation.replicas().await, count, "{name}");
        }
    }
}
