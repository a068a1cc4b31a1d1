//! Precedence of the sources, messages for rejected values, and effects of a changed file.

use std::io::Write as _;

use serde_json::json;

use super::file::FollowedConfig;
use super::keys::{KEYS, go_text};
use super::show::{lines, schema, table};
use super::*;

const HEAD: &str = "apiVersion: ipam-operator/v1\nkind: OperatorConfig\n";

fn overrides(flags: &[(&'static str, &str)], variables: &[(&str, &str)]) -> Overrides {
    Overrides {
        flags: flags.iter().map(|(k, v)| (*k, (*v).to_owned())).collect(),
        variables: variables
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect(),
    }
}

fn parse(body: &str) -> Result<OperatorConfig, String> {
    let text = format!("{HEAD}{body}");
    let values = Values::gather(&Overrides::default(), Some(("f.yaml", &text)))
        .map_err(|e| e.to_string())?;
    OperatorConfig::of(&values, Time::UNIX_EPOCH).map_err(|e| e.to_string())
}

#[test]
fn defaults_are_valid_and_match_typed_defaults() {
    let config = OperatorConfig::default();
    assert_eq!(
        (
            config.mode,
            config.paused,
            config.leak_grace,
            config.lease.is_none()
        ),
        (Mode::Enforce, false, None, true)
    );
    assert_eq!(
        (config.brake, config.departed, config.rate),
        (Limit::default(), DepartureLimit::default(), Rate::default())
    );
    for key in KEYS {
        assert!(key.kind.check(&key.default_value()).is_ok(), "{}", key.path);
    }
}

#[test]
fn flags_override_variables_file_and_defaults() {
    let file =
        format!("{HEAD}gc:\n  vmGracePeriod: 7m\n  auditInterval: 2h\nbrake:\n  maxShare: 0.7\n");
    let overrides = overrides(
        &[("gc.vmGracePeriod", "9m")],
        &[
            ("IPAM_OPERATOR_AUDIT_INTERVAL", "3h"),
            ("IPAM_OPERATOR_BRAKE_MAX_SHARE", ""),
        ],
    );
    let values = Values::gather(&overrides, Some(("f.yaml", &file))).expect("valid");
    let source = |path: &str| values.get(path).1.to_string();
    assert_eq!(source("gc.vmGracePeriod"), "flag --vm-grace-period");
    assert_eq!(
        source("gc.auditInterval"),
        "env IPAM_OPERATOR_AUDIT_INTERVAL"
    );
    assert_eq!(
        source("brake.maxShare"),
        "file f.yaml",
        "an empty variable is ignored"
    );
    assert_eq!(source("mode"), "default");
    assert_eq!(
        values.notes["gc.vmGracePeriod"],
        Remark::Overridden(ValueSource::Flag("vm-grace-period"))
    );
    let config = OperatorConfig::of(&values, Time::UNIX_EPOCH).expect("consistent");
    assert_eq!(
        (config.vm_floor, config.audit_interval),
        (TimeDelta::minutes(9), TimeDelta::hours(3))
    );
    let table = table(&lines(&values, None));
    assert!(
        table.lines().any(|l| l.starts_with("gc.vmGracePeriod")
            && l.contains("9m")
            && l.contains("flag --vm-grace-period")),
        "{table}"
    );
}

#[test]
fn unset_grace_period_is_shown_as_set_in_the_cluster() {
    let values = Values::gather(&Overrides::default(), None).expect("valid");
    let settings = |leak_grace| {
        Some(ipam_objects::update::ControllerSettings {
            leak_grace,
            unclear: false,
            other_collector: false,
        })
    };
    let of = |settings| {
        lines(&values, settings)
            .into_iter()
            .find(|l| l.key == "gc.leakGracePeriod")
            .expect("found")
    };
    let line = of(settings(Some(TimeDelta::minutes(90))));
    assert_eq!(
        (line.value, line.source.to_string().as_str()),
        (json!("1h30m"), "KubeControllersConfiguration/default")
    );
    assert_eq!(
        of(settings(None)).note,
        "leaked addresses are released only on deleted nodes"
    );
    assert_eq!(of(None).source, ValueSource::Default);
}

#[test]
fn errors_name_key_value_range_and_nearest_key() {
    for (body, want) in [
        (
            "gc:\n  leakGrace: 5m\n",
            "gc.leakGrace: unknown key; did you mean gc.leakGracePeriod?",
        ),
        (
            "brakes:\n  maxShare: 1\n",
            "brakes: unknown key; did you mean brake?",
        ),
        (
            "brake:\n  maxShare: 7\n",
            "brake.maxShare (file f.yaml): 7 is not a number from 0.01 to 1",
        ),
        (
            "brake:\n  minAddresses: 0\n",
            "is not an integer from 1 to 1000000",
        ),
        (
            "gc:\n  leakGracePeriod: 15\n",
            "gc.leakGracePeriod (file f.yaml): 15 is not null, 0s or a duration from 1s to 168h, \
             such as 15m",
        ),
        (
            "gc:\n  vmGracePeriod: 0s\n",
            "is not a duration from 1s to 168h",
        ),
        ("mode: watch\n", "\"watch\" is not one of enforce, audit"),
        (
            "compatibility: v1\n",
            "compatibility (file f.yaml): \"v1\" is not 251a9ad, or empty",
        ),
        ("paused: maybe\n", "\"maybe\" is not true or false"),
        ("paused:\n", "null is not true or false"),
        ("mode:\n", "null is not one of enforce, audit"),
        ("mode: audit\nmode: enforce\n", "duplicate"),
        ("optOut:\n  cidr: []\n", "did you mean optOut.cidrs?"),
        (
            "server:\n  listen: localhost\n",
            "is not address:port, such as 127.0.0.1:9094",
        ),
        (
            "server: 9094\n",
            "server: 9094 is not a mapping of configuration keys",
        ),
        ("log:\n  level: \"=\"\n", "log.level"),
        ("log:\n  level: 7\n", "log.level"),
        ("brake:\n  allow: {upTo: 3}\n", "brake.allow"),
        (
            "brake:\n  allow: {upTo: 3, until: 1970-01-02T00:00:01Z}\n",
            "until must be at most 24h ahead",
        ),
        (
            "server:\n  adminListen: 0.0.0.0:9095\n",
            "is not a loopback address",
        ),
        ("server:\n  tls: {certFile: /a}\n", "must be set together"),
        (
            "leaderElection: {leaseDuration: 5s, grace: 5s}\n",
            "must be at least 1s shorter",
        ),
        (
            "leaderElection: {leaseDuration: 6s, grace: 6001ms}\n",
            "must be at least 1s shorter",
        ),
    ] {
        let e = parse(body).expect_err(body);
        assert!(e.contains(want), "{body}\n{e}");
    }
    let missing = Values::gather(&Overrides::default(), Some(("f", "mode: audit\n")))
        .expect_err("no head")
        .to_string();
    assert!(
        missing.contains("apiVersion: missing") && missing.contains("kind: missing"),
        "{missing}"
    );
    let type_ = Values::gather(&overrides(&[], &[("DATASTORE_TYPE", "etcdv3")]), None)
        .expect_err("etcd")
        .to_string();
    assert!(type_.contains("DATASTORE_TYPE"), "{type_}");
}

#[test]
fn file_and_variables_set_typed_values() {
    let config = parse(
        "mode: audit\nserver: {adminListen: \"0.0.0.0:1\", allowRemoteAdmin: true}\noptOut: {cidrs: [10.0.0.7, \"fd00::/120\"], pools: [p]}\n\
         brake: {allow: {upTo: 812, until: 1970-01-01T12:00:00Z},
             departed: {minNodes: 3}}\ndatastore: {apiGroup: v1}\ngc: {leakGracePeriod: 0s,
             kubevirt: \"off\"}\n",
    )
    .expect("valid");
    assert_eq!(
        config.allow,
        Some(Allowance {
            up_to: 812,
            until: Time::UNIX_EPOCH + TimeDelta::hours(12)
        })
    );
    assert_eq!(
        (config.mode, config.api_group, config.departed.nodes),
        (Mode::Audit, Some(ApiGroup::V1), 3)
    );
    assert_eq!(
        (config.leak_grace, config.kubevirt),
        (Some(TimeDelta::zero()), false)
    );
    let variables = [("CALICO_API_GROUP", "projectcalico.org/v3")];
    let calico = Values::gather(&overrides(&[], &variables), None).expect("valid");
    assert_eq!(
        OperatorConfig::of(&calico, Time::UNIX_EPOCH)
            .expect("consistent")
            .api_group,
        Some(ApiGroup::V3)
    );
    assert_eq!(
        calico.get("datastore.apiGroup").1.to_string(),
        "env CALICO_API_GROUP"
    );
}

#[test]
fn changed_file_is_applied_completely_or_rejected() {
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    let mut write = |body: &str| {
        file.as_file_mut().set_len(0).expect("cut");
        std::io::Seek::rewind(&mut file).expect("rewound");
        write!(file, "{HEAD}{body}").expect("written");
        file.path().to_path_buf()
    };
    let path = write("paused: false\n");
    let now = Time::UNIX_EPOCH;
    let flag = overrides(&[("mode", "audit")], &[]);
    let (mut configured, config) = FollowedConfig::first(flag, Some(path), now).expect("valid");
    assert!(!config.paused);
    assert!(matches!(configured.look(now), Reload::Same));

    write("paused: true\nlog: {format: json}\nmode: enforce\n");
    let Reload::Taken(config, changed, restart) = configured.look(now) else {
        panic!("taken")
    };
    assert!(
        config.paused && !config.log_json,
        "a key that needs a restart keeps its value"
    );
    assert_eq!(
        (config.mode, changed, restart),
        (Mode::Audit, vec!["paused"], vec!["log.format"]),
        "the flag still overrides the file"
    );

    write("paused: false\nbrake: {maxShare: 9}\n");
    let Reload::Rejected(why) = configured.look(now) else {
        panic!("rejected")
    };
    assert!(why.contains("brake.maxShare"), "{why}");
    assert!(
        matches!(configured.look(now), Reload::Same),
        "the error is reported once"
    );
    assert_eq!(
        configured.values.get("paused").0,
        json!(true),
        "nothing is applied"
    );

    write("paused: false\n");
    assert!(matches!(configured.look(now), Reload::Taken(config, ..) if !config.paused));
    assert_eq!(configured.rejected, None);
}

#[test]
fn file_is_accepted_again_after_read_errors() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("config.yaml");
    let write = |body: &str| std::fs::write(&path, format!("{HEAD}{body}")).expect("written");
    let remove = || std::fs::remove_file(&path).expect("removed");
    let now = Time::UNIX_EPOCH;
    write("paused: true\n");
    let (mut configured, _) =
        FollowedConfig::first(overrides(&[], &[]), Some(path.clone()), now).expect("valid");

    remove();
    assert!(
        matches!(configured.look(now), Reload::Same) && configured.rejected.is_none(),
        "the file may only be missing for a moment"
    );
    write("paused: true\n");
    assert!(matches!(configured.look(now), Reload::Same));

    remove();
    assert!(matches!(configured.look(now), Reload::Same));
    assert!(matches!(configured.look(now), Reload::Rejected(_)) && configured.rejected.is_some());
    assert!(!configured.has_changed(now), "the file is still missing");
    write("paused: true\n");
    assert!(configured.has_changed(now));
    let Reload::Taken(config, changed, _) = configured.look(now) else {
        panic!("taken")
    };
    assert!(config.paused && changed.is_empty(), "{changed:?}");
    assert_eq!(configured.rejected, None);
    assert!(!configured.has_changed(now) && matches!(configured.look(now), Reload::Same));

    // The reported reason is the latest one.
    write("paused: maybe\n");
    let Reload::Rejected(invalid) = configured.look(now) else {
        panic!("rejected")
    };
    assert!(!configured.has_changed(now), "the file is still invalid");
    remove();
    assert!(matches!(configured.look(now), Reload::Same));
    assert!(matches!(configured.look(now), Reload::Rejected(why) if why != invalid));
    write("paused: maybe\n");
    assert!(matches!(configured.look(now), Reload::Rejected(why) if why == invalid));
    assert_eq!(configured.rejected, Some(invalid));
}

#[test]
fn lease_grace_that_leaves_no_time_for_a_renewal_is_reduced() {
    for (given, used, warned) in [
        ("4500ms", 4000, true),
        ("4s", 4000, false),
        ("3s", 3000, false),
    ] {
        let flags = [
            ("leaderElection.leaseDuration", "5s"),
            ("leaderElection.grace", given),
        ];
        let values = Values::gather(&overrides(&flags, &[]), None).expect("valid");
        let config = OperatorConfig::of(&values, Time::UNIX_EPOCH).expect("consistent");
        let grace = config.lease.expect("enabled").grace;
        assert_eq!(grace, Duration::from_millis(used), "{given}");
        let warning = "leaves less than 1s to renew the Lease, so 4s is used";
        assert_eq!(
            values.notes.get("leaderElection.grace"),
            warned.then(|| Remark::Unwise(warning.into())).as_ref()
        );
    }
}

#[test]
fn opt_outs_that_are_not_in_force_suspend_writes_and_interrupt_a_pass() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("config.yaml");
    let now = Time::UNIX_EPOCH;
    let write = |body: &[u8]| std::fs::write(&path, [HEAD.as_bytes(), body].concat());
    write(b"optOut: {cidrs: [10.0.0.0/33]}").expect("written");
    let (mut configured, config) =
        FollowedConfig::first(overrides(&[], &[]), Some(path.clone()), now).expect("starts");
    assert!(config.paused);
    assert_eq!(
        configured.suspension().as_deref(),
        Some("optOut.cidrs: \"10.0.0.0/33\" is not an address or CIDR")
    );
    for rejected in [
        &b"modus: audit\noptOut: {nodes: [a]}"[..],
        b"optOut: {nodes: [a}",
        b"optOut: {nodes: [a]} # M\xfcller",
    ] {
        write(b"").expect("written");
        assert!(matches!(configured.look(now), Reload::Taken(config, ..) if !config.paused));
        write(rejected).expect("written");
        assert!(configured.has_changed(now) && !configured.is_paused());
        // A file that cannot be read is rejected at the second attempt.
        (0..2).for_each(|_| drop(configured.look(now)));
        assert!(configured.rejected.is_some() && configured.is_paused());
        assert!(!configured.has_changed(now));
    }
}

