//! Gives one table of values to the operator, in its file and its variables, and to Helm.

use ipam_operator::config::keys::{KEYS, ValueKind, key};
use ipam_operator::config::{OperatorConfig, Overrides, Values};

use super::*;

/// On each line: a key, its effective value as JSON or `refused`, and spellings in YAML.
const TABLE: &str = r#"
mode | "audit" | audit | Audit | " AUDIT "
mode | refused | watch | true | [audit]
paused | true | true | True | "True" | yes | on | "on" | 1 | "t "
paused | false | false | no | Off | "false" | 0
paused | refused | maybe | 2 | ""
datastore.apiGroup | "v3" | v3 | V3
datastore.apiGroup | "projectcalico.org/v3" | projectcalico.org/v3 | ProjectCalico.org/V3
datastore.apiGroup | refused | v2 | projectcalicoXorg/v3
datastore.clusterGUID | "abc" | abc | "abc\n"
datastore.clusterGUID | refused | 1.10 | {a: b}
datastore.maxInFlight | 10 | 10 | "10" | " 010 " | 10.0
datastore.maxInFlight | 16 | null
datastore.maxInFlight | refused | 0 | 65 | "65" | 1.5 | ten
brake.minAddresses | 1000000 | 1000000 | "1000000"
gc.leakGracePeriod | "24h" | 24h | 1d | 1 day | " 24h "
gc.leakGracePeriod | "168h" | 168h | 1w | 6d 24h
gc.leakGracePeriod | "0" | 0 | "0"
gc.leakGracePeriod | null | null | "null" | ""
gc.leakGracePeriod | refused | 720h | 168h1s | 999ms | 900 | 1M | -1m | soon
gc.vmGracePeriod | "15m" | 15m | 15 min | 15minutes | .25 h
gc.vmGracePeriod | "1.5h" | 1.5h
gc.vmGracePeriod | "1000ms" | 1000ms
gc.fullScanInterval | "0h1m2.5s3ms4us5µs6ns" | 0h1m2.5s3ms4us5µs6ns
gc.vmGracePeriod | refused | 0s | 0 | "" | 8d
gc.auditInterval | refused | 1m | 25h
gc.kubevirt | "off" | off | "off" | OFF | false | no
gc.kubevirt | refused | on | true
gc.indexRepair | "off" | off | false
gc.indexRepair | "repair" | Repair
brake.maxShare | 0.8 | 0.8 | "0.8" | ".8" | 80% | "8e-1"
brake.maxShare | 1 | 1
brake.maxShare | 0.5 | 50 %
brake.maxShare | refused | 80 | "80" | "0,8" | 0 | 101%
brake.departed.maxShare | 0.01 | "0.01" | 1%
events.poolNearlyFull | 0.99 | "0.99" | 99%
brake.allow | {"upTo":5,"until":"2020-01-01T00:00:00Z"} | {upTo: 5, until: 2020-01-01T00:00:00Z}
brake.allow | {"upTo":5,"until":"2020-01-01 00:00:00z"} | {upTo: "5", until: "2020-01-01 00:00:00z"}
brake.allow | refused | {upTo: 5} | {upTo: "0", until: 2020-01-01T00:00:00Z} | 5
brake.allow | refused | {upTo: 5, until: 2999-01-01T00:00:00Z} | {upTo: 5, until: "2020-13-01T00:00:00Z"}
optOut.namespaces | ["db","shop"] | [db, shop] | [db, " shop"]
optOut.namespaces | [] | [] | null
optOut.namespaces | refused | db | [1] | [""]
optOut.cidrs | ["10.0.0.7","10.0.0.0/8","::/0"] | [10.0.0.7, " 10.0.0.0/8", "::/0"]
optOut.cidrs | ["fd00::1:2/128","1:2:3:4:5:6:7:8"] | ["fd00::1:2/128", "1:2:3:4:5:6:7:8"]
optOut.cidrs | ["::ffff:10.0.0.1","010.0.0.0/8"] | ["::ffff:10.0.0.1", 010.0.0.0/8]
optOut.cidrs | refused | [a] | [10.0.0.1-10.0.0.9] | [10.0.0.0/33] | [10.0.0.256] | ["1::2::3"]
optOut.cidrs | refused | ["fd00::/129"] | ["1:2:3:4:5:6:7"] | [010.0.0.1]
log.level | "warn" | warn | warning | Warning | WARN
log.level | "error" | err | Fatal
log.level | "off" | off | None
log.level | "warn,kube=warn" | "warning, kube=Warning"
log.level | "ipam=debug" | ipam=debug
log.level | "info,[pass]=debug" | "info,[pass]=debug"
log.level | "info,verbose" | verbose
log.level | refused | "" | "=" | kube=loud
server.listen | "[::]:9094" | "[::]:9094" | ":9094"
server.listen | "127.0.0.1:9094" | 127.0.0.1:9094 | localhost:9094 | " localhost:9094 "
server.listen | refused | 9094 | localhost | example.org:9094 | ":65536" | "" | "::1:9094"
server.adminListen | "" | ""
server.adminListen | "[::1]:9095" | "[::1]:9095"
server.adminListen | refused | ":9095" | 0.0.0.0:9095
server.tls.certFile | refused | /tls.crt
leaderElection.leaseName | "a.b" | a.b | " a.b"
leaderElection.leaseName | refused | Lease | a_b | a.
leaderElection.grace | "9s" | 9 sec
leaderElection.grace | refused | 10s | 31s
compatibility | "251a9ad" | 251a9ad
"#;

