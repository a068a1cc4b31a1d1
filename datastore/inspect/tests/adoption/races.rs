//! Pods and nodes that change between the reads.

use super::*;

/// Returns the pod whose address is adopted.
fn web() -> Value {
    with_sandbox(pod("web", &["10.0.0.1"]), "10.0.0.1/32", 'a')
}

/// Returns a pod that never changes.
fn survivor() -> Value {
    pod("survivor", &["10.0.0.2"])
}

const SURVIVOR: &str = "10.0.0.2 adopted.uid-survivor";
const WEB: &str = "10.0.0.1 adopted.uid-web";

fn changed(path: [&str; 2], value: &str, mut pod: Value) -> Value {
    pod[path[0]][path[1]] = value.into();
    pod
}

fn without_network() -> Value {
    with_sandbox(web(), "", 'a')
}

#[test]
fn nothing_is_adopted_that_the_second_read_does_not_confirm() {
    let deleted = changed(
        ["metadata", "deletionTimestamp"],
        "2024-10-04T00:00:00Z",
        without_network(),
    );
    for (now, want) in [
        (vec![], "Changed"),
        (
            vec![changed(["status", "phase"], "Failed", web())],
            "Changed",
        ),
        (vec![deleted], "Changed"),
        (vec![stopped(without_network())], "Changed"),
        (vec![pod("web", &["10.0.0.5"])], "Changed"),
        (vec![pod("other", &["10.0.0.1"])], "Changed"),
        (vec![stopped(web())], "not-running: pod ns/web"),
        (
            vec![web(), pod("other", &["10.0.0.1"])],
            "reported-twice: pod ns/other, pod ns/web",
        ),
    ] {
        let cluster = Cluster::new([web(), survivor()]);
        let report = cluster.adopt_while(vec![[now, vec![survivor()]].concat()]);
        assert_eq!(lines(&report)[0], format!("10.0.0.1 {want}"));
        assert_eq!(cluster.held(), [SURVIVOR], "{want}");
    }
}

#[test]
fn an_allocation_that_the_first_read_has_missed_is_no_case() {
    let cluster = Cluster::new([web(), survivor()]);
    let survey = cluster.survey();
    cluster.allocate("10.0.0.1", "web", "h");
    let users = decoded(&cluster.objects);
    let confirmed = block_on(confirm(&cluster.lab.store, &users, survey)).expect("readable");
    let ips = Vec::from_iter(confirmed.cases.iter().map(|case| case.ip));
    assert_eq!(ips, [ip("10.0.0.2")]);
}

#[test]
fn an_adoption_is_undone_only_if_the_sandbox_has_ended() {
    let unclear = pod("web", &["rubbish"]);
    let mirror = |uid, ips| {
        let mut pod = changed(["metadata", "uid"], uid, pod("web", ips));
        pod["metadata"]["ownerReferences"] = json!([{"kind": "Node"}]);
        pod
    };
    for (why, afterwards, is_undone) in [
        ("gone", vec![], true),
        (
            "finished",
            vec![changed(["status", "phase"], "Failed", web())],
            true,
        ),
        ("DEL", vec![without_network()], true),
        ("ADD", vec![with_sandbox(web(), "10.0.0.5/32", 'b')], true),
        ("new status", vec![pod("web", &["10.0.0.5"])], true),
        (
            "successor",
            vec![changed(["metadata", "uid"], "new", pod("web", &[]))],
            true,
        ),
        ("moved mirror", vec![mirror("new", &["10.0.0.5"])], true),
        ("unchanged", vec![web()], false),
        ("crashed", vec![stopped(web())], false),
        ("unclear", vec![unclear], false),
        ("mirror", vec![mirror("new", &[])], false),
        ("used by another", vec![pod("other", &["10.0.0.1"])], false),
        (
            "used by its successor",
            vec![changed(["metadata", "uid"], "new", web())],
            false,
        ),
    ] {
        let cluster = Cluster::new([web(), survivor()]);
        let afterwards = [afterwards, vec![survivor()]].concat();
        let report = cluster.adopt_while(vec![cluster.objects.clone(), afterwards]);
        let (outcome, held) = if is_undone {
            ("10.0.0.1 Undone", &[SURVIVOR][..])
        } else {
            ("10.0.0.1 Adopted", &[WEB, SURVIVOR][..])
        };
        assert_eq!(lines(&report), [outcome, "10.0.0.2 Adopted"], "{why}");
        assert_eq!(cluster.held(), held, "{why}");
        cluster.lab.assert_clean();
    }
}

