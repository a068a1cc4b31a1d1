//! One cluster gives the same result in every packing, encoding and syntax.

use std::path::PathBuf;
use std::sync::LazyLock;

use futures::executor::block_on;
use ipam::audit::AuditSnapshot;
use ipam::model::BlockKind;
use ipam_dump::input::read_json;
use ipam_dump::{config_file, load_facts, save};
use ipam_objects::text::time;
use ipam_operator::config::OperatorConfig;
use ipam_operator::operator::session::Session;
use ipam_tests::forms::{ENCODINGS, Files, PACKINGS, SYNTAXES, gzip, list, tar, write, yaml, zip};
use ipam_tests::repo;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

const EXAMPLE: &str = "examples/leaky-cluster.yaml";

static OBJECTS: LazyLock<Vec<Value>> = LazyLock::new(|| {
    let text = std::fs::read_to_string(repo(EXAMPLE)).expect("found");
    let list: Value = yaml_serde::from_str(&text).expect("YAML");
    list["items"].as_array().expect("a list").clone()
});

static EXPECTED: LazyLock<[String; 3]> = LazyLock::new(|| outcome(&[repo(EXAMPLE)]));

/// Returns the timeline of a simulation, that of a second one on its saved result, and what the
/// rows show when they are read again from the files.
fn outcome(paths: &[PathBuf]) -> [String; 3] {
    let now = time("2026-11-29T20:35:20Z").expect("a time");
    let saved = tempfile::NamedTempFile::new().expect("a file");
    let simulate = |paths: &[PathBuf]| {
        let session = Session::load(paths, &[], &OperatorConfig::default(), &mut |_| {});
        let mut session = session.expect("loads");
        (session.fast_forward(now).text("dump", now), session.dump)
    };
    let (first, dump) = simulate(paths);
    save(&dump, saved.path()).expect("saved");
    let (second, _) = simulate(&[saved.path().into()]);
    let left = load_facts(paths, &[], &mut |_| {}, &mut |_| {}).expect("loads");
    let rows = left.rows();
    let audit = block_on(AuditSnapshot::read(&rows, left.bad.clone(), left.missing));
    let mut findings = Vec::from_iter(
        audit
            .expect("readable")
            .findings
            .iter()
            .map(|f| format!("{f:?}")),
    );
    findings.sort();
    let block = rows.find::<BlockKind>(&"10.48.46.128/26".parse().expect("a CIDR"));
    [
        first,
        second,
        format!("{findings:?} {:?}", block.expect("found").value),
    ]
}

fn same_as_the_example(files: &Files, as_folder: bool) -> bool {
    let folder = tempfile::tempdir().expect("a folder");
    let paths = write(folder.path(), files);
    let paths = if as_folder {
        vec![folder.path().into()]
    } else {
        paths
    };
    outcome(&paths) == *EXPECTED
}