#[derive(Clone, Debug)]
struct Row {
    path: &'static str,
    yaml: &'static str,
    want: Option<Value>,
}

fn rows() -> impl Iterator<Item = Row> {
    TABLE.trim().lines().flat_map(|line| {
        let mut cells = line.split(" | ");
        let (path, want) = cells.next().zip(cells.next()).expect("two cells");
        let want = (want != "refused").then(|| serde_json::from_str(want).expect(line));
        cells.map(move |yaml| {
            let want = want.clone();
            Row { path, yaml, want }
        })
    })
}

/// Returns YAML with the spellings of rows that are sorted by key, below the keys `above`.
fn yaml(above: &[&str], rows: &[Row]) -> String {
    let (mut text, mut before) = (String::new(), Vec::new());
    for row in rows {
        let parts: Vec<&str> = above.iter().copied().chain(row.path.split('.')).collect();
        let shared = parts.iter().zip(&before).take_while(|(a, b)| a == b);
        for (depth, part) in parts.iter().enumerate().skip(shared.count()) {
            write!(text, "\n{}{part}:", "  ".repeat(depth)).expect("text");
        }
        write!(text, " {}", row.yaml).expect("text");
        before = parts;
    }
    text
}

/// Returns the values with which the operator would release addresses, or why it would not.
fn operator(given: &Overrides, file: Option<&str>) -> Result<Values, String> {
    let values = Values::gather(given, file.map(|text| ("f", text))).map_err(|e| e.to_string())?;
    let now = ipam_objects::text::time("2026-01-01T00:00:00Z")?;
    let config = OperatorConfig::of(&values, now).map_err(|e| e.to_string())?;
    if config.paused && values.get("paused").0 == false {
        Err("optOut: a mistake suspends all writes".into())
    } else {
        Ok(values)
    }
}

#[test]
fn the_operator_reads_every_spelling_in_its_file_flags_and_variables() {
    const HEAD: &str = "apiVersion: ipam-operator/v1\nkind: OperatorConfig";
    for row in rows() {
        let check = |given: Overrides, file: Option<&str>| {
            let read = operator(&given, file).map(|values| values.get(row.path).0.clone());
            assert_eq!(read.as_ref().ok(), row.want.as_ref(), "{row:?}: {read:?}");
        };
        let file = HEAD.to_owned() + &yaml(&[], std::slice::from_ref(&row));
        check(Overrides::default(), Some(&file));
        let variable = key(row.path).expect("a key").variable();
        if let (Some(variable), Ok(Value::String(text))) =
            (variable, yaml_serde::from_str(row.yaml))
        {
            let (mut flags, mut variables) = (Overrides::default(), Overrides::default());
            flags.flags.insert(row.path, text.clone());
            check(flags, None);
            // An empty variable is not set.
            if !text.is_empty() {
                variables.variables.insert(variable, text);
                check(variables, None);
            }
        }
    }
}