/// A snapshot from between two sandboxes has the annotations of a pod without a network.
#[test]
fn a_running_pod_is_adopted_although_its_annotations_deny_its_network() {
    let cluster = Cluster::new([without_network()]);
    cluster.adopt();
    assert_eq!(cluster.held(), [WEB]);
}

#[test]
fn the_deletion_of_an_earlier_sandbox_undoes_nothing() {
    let cluster = Cluster::new([with_sandbox(web(), "10.0.0.5/32", 'a')]);
    cluster.allocate("10.0.0.5", "web", "earlier");
    cluster.adopt_while(vec![cluster.objects.clone(), vec![without_network()]]);
    assert_eq!(cluster.held(), [WEB, "10.0.0.5 earlier"]);
}

#[test]
fn the_adoption_of_a_tunnel_is_undone_only_if_it_has_moved() {
    for (now, held) in [
        ("10.0.0.5", &[SURVIVOR][..]),
        ("rubbish", &["10.0.0.1 vxlan-tunnel-addr-b", SURVIVOR]),
    ] {
        let cluster = Cluster::new([with_tunnel(node("b"), "10.0.0.1"), survivor()]);
        let afterwards = vec![with_tunnel(node("b"), now), survivor()];
        cluster.adopt_while(vec![cluster.objects.clone(), afterwards]);
        assert_eq!(cluster.held(), held, "{now}");
    }
}

#[test]
fn nothing_is_written_without_a_second_read_and_nothing_undone_without_a_third() {
    /// Answers one read if its number is 1, and none if it is 0.
    struct Failing(Mutex<usize>, Vec<CoreObject>);

    impl Users for Failing {
        async fn read(&self, wanted: &Wanted) -> Result<Found, StoreError> {
            if std::mem::take(&mut *self.0.lock().expect("not poisoned")) == 0 {
                return Err(StoreError::Unavailable("down".into()));
            }
            self.1.read(wanted).await
        }
    }

    let cluster = Cluster::new([web()]);
    let run = |answers| {
        let users = Failing(Mutex::new(answers), decoded(&cluster.objects));
        block_on(adopt(&cluster.lab.ipam, &users, cluster.survey(), &|_| {
            true
        }))
    };
    assert!(run(0).is_err() && cluster.lab.store.only_read());
    assert_eq!(run(1).expect("written").notes.len(), 1);
    assert_eq!(cluster.held(), [WEB]);
}

/// The operator runs these on other threads.
#[test]
fn the_futures_can_be_sent() {
    fn sent<T: Send>(future: T) -> T {
        future
    }
    let cluster = Cluster::new([web()]);
    let users = decoded(&cluster.objects);
    let confirmed = block_on(sent(confirm(&cluster.lab.store, &users, cluster.survey())));
    let confirmed = confirmed.expect("readable");
    block_on(sent(adopt(&cluster.lab.ipam, &users, confirmed, &|_| true))).expect("readable");
    assert_eq!(cluster.held(), [WEB]);
}

/// A pod that a list seems to lack would have its adoption undone.
#[tokio::test(start_paused = true)]
async fn many_pods_are_read_with_one_list() {
    use ipam_client::fake::{Server, page};

    let pods = Vec::from_iter((0..40).map(|n| pod(&format!("p{n}"), &[&format!("10.0.0.{n}")])));
    let survey = Cluster::new(pods.clone()).survey();
    let wanted = Wanted::named(survey.cases.iter().flat_map(|case| &case.users));
    let mut server = Server::new();
    let store = server.store();
    let answers = vec![(200, page("1", "", &pods[1..]))];
    let (found, _) = server
        .answering(answers, Users::read(&store, &wanted))
        .await;
    let found = found.expect("listed");
    let is_gone = |case: &&Case| found.pod_of(&case.users[0]).is_none();
    let gone = Vec::from_iter(survey.cases.iter().filter(is_gone).map(|case| case.ip));
    assert_eq!(gone, [ip("10.0.0.0")]);
}
