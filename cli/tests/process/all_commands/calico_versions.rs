//! Commands on older releases of Calico, on pools of the Tigera operator, and after Calico's
//! migration to v3.

use ipam::model::{ConfigKind, HandleKind};
use ipam::{Freshness, Table};
use ipam_objects::ApiGroup;
use ipam_tests::calico;
use ipam_tests::control_plane::{create, get, remove};
use serde_json::{Value, json};

use crate::support::lab::Lab;
use crate::support::shell::{GROUPS, NOW, dump, example, ipamctl, name, result, run};

const V1: &str = "/apis/crd.projectcalico.org/v1";
const V3: &str = "/apis/projectcalico.org/v3";

/// Runs a command, and requires its exit status and parts of its output. Returns the output.
#[track_caller]
fn expect(lab: &Lab, command: &str, status: u8, parts: &[&str]) -> String {
    let text = lab.session(&[command]);
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let status = format!("[exit status {status}]");
    for part in parts.iter().chain([&status.as_str()]) {
        assert!(words.contains(part), "no {part:?} in {text}");
    }
    words
}

/// Requires that a command fails with this text although `CALICO_API_GROUP` names a group.
#[track_caller]
fn refused_with_variable(lab: &Lab, group: ApiGroup, command: &str, part: &str) {
    let mut program = ipamctl(&Vec::from_iter(command.split(' ')));
    program.args(["--kubeconfig", &lab.kubeconfig]);
    program.env("CALICO_API_GROUP", group.api_version());
    let (out, err, code) = result(&program.output().expect("runs"));
    assert!(
        code == Some(1) && err.contains(part),
        "{command}: {out}{err}"
    );
}

async fn set_ready(lab: &Lab, group: &str, ready: bool) {
    let path = format!("{group}/clusterinformations/default");
    lab.patch(&path, json!({"spec": {"datastoreReady": ready}}))
        .await;
}

async fn refuses_settings_that_calico_lacks(lab: &Lab) {
    let config = async || Table::<ConfigKind>::get(&lab.store, &()).await;
    let before = config().await;
    let cooldown = "configure --strict-affinity true --ip-cooldown-seconds 300";
    let persistence = "configure --kubevirt-ip-persistence";
    // The example says v3.33, so only the schemas show what is missing.
    expect(lab, cooldown, 1, &["CRDs of Calico v3.33"]);
    let path = format!("{V1}/clusterinformations/default");
    lab.patch(&path, json!({"spec": {"calicoVersion": "v3.26.5"}}))
        .await;
    let needs = "needs Calico v3.33 or later, and this cluster runs v3.26";
    expect(lab, &format!("{cooldown} --dry-run"), 1, &[needs]);
    for mode in ["Enabled", "Disabled"] {
        expect(lab, &format!("{persistence} {mode}"), 1, &["Calico v3.32"]);
    }
    assert_eq!(config().await, before);
    let possible = "configure --strict-affinity true --ip-cooldown-seconds 0";
    expect(lab, possible, 0, &["set StrictAffinity to: true"]);
    let note = "KubeVirtVMAddressPersistence has no effect";
    expect(lab, "show --configuration", 0, &[note]);
    let rows = [
        "load-balancer IPAM no: needs Calico v3.30",
        "take-over of empty blocks no: needs Calico v3.32",
    ];
    expect(lab, "version", 0, &rows);
    expect(lab, "version -o name", 0, &["IPAM controllers/node "]);
}

async fn refuses_to_split_pools_of_the_tigera_operator(lab: &Lab) {
    let labels = json!({"labels": {"app.kubernetes.io/managed-by": "tigera-operator"}});
    let hidden = json!({"annotations": {"projectcalico.org/metadata": labels.to_string()}});
    for (pool, metadata) in [("default-v4", labels), ("rack-east", hidden)] {
        let path = format!("{V1}/ippools/{pool}");
        lab.patch(&path, json!({ "metadata": metadata })).await;
        let (before, split) = (lab.pools().await, format!("split {pool} 2"));
        expect(lab, &split, 1, &["Do not split its entry"]);
        expect(lab, "lock", 0, &["Felix stops", "pods cannot be deleted"]);
        let refusal = ["Do not split its entry", "The datastore remains locked"];
        expect(lab, &split, 1, &refusal);
        expect(lab, "unlock", 0, &["locked by alice"]);
        assert_eq!(lab.pools().await, before);
    }
}

async fn forgets_the_reason_of_an_earlier_lock(lab: &Lab) {
    expect(lab, "lock --reason test", 0, &[]);
    let path = format!("{V1}/clusterinformations/default");
    lab.patch(&path, json!({"spec": {"clusterType": "k8s"}}))
        .await;
    expect(lab, "lock", 0, &["already locked by alice: test"]);
    set_ready(lab, V1, true).await;
    set_ready(lab, V1, false).await;
    expect(lab, "unlock", 0, &["by a program that gave no reason"]);
}