#[test]
#[ignore = "needs optimisation"]
fn every_syntax_encoding_and_packing_gives_the_same_result() {
    assert!(EXPECTED[0].contains("10.48.7.10"), "{}", EXPECTED[0]);
    for (n, (syntax, text)) in SYNTAXES.iter().enumerate() {
        let (encoding, encode) = ENCODINGS[n % ENCODINGS.len()];
        let (packing, pack) = PACKINGS[n / 2 % PACKINGS.len()];
        let files = pack(vec![("dump.yaml".into(), encode(&text(&OBJECTS)))]);
        assert!(
            same_as_the_example(&files, false),
            "{syntax}, {encoding}, {packing}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 16))]

    /// The objects are spread over files, each of which has a form of its own.
    #[test]
    #[ignore = "needs optimisation"]
    fn any_combination_of_forms_gives_the_same_result(
        forms in prop::collection::vec((select(&SYNTAXES[..]), select(&ENCODINGS[..])), 1..5),
        (_, pack) in select(&PACKINGS[..]),
        as_folder: bool,
    ) {
        let parts = OBJECTS.chunks(OBJECTS.len().div_ceil(forms.len()));
        let files = parts.zip(forms).enumerate().map(|(n, (objects, ((_, text), (_, encode))))| {
            (format!("dump/{n}.yaml"), encode(&text(objects)))
        });
        prop_assert!(same_as_the_example(&pack(files.collect()), as_folder));
    }
}

#[test]
fn configuration_and_reports_take_every_encoding_and_packing() {
    let folder = tempfile::tempdir().expect("a folder");
    let want = json!({"mode": "audit", "name": "M\u{fc}ller \u{1f600}"});
    for ((_, encode), (_, pack)) in ENCODINGS
        .iter()
        .flat_map(|e| PACKINGS.iter().map(move |p| (e, p)))
    {
        let path =
            |text: &str| write(folder.path(), &pack(vec![("f".into(), encode(text))])).remove(0);
        let config =
            config_file::read(&path("  mode: audit\n  name: M\u{fc}ller \u{1f600}\n---\n"));
        assert_eq!(
            config_file::parse(&config.expect("read")).map(Value::from),
            Ok(want.clone())
        );
        let report = read_json(&path(&format!("$ cat f\n{want}\n$ "))).expect("read");
        assert_eq!(report.skipped, [1, 3]);
        assert_eq!(report.text.parse::<Value>().expect("JSON"), want);
    }
    let two = vec![
        ("a".to_owned(), b"a: 1".to_vec()),
        ("b".into(), b"b: 1".into()),
    ];
    let aliases = format!("a: &a [{}]\nb: [{}]", "x,".repeat(1000), "*a,".repeat(1000));
    for (bytes, why) in [
        (zip(&two), "contains 2 files"),
        (tar(&two[..1])[..1024].into(), "its end is missing"),
        (
            gzip(b"a: 1")[..16].into(),
            "gzip file is damaged or truncated",
        ),
        (
            b"a: 1\nb: M\xfcller".into(),
            "line 2: the text is not valid UTF-8",
        ),
        (
            b"\xff\xfea\0:\0 \0\0\xd8".into(),
            "line 1: a character was lost",
        ),
        (aliases.into(), "aliases expand"),
        (
            format!("\na: {}", "[".repeat(200)).into(),
            "line 2: the nesting",
        ),
    ] {
        let path = write(folder.path(), &[("f".into(), bytes)]).remove(0);
        let text = config_file::read(&path).map_err(|e| e.to_string());
        let error = text
            .and_then(|text| config_file::parse(&text))
            .expect_err(why);
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn configuration_and_reports_have_limits() {
    let folder = tempfile::tempdir().expect("a folder");
    let long = gzip(&vec![b'#'; (16 << 20) + 1]);
    let path = write(folder.path(), &[("f".into(), long)]).remove(0);
    let error = config_file::read(&path).expect_err("refused").to_string();
    assert!(error.contains("longer than 16 MiB"), "{error}");
    // The file is sparse, and is refused without being read.
    let file = std::fs::File::create(&path).expect("created");
    file.set_len((2 << 30) + 1).expect("extended");
    let error = read_json(&path).expect_err("refused").to_string();
    assert!(error.contains("longer than 2048 MiB"), "{error}");
}

/// The inner lists are long enough to be split, and the copy keeps their layout.
#[test]
fn inner_lists_give_the_same_result() {
    let filler = json!({"apiVersion": "v1", "kind": "Secret", "data": "x".repeat(40_000)});
    let halves = OBJECTS.chunks(OBJECTS.len().div_ceil(2));
    let lists =
        Vec::from_iter(halves.map(|half| list(&[half, std::slice::from_ref(&filler)].concat())));
    let items_first = yaml(&list(&lists)).replace("\n- apiVersion: v1\n  items:", "\n- items:");
    for text in [
        list(&lists).to_string(),
        yaml(&list(&lists)),
        yaml(&json!(lists)),
        items_first,
    ] {
        assert!(same_as_the_example(&vec![("f".into(), text.into())], false));
    }
}
