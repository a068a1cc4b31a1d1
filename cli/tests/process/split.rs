//! Splitting of pools on a live API server.

use http::Method;
use ipam::model::{AffinityKind, PoolKind};
use ipam::{Freshness, Row, Table};
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{create, remove};
use ipam_tests::proxy::{Proxy, Spoil};
use serde_json::{Value, json};

use crate::support::lab::Lab;
use crate::support::shell::{golden, session};

pub async fn splits_pools(lab: &Lab) {
    let before = (lab.allocated().await, lab.pools().await);
    let affinities = async || {
        Table::<AffinityKind>::list(&lab.store, &Default::default(), Freshness::Latest)
            .await
            .expect("listed")
            .rows
    };
    let old_affinities = affinities().await;
    let refused = lab.session(&[
        "split default-v4 4",
        "lock",
        "lock",
        "split other 4",
        "split default-v4 3",
        "split default-v4 512",
        "split 4 --cidr 10.0.2.0/24",
        "split default-v4 4 --dry-run",
        "split ippool/default-v4 2 --dry-run -o yaml",
        "lock -o yaml",
    ]);
    assert_eq!(lab.pools().await, before.1, "nothing was written");
    let done = lab.session(&[
        "split default-v4 4",
        "split 2 --cidr fd00:10:48::/116",
        "split old-disabled 2",
        "unlock",
        "unlock",
    ]);
    let all = refused + &done;
    let (of_tunnels, rest): (Vec<_>, Vec<_>) = all
        .split_inclusive('\n')
        .partition(|line| line.contains("can lose its tunnel address"));
    assert_eq!(of_tunnels.is_empty(), lab.plane.group == ApiGroup::V1);
    golden("live/split.txt", rest.concat());
    // No pool is left terminating, as one would be that was deleted with Calico's finalizer.
    let pools = lab.pools().await;
    let cidrs = |prefix: &str| -> Vec<String> {
        let found = pools.iter().filter(|row| row.key.starts_with(prefix));
        found
            .map(|row| row.value.cidr.as_ref().expect("valid").to_string())
            .collect()
    };
    assert_eq!(cidrs("default-"), [""; 0]);
    assert_eq!(
        cidrs("split-default-v4-"),
        [
            "10.48.0.0/20",
            "10.48.16.0/20",
            "10.48.32.0/20",
            "10.48.48.0/20"
        ]
    );
    assert_eq!(
        cidrs("split-default-v6-"),
        ["fd00:10:48::/117", "fd00:10:48::800/117"]
    );
    let disabled = pools.iter().filter(|row| row.value.disabled);
    let disabled: Vec<&str> = disabled.map(|row| row.key.as_str()).collect();
    assert_eq!(disabled, ["split-old-disabled-0", "split-old-disabled-1"]);
    let old = before
        .1
        .iter()
        .find(|row| row.key == "default-v4")
        .expect("exists");
    for part in pools
        .iter()
        .filter(|row| row.key.starts_with("split-default-v4"))
    {
        let same = |row: &Row<PoolKind>| {
            let object: Value =
                serde_json::from_str(row.extra.text().expect("stored")).expect("JSON");
            let mut spec = object["spec"].clone();
            let all = ["cidr", "disabled", "blockSize"];
            spec.as_object_mut()
                .expect("an object")
                .retain(|field, _| !all.contains(&field.as_str()));
            (spec, object["metadata"]["labels"].clone())
        };
        assert_eq!(same(part), same(old), "all other settings are copied");
    }
    assert_eq!(
        (lab.allocated().await, affinities().await),
        (before.0, old_affinities)
    );
}