fn records_the_user_of_the_api_server_if_the_environment_has_none(lab: &Lab) {
    let mut lock = ipamctl(&["lock", "--kubeconfig", &lab.kubeconfig]);
    for variable in ["USER", "LOGNAME", "USERNAME"] {
        lock.env_remove(variable);
    }
    assert!(lock.output().expect("runs").status.success());
    expect(lab, "unlock", 0, &["locked by admin: no reason given"]);
}

/// calicoctl before v3.27.5 writes the UID of a handle as it is stored.
async fn accepts_reports_of_old_calicoctl(lab: &Lab) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    lab.session(&["lock", &format!("check --report {}", name(&file))]);
    let text = std::fs::read(file.path()).expect("written");
    let mut report: Value = serde_json::from_slice(&text).expect("JSON");
    let id = report["leakedHandles"][0]["ID"].as_str().expect("an id");
    let (id, handles) = (id.to_owned(), async || {
        let list = Table::<HandleKind>::list(&lab.store, &(), Freshness::Latest).await;
        list.expect("listed").rows
    });
    let mut rest = handles().await;
    let at = rest.iter().position(|row| row.key.as_str() == id);
    report["leakedHandles"][0]["UID"] = rest.remove(at.expect("exists")).uid.0.into();
    report["leakedHandles"] = json!([report["leakedHandles"][0]]);
    report["allocations"] = json!({});
    std::fs::write(file.path(), report.to_string()).expect("written");
    let release = format!("release --yes --from-report {}", name(&file));
    expect(lab, &release, 0, &[]);
    assert_eq!(handles().await, rest);
    lab.session(&["unlock"]);
}

/// Every entry of an old or edited report is released, or kept with the true reason.
async fn accounts_for_every_entry_of_a_report(lab: &Lab) {
    const IP: &str = "10.48.25.128";
    const SEQ: i64 = 1_764_448_520_123_456_789;
    let path = format!("{V1}/ipamblocks/10-48-25-128-26");
    let spec = json!({"sequenceNumber": SEQ + 1, "sequenceNumberForAllocation": {"0": SEQ}});
    lab.patch(&path, json!({ "spec": spec })).await;
    let file = tempfile::NamedTempFile::new().expect("a file");
    lab.session(&["lock", &format!("check --report {}", name(&file))]);
    let text = std::fs::read(file.path()).expect("written");
    let whole: Value = serde_json::from_slice(&text).expect("JSON");
    let edited = |change: &Value, handles: Value| {
        let (mut report, mut entry) = (whole.clone(), whole["allocations"][IP][0].clone());
        for (field, value) in change.as_object().expect("fields") {
            entry[field] = value.clone();
        }
        let fields = entry.as_object_mut().expect("fields");
        fields.retain(|_, value| !value.is_null());
        (report["allocations"], report["leakedHandles"]) = (json!({ IP: [entry] }), handles);
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), report.to_string()).expect("written");
        file
    };
    let dry_run = |files: &str| format!("release --dry-run --from-report {files}");
    let old = json!({"sequenceNumber": null});
    let other = json!({"sequenceNumber": null, "handle": "other"});
    let rounded = |seq: Value| json!({ "sequenceNumber": seq });
    for (change, status, part) in [
        (old.clone(), 0, "identified by their handles"),
        (json!({"ip": format!("{IP}/32")}), 0, "1 would be released"),
        (json!({"ip": null}), 0, "1 would be released"),
        (json!({"ip": "10.48.25"}), 2, "is not an address"),
        (
            json!({"inUse": true}),
            0,
            "no address or handle is listed as leaked",
        ),
        (other, 2, "allocated again"),
        (rounded((SEQ - 1).into()), 2, "allocated again"),
        (
            rounded(1_764_448_520_123_456_800_i64.into()),
            2,
            "rounded to",
        ),
        (rounded((SEQ as f64).into()), 2, "rounded to"),
    ] {
        let file = edited(&change, Value::Null);
        expect(lab, &dry_run(name(&file)), status, &[part]);
    }
    let ids = edited(&old, json!(["h"]));
    let parts = ["ipamhandle/h refused the report has no revision", "1 would"];
    expect(lab, &dry_run(name(&ids)), 2, &parts);
    let both = format!("{} {}", name(&ids), name(&file));
    let parts = ["addresses on which the reports disagree", "1 would be"];
    expect(lab, &dry_run(&both), 0, &parts);
    let in_use = json!({"ip": "10.48.7.0", "sequenceNumber": null,
        "handle": whole["allocations"]["10.48.7.0"][0]["handle"]});
    for (change, want) in [(in_use, &[][..]), (old, &[IP])] {
        let file = edited(&change, Value::Null);
        let release = format!("release --yes --from-report {}", name(&file));
        let (text, gone) = lab.released(&[&release]).await;
        assert_eq!(gone, want, "{text}");
    }
}