#[test]
fn a_word_that_is_no_log_level_causes_a_warning() {
    for (level, warned) in [("verbose", true), ("Warning", false), ("ipam=info", false)] {
        let values = Values::gather(&overrides(&[("log.level", level)], &[]), None).expect("valid");
        assert_eq!(values.notes.contains_key("log.level"), warned, "{level}");
    }
}

#[test]
fn durations_use_the_go_format() {
    let of = |seconds| go_text(TimeDelta::seconds(seconds));
    assert_eq!(
        [of(0), of(900), of(5400), of(3661), of(604_800)],
        ["0s", "15m", "1h30m", "1h1m1s", "168h"]
    );
}

#[test]
fn schema_describes_every_key() {
    let schema = schema();
    for key in KEYS {
        let at = format!("/properties/{}", key.path.replace('.', "/properties/"));
        assert!(
            schema
                .pointer(&at)
                .is_some_and(|s| s["description"].is_string()),
            "{}",
            key.path
        );
    }
    assert_eq!(schema["additionalProperties"], json!(false));
    // Programs that were written against a version read these fields.
    let brake = &schema["properties"]["brake"];
    assert_eq!(brake["type"], "object");
    assert_eq!(brake["properties"]["maxShare"]["type"], "number");
    assert_eq!(
        schema["properties"]["mode"]["enum"],
        json!(["enforce", "audit"])
    );
}