pub async fn undoes_a_split_that_fails_halfway(lab: &Lab) {
    let rules = json!({"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["CREATE"], "resources": ["ippools"]});
    let policy = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicy",
        "metadata": {"name": "no-third"},
        "spec": {"matchConstraints": {"resourceRules": [rules]},
            "validations": [{"expression": "!object.metadata.name.endsWith('-2')"}]},
    });
    let binding = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicyBinding",
        "metadata": {"name": "no-third"},
        "spec": {"policyName": "no-third", "validationActions": ["Deny"]},
    });
    let client = lab.plane.client().await;
    let path = |kind: &str| format!("/apis/admissionregistration.k8s.io/v1/{kind}");
    let kinds = [
        "validatingadmissionpolicies",
        "validatingadmissionpolicybindings",
    ];
    create(&client, &path(kinds[0]), &policy).await;
    create(&client, &path(kinds[1]), &binding).await;
    let before = lab.pools().await;
    let pools = format!("/apis/{}/ippools?dryRun=All", lab.plane.group.api_version());
    let third = json!({"apiVersion": lab.plane.group.api_version(), "kind": "IPPool",
        "metadata": {"name": "third-2"}, "spec": {"cidr": "10.9.0.0/24"}});
    // The policy takes effect some time after its creation.
    let accepted = async || {
        let request = http::Request::post(&pools)
            .header("content-type", "application/json")
            .body(third.to_string().into_bytes());
        client
            .request_text(request.expect("a request"))
            .await
            .is_ok()
    };
    while accepted().await {}
    let text = lab.session(&["lock", "split default-v4 4", "unlock"]);
    assert!(
        text.contains("failed to create pool split-default-v4-2"),
        "{text}"
    );
    let state = |pools: &[Row<PoolKind>]| -> Vec<_> {
        pools
            .iter()
            .map(|row| (row.key.clone(), row.value.clone()))
            .collect()
    };
    assert_eq!(state(&lab.pools().await), state(&before), "{text}");
    for kind in kinds.iter().rev() {
        remove(&client, &format!("{}/no-third", path(kind))).await;
    }
    while !accepted().await {}
}

/// Responses are lost, and a pool controller changes the pool before its deletion.
pub async fn splits_pools_despite_lost_responses(lab: &Lab) {
    let proxy = Proxy::start(lab.plane.client().await).await;
    let kubeconfig = proxy.access().kubeconfig.expect("a file");
    let kubeconfig = kubeconfig.to_str().expect("text");
    let split = |pool: &str| {
        let command = format!("split {pool} 2");
        session(&[&command], &["--kubeconfig", kubeconfig], None)
    };
    let names = async || -> Vec<String> {
        let pools = lab.pools().await.into_iter();
        let pools = pools.filter(|row| !row.value.deleting && !row.value.disabled);
        pools.map(|row| row.key).collect()
    };
    lab.session(&["lock"]);
    proxy.spoil(Method::POST, "/ippools", Spoil::CutAnswer);
    proxy.spoil(Method::PUT, "/ippools/rack-east", Spoil::CutAnswer);
    proxy.spoil(Method::DELETE, "/ippools/rack-east", Spoil::Answer(409));
    proxy.spoil(Method::DELETE, "/ippools/rack-east", Spoil::CutAnswer);
    let text = split("rack-east");
    let pools = names().await;
    assert!(text.contains("[exit status 0]") && proxy.done(), "{text}");
    assert!(!pools.contains(&"rack-east".into()), "{pools:?}");
    for part in ["split-rack-east-0", "split-rack-east-1"] {
        assert!(pools.contains(&part.into()), "{part}: {pools:?}");
    }

    // Nobody knows whether the second pool will be created, so nothing is undone.
    proxy.spoil(Method::POST, "/ippools", Spoil::CutAnswer);
    proxy.spoil(Method::POST, "/ippools", Spoil::CutRequest);
    let text = split("services");
    assert!(
        text.contains("could not confirm that pool split-services-1 was created")
            && text.contains("[exit status 1]"),
        "{text}"
    );
    let pools = names().await;
    for there in ["services", "split-services-0"] {
        assert!(pools.contains(&there.into()), "{there}: {pools:?}");
    }
    let text = split("services");
    assert!(text.contains("[exit status 0]"), "{text}");
    assert!(!names().await.contains(&"services".into()));
    lab.session(&["unlock"]);
}