/// Takes one row of each key, because Helm is too slow for a run per row.
fn take_batch(rows: &mut Vec<Row>) -> Vec<Row> {
    let mut seen = BTreeSet::new();
    let mut batch: Vec<Row> = rows.extract_if(.., |row| seen.insert(row.path)).collect();
    batch.sort_by_key(|row| row.path);
    batch
}

pub(super) fn with_file(values: &str) -> Result<Objects, String> {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), values).expect("written");
    try_template(&["-f", file.path().to_str().expect("text")]).map(|text| objects(&text))
}

#[test]
#[ignore = "needs tests/tools"]
fn the_chart_passes_every_spelling_on_that_the_operator_accepts() {
    let mut rows: Vec<Row> = rows().filter(|row| row.want.is_some()).collect();
    while !rows.is_empty() {
        let batch = take_batch(&mut rows);
        let values = yaml(&["config"], &batch);
        let objects = with_file(&values).unwrap_or_else(|e| panic!("{values}\n{e}"));
        let file = objects["ConfigMap ops/ipam-operator"]["data"]["config.yaml"].as_str();
        let read = operator(&Overrides::default(), file).expect(&values);
        for row in batch {
            assert_eq!(Some(&read.get(row.path).0), row.want.as_ref(), "{row:?}");
        }
    }
}

#[test]
#[ignore = "needs tests/tools"]
fn the_chart_refuses_every_value_that_the_operator_refuses() {
    let mut rows: Vec<Row> = rows().filter(|row| row.want.is_none()).collect();
    while !rows.is_empty() {
        let mut batch = take_batch(&mut rows);
        let values = yaml(&["config"], &batch);
        let why = with_file(&values).map(drop).expect_err(&values);
        // The schema names all keys that it refuses, and a template only the first.
        let (named, all) = (why.replace('/', "."), batch.len());
        batch.retain(|row| {
            !named.contains(&format!("config.{}", row.path.replace(".certFile", "")))
        });
        assert!(
            batch.len() < all && !why.contains("pattern"),
            "{values}\n{why}"
        );
        rows.extend(batch);
    }
}

#[test]
#[ignore = "needs tests/tools"]
fn all_objects_follow_the_meaning_of_a_value_and_not_its_spelling() {
    let usual = with_file(
        "image: {registry: reg.example}\nconfig: {mode: enforce, gc: {indexRepair: repair}, \
         brake: {maxShare: 0.8}, server: {listen: '[::]:9194'}, leaderElection: {enabled: false}}",
    );
    let typed = "image.registry=https://reg.example/,config.mode=Enforce,config.events=null,\
                 config.gc.indexRepair=REPAIR,config.brake.maxShare=0.8,\
                 config.server.listen=:9194,config.leaderElection.enabled=no";
    let typed = render(&["--set", typed]).expect("valid");
    assert_eq!(changes(&usual.expect("valid"), &typed), [""; 0]);
    let empty = with_file("config:\n  gc:\n  optOut:\n  brake:\n    departed:\n");
    assert_eq!(empty, render(&[]));
    // A flag may make up for what the file lacks.
    let flag = "config.server.adminListen=:9095,extraArgs={--allow-remote-admin}";
    assert!(render(&["--set", flag]).is_ok());
}

/// Returns the texts, and all that differ from one of them in one character.
fn misspelt(texts: &[&str]) -> BTreeSet<String> {
    let alphabet: BTreeSet<char> = texts.concat().chars().chain([' ', '0']).collect();
    let mut all = BTreeSet::new();
    for text in texts {
        for (at, old) in text.char_indices().chain([(text.len(), ' ')]) {
            let (head, tail) = text.split_at(at);
            for tail in [tail, tail.strip_prefix(old).unwrap_or(tail)] {
                all.insert(format!("{head}{tail}"));
                all.extend(alphabet.iter().map(|new| format!("{head}{new}{tail}")));
            }
        }
    }
    all
}