#[test]
fn flags_are_parsed_and_have_variables() {
    use clap::Parser as _;
    let parse = |args: &[&str]| match crate::args::Cli::try_parse_from(
        ["ipam-operator", "run"].iter().chain(args),
    ) {
        Ok(crate::args::Cli {
            command: crate::args::Command::Run(run),
        }) => Ok(run.sources.given().flags),
        Ok(_) => panic!("run"),
        Err(e) => Err(e.to_string()),
    };
    assert_eq!(
        parse(&["--paused", "--mode", "audit"]).expect("fine")["paused"],
        "true"
    );
    assert_eq!(
        parse(&["--leader-elect=false"]).expect("fine")["leaderElection.enabled"],
        "false"
    );
    assert_eq!(parse(&["--paused=no"]).expect("fine")["paused"], "no");
    assert!(parse(&["--pause"]).is_err());
    assert_eq!(
        keys::key("release.perSecond")
            .and_then(|k| k.variable())
            .as_deref(),
        Some("IPAM_OPERATOR_RELEASES_PER_SECOND")
    );
}

/// `ipamctl` forecasts releases from the file, with defaults and spellings of its own.
#[test]
fn ipamctl_reads_the_file_as_the_operator_does() {
    use ipam_inspect::installed::ConfiguredValues;

    for body in [
        "",
        "mode: Audit\npaused: yes\ngc: {leakGracePeriod: 1d, vmGracePeriod: 7m, indexRepair: repair}",
        "gc.leakGracePeriod: 0\ngc.indexRepair: off\nleaderElection.enabled: false",
        "gc: {leakGracePeriod: null}\nserver: {adminListen: 'localhost:81'}\nbrake:",
        "brake: {maxShare: 80%, minAddresses: 7.0, window: 0s}",
        "brake: {allow: {upTo: '5', until: 1970-01-01T01:00:00Z}}",
        "optOut: {pools: [Not A Name]}",
        "gc: {adopt: yes}",
    ] {
        let config = parse(body).expect("valid");
        let file = ipam_dump::config_file::parse(&format!("{HEAD}{body}")).expect("YAML");
        let values = ConfiguredValues::of_file(file);
        let state = values.state(None).expect("known");
        let operator = crate::operator::Operator::new(Default::default(), &config);
        let policy = operator.policy();
        assert_eq!(state.enforces, policy.mode == Mode::Enforce, "{body}");
        assert_eq!(state.paused, policy.paused, "{body}");
        assert_eq!(state.grace, policy.limits, "{body}");
        assert_eq!(state.breaker.limit, policy.brake, "{body}");
        assert_eq!(state.breaker.allow, policy.allow, "{body}");
        let repairs = config.index_repair == IndexRepairMode::Repair;
        assert_eq!(state.repairs_index, repairs, "{body}");
        assert_eq!(state.adopts, config.adopt, "{body}");
        assert_eq!(values.elects(), config.lease.is_some(), "{body}");
        let port = format!(":{}", values.admin_port());
        assert!(config.admin_listen.ends_with(&port), "{body}");
    }
}

#[test]
fn a_grace_period_below_five_minutes_is_valid_with_a_warning() {
    let key = super::keys::KEYS
        .iter()
        .find(|key| key.path == "gc.leakGracePeriod")
        .expect("a key");
    for (period, warned) in [("0s", false), ("1s", true), ("4m59s", true), ("5m", false)] {
        assert_eq!(key.kind.check(&period.into()), Ok(()));
        assert_eq!(
            key.kind.warning(&period.into()).is_some(),
            warned,
            "{period}"
        );
    }
}