/// Without the lock, the same handle may have got the same address again since the report.
fn requires_the_lock_without_sequence_numbers(lab: &Lab) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    lab.session(&[&format!("check --report {}", name(&file))]);
    let release = format!("release --dry-run --force --from-report {}", name(&file));
    let releases_an_address = |text: &str| {
        let mut rows = text.lines().filter(|line| line.starts_with("ip/"));
        rows.any(|row| row.contains("would-release"))
    };
    let current = lab.session(&[&release]);
    assert!(releases_an_address(&current), "{current}");
    let text = std::fs::read_to_string(file.path()).expect("written");
    std::fs::write(file.path(), text.replace("sequenceNumber", "other")).expect("written");
    let old = lab.session(&[&release]);
    assert!(old.contains("may be a new one"), "{old}");
    assert!(!releases_an_address(&old), "{old}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn old_and_edited_reports() {
    let lab = Lab::new(ApiGroup::V1).await;
    requires_the_lock_without_sequence_numbers(&lab);
    accounts_for_every_entry_of_a_report(&lab).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn commands_on_the_schemas_of_v3_26() {
    let plane = calico::start(ApiGroup::V1, "v3.26").await;
    // There is no KubeVirt, and no cooling address.
    let file = tempfile::NamedTempFile::new().expect("a file");
    let mut items = example();
    items.retain(|object| !object["apiVersion"].to_string().contains("kubevirt"));
    std::fs::write(file.path(), json!({ "items": items }).to_string()).expect("written");
    plane.fill(name(&file)).await;
    let lab = Lab::over(plane).await;
    let text = expect(&lab, "check", 2, &["the cluster serves no VirtualMachine"]);
    assert!(!text.contains("dump"), "{text}");
    let (text, gone) = lab.released(&["release --yes 10.48.7.10 10.48.7.0"]).await;
    assert_eq!(gone, ["10.48.7.10"], "{text}");
    expect(&lab, "split default-v4 512", 1, &["smaller than a block"]);
    refuses_settings_that_calico_lacks(&lab).await;
    refuses_to_split_pools_of_the_tigera_operator(&lab).await;
    forgets_the_reason_of_an_earlier_lock(&lab).await;
    records_the_user_of_the_api_server_if_the_environment_has_none(&lab);
    accepts_reports_of_old_calicoctl(&lab).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn commands_use_v3_after_a_migration_and_never_unlock_v1() {
    let old = Lab::new(ApiGroup::V1).await;
    let plane = &old.plane;
    plane.define("tests/data/crds/v3.yaml", |_| {}).await;
    let text = std::fs::read_to_string(ipam_tests::repo(GROUPS[1])).expect("readable");
    let mut copy: Value = yaml_serde::from_str(&text).expect("YAML");
    let items = copy["items"].as_array_mut().expect("a list");
    items.retain(|object| object["apiVersion"] == "projectcalico.org/v3");
    plane.fill(name(&dump(items))).await;
    expect(&old, "lock", 1, &["--api-group"]);

    let [v1, v3] = [V1, V3].map(|path| path.replace("/apis/", "--api-group "));
    set_ready(&old, V3, false).await;
    expect(&old, "lock", 1, &["only projectcalico.org/v3 is locked"]);
    expect(&old, &format!("lock {v1}"), 0, &["is locked"]);
    expect(&old, "unlock", 1, &[&format!("add {v1}")]);
    let text = expect(&old, &format!("unlock {v1}"), 0, &["is unlocked"]);
    assert!(!text.contains("warning"), "{text}");

    set_ready(&old, V1, false).await;
    let writes = [
        "unlock",
        "lock",
        "release --yes 10.48.7.10",
        "repair --yes --wait 0s",
        "split default-v4 2",
        "configure --strict-affinity true",
    ];
    for command in writes {
        expect(&old, command, 1, &["both API groups are locked"]);
        refused_with_variable(&old, ApiGroup::V3, command, "is not enough");
    }
    // Pods that have just been created do not count as stuck.
    let stuck = "stuck --now 2099-01-01T00:00:00Z";
    let text = expect(&old, stuck, 2, &["datastoremigrations"]);
    assert!(!text.contains("ipamctl unlock"), "{text}");
    let warned = ["is unlocked", "ipamctl did not lock"];
    expect(&old, &format!("unlock {v3}"), 0, &warned);

    let (text, in_v1) = old.released(&["release --yes 10.48.7.10 10.48.7.0"]).await;
    assert_eq!(in_v1, [""; 0], "{text}");
    let again = format!("release --dry-run 10.48.7.10 {v3}");
    expect(&old, &again, 2, &["not-assigned"]);
    expect(
        &old,
        "explain 10.48.7.0",
        0,
        &["in-use, because its pod reports the address"],
    );
    expect(&old, "unlock", 0, &["was not locked"]);
    for command in writes {
        expect(&old, &format!("{command} {v1}"), 1, &["locked on purpose"]);
    }
    refused_with_variable(&old, ApiGroup::V1, writes[2], "locked on purpose");
    let text = expect(&old, &format!("{stuck} {v1}"), 2, &["deliberately leaves"]);
    assert!(!text.contains("ipamctl unlock"), "{text}");

    // A migration that waits for conflicts to be resolved has no cluster information in v3 yet.
    let path = format!("{V3}/clusterinformations/default");
    remove(&plane.client().await, &path).await;
    for command in [stuck, "doctor -o wide"] {
        let text = expect(&old, command, 2, &["datastoremigrations"]);
        assert!(!text.contains("ipamctl unlock"), "{text}");
    }
    expect(&old, "unlock", 0, &["is unlocked"]);
    expect(&old, "lock", 0, &["is locked"]);
    expect(&old, stuck, 2, &["ipamctl unlock"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_foreign_lock_stays_while_v3_is_unavailable() {
    let lab = Lab::new(ApiGroup::V1).await;
    let client = lab.plane.client().await;
    // The Service does not exist, so the API server answers with 503.
    let service = json!({"metadata": {"name": "v3.projectcalico.org"},
        "spec": {"group": "projectcalico.org", "version": "v3", "groupPriorityMinimum": 1500,
            "versionPriority": 200, "service": {"namespace": "default", "name": "absent"}}});
    create(
        &client,
        "/apis/apiregistration.k8s.io/v1/apiservices",
        &service,
    )
    .await;
    let mut ticks = tokio::time::interval(std::time::Duration::from_millis(100));
    for _ in 0..600 {
        let groups = client.request_text(get("/apis")).await.expect("listed");
        if groups.contains("\"projectcalico.org\"") {
            break;
        }
        ticks.tick().await;
    }
    let stuck = "stuck --now 2099-01-01T00:00:00Z";
    expect(&lab, "lock", 0, &[]);
    expect(&lab, stuck, 2, &["ipamctl unlock"]);
    expect(&lab, "unlock", 0, &["is unlocked"]);

    set_ready(&lab, V1, false).await;
    let text = expect(&lab, stuck, 2, &["datastoremigrations"]);
    assert!(!text.contains("ipamctl unlock"), "{text}");
    expect(&lab, "unlock", 1, &["v3 is unavailable"]);
    refused_with_variable(&lab, ApiGroup::V1, "unlock", "v3 is unavailable");
    let named = "unlock --api-group crd.projectcalico.org/v1";
    expect(&lab, named, 0, &["is unlocked", "warning"]);

    let old = json!({"spec": {"calicoVersion": "v3.31.7", "datastoreReady": false}});
    lab.patch(&format!("{V1}/clusterinformations/default"), old)
        .await;
    expect(&lab, stuck, 2, &["ipamctl unlock"]);
    expect(&lab, "unlock", 0, &["is unlocked"]);
}

#[test]
fn stuck_advises_an_unlock_only_if_no_migration_can_have_locked_the_dump() {
    for (version, advises) in [("v3.31.7", true), ("v3.32.0", false), ("", false)] {
        let mut items = example();
        let information = items.iter_mut().find(|o| o["kind"] == "ClusterInformation");
        information.expect("exists")["spec"] =
            json!({"calicoVersion": version, "datastoreReady": false});
        let (out, ..) = run(&["stuck", "--now", NOW, "--from", name(&dump(&items))]);
        let asks_for_migration = out.contains("kubectl get datastoremigrations");
        assert_eq!(asks_for_migration, !advises, "{version}: {out}");
        assert_eq!(out.contains("ipamctl unlock"), advises, "{version}: {out}");
    }
}

#[test]
fn options_of_calicoctl_are_answered_with_their_replacements() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let text = "apiVersion: projectcalico.org/v3\nkind: CalicoAPIConfig\n";
    std::fs::write(file.path(), text).expect("written");
    for (args, replacement) in [
        (&["check", "-o", "report.json"][..], "--report"),
        (
            &["show", "--config", "calicoctl.cfg"],
            "the cluster with --kubeconfig",
        ),
        (
            &["check", "--from", GROUPS[0], "--config", name(&file)],
            "the cluster with --kubeconfig",
        ),
    ] {
        let (_, err, code) = run(args);
        assert!(code == Some(1) && err.contains(replacement), "{err}");
    }
}