/// Returns values around each rule of the syntax of a kind, if releases took it as a string.
fn candidates(kind: ValueKind) -> Vec<Value> {
    let texts: &[&str] = match kind {
        ValueKind::Duration(_) => &["0", "1s", "5m", "168h", "1.5h30m", "2000ms1µs"],
        ValueKind::DnsName => &["", "a-1.b", &format!("{}.b", "a".repeat(63))],
        ValueKind::Cidrs => &[
            "10.0.199.255/32",
            "1:2:3:4:5:6:7:8/64",
            "Fd00::a:1/128",
            "::/0",
            "::ffff:1.2.3.4",
            "1:2:3:4:5:6:1.2.3.4/9",
        ],
        ValueKind::Allow => &["2020-01-01T00:00:00Z", "2020-01-01t00:00:00.5+01:00"],
        ValueKind::Endpoint(_) => &["", "127.0.0.1:65535", "[::]:80", "[fe80::1%2]:9"],
        ValueKind::LogLevel => &["Info", "3", "a::b_c=debug,d-e=+3", "a[b{c=1}]=off"],
        _ => return Vec::new(),
    };
    let value = |text: String| match kind {
        ValueKind::Cidrs => json!([text]),
        ValueKind::Allow => json!({ "upTo": 1, "until": text }),
        _ => text.into(),
    };
    misspelt(texts).into_iter().map(value).collect()
}

/// Released charts left the syntax of most strings to the operator, so a pattern or a template
/// that is narrower than the operator breaks an upgrade. One run of Helm checks all values, with a
/// chart that has any number of them for each key.
#[test]
#[ignore = "needs tests/tools"]
fn the_chart_accepts_every_string_that_the_operator_accepts() {
    let read = |file: &str| std::fs::read_to_string(repo(CHART).join(file)).expect("found");
    let schema: Value = serde_json::from_str(&read("values.schema.json")).expect("JSON");
    let (mut values, mut schemas) = (json!({}), json!({}));
    for key in KEYS {
        let parts = key.path.split('.');
        let of_key = parts.fold(&schema["properties"]["config"], |s, p| &s["properties"][p]);
        let mut accepted = candidates(key.kind);
        accepted.retain(|value| key.kind.check(value).is_ok());
        let has_pattern = of_key["if"]["anyOf"][0].to_string().contains("pattern");
        assert_eq!(accepted.len() > 10, has_pattern, "{}", key.path);
        let named = accepted.into_iter().map(|value| (value.to_string(), value));
        values[key.path] = Value::Object(named.collect());
        schemas[key.path] = json!({ "additionalProperties": of_key });
    }
    let template = r#"{{ $rules := .Files.Get "files/config.json" | fromJson }}
        {{- range $path, $all := .Values }}{{ range $all }}
        {{- include "ipam-operator.readSection" (list $rules "" (dict $path .)) }}
        {{- end }}{{ end }}"#;
    let chart = tempfile::tempdir().expect("a folder");
    let copies = ["files/config.json", "templates/_config.tpl"].map(|file| (file, read(file)));
    let schema = json!({ "properties": schemas });
    for (file, text) in copies.into_iter().chain([
        (
            "Chart.yaml",
            "{apiVersion: v2, name: c, version: 1.0.0}".into(),
        ),
        ("values.yaml", values.to_string()),
        ("values.schema.json", schema.to_string()),
        ("templates/all.yaml", template.into()),
    ]) {
        let path = chart.path().join(file);
        std::fs::create_dir_all(path.parent().expect("a folder")).expect("created");
        std::fs::write(path, text).expect("written");
    }
    let done = helm(&["template", chart.path().to_str().expect("text")]);
    done.unwrap_or_else(|refused| panic!("{refused}"));
}
