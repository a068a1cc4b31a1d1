//! Where files come from, what they may cost, and the limits on them.

use std::path::{Path, PathBuf};
use std::process::Command;

use ipam_tests::forms::{
    ENCODINGS, Files, PACKINGS, SYNTAXES, cluster, gzip, tar, velero, write, yaml_beyond_limits,
    zip,
};
use ipam_tests::{program, say, speed};
use serde_json::Value;

use crate::support::shell::{NOW, example, folder, result, shell};

fn plain(objects: &[Value]) -> Files {
    vec![("dump.yaml".into(), SYNTAXES[0].1(objects).into())]
}

#[test]
fn more_files_than_descriptors_come_from_folders_globs_and_pipes() {
    let ((_dir, folder), objects) = (folder(), cluster(2));
    let each = objects.iter().enumerate();
    let each: Files = each
        .map(|(n, o)| (format!("each/{n}.json"), o.to_string().into()))
        .collect();
    write(&folder, &each);
    write(&folder, &plain(&objects));
    write(
        &folder,
        &[
            ("all.zip".into(), zip(&each)),
            ("all.tgz".into(), gzip(&tar(&each))),
        ],
    );
    let run = |command: &str| shell(&folder, &format!("ulimit -n 64; $0 {command} --now {NOW}"));
    let want = run("check --from dump.yaml");
    assert!(
        want.0.contains("10.0.1.40") && want.2 == Some(2),
        "{want:?}"
    );
    for from in ["each", "each/*", "- < all.zip", "<(cat all.tgz)"] {
        assert_eq!(run(&format!("check --from {from}")), want, "{from}");
    }
    let want = run("top --from dump.yaml nodes");
    assert_eq!((run("top nodes --from each/*"), want.2), (want, Some(0)));
}

#[test]
fn a_report_does_not_replace_a_file_in_an_input_folder() {
    let ((_dir, folder), files) = (folder(), plain(&example()));
    let path = write(&folder.join("in/below"), &files).remove(0);
    std::os::unix::fs::symlink(&path, folder.join("link")).expect("a link");
    for report in ["in/below/dump.yaml", "link"] {
        let (_, error, status) = shell(&folder, &format!("$0 check --from in --report {report}"));
        assert!(
            error.contains("part of the input in") && status == Some(1),
            "{error}"
        );
        assert!(std::fs::read(&path).expect("kept") == files[0].1);
    }
    assert_eq!(
        shell(&folder, "$0 check --from in --report in/new.json").2,
        Some(2)
    );
}

#[test]
#[ignore = "needs optimisation"]
fn input_beyond_a_limit_is_refused_with_little_memory_and_time() {
    let (_dir, folder) = folder();
    let head = "apiVersion: v1\nkind: Pod\n";
    let (many, long) = ("x,".repeat(10_000), "x".repeat(100_000));
    let aliases = |n: usize| {
        (0..n)
            .map(|n| format!("k{n}: *a,"))
            .collect::<Vec<_>>()
            .concat()
    };
    let zeros = gzip(&vec![0; 1 << 20]);
    let mut header = tar(&[("big.log".into(), Vec::new())])[..512].to_vec();
    // An entry of 4 GiB: the length and the checksum are octal.
    header[124..135].copy_from_slice(b"40000000000");
    header[148..156].fill(b' ');
    let sum = format!(
        "{:06o}\0",
        header.iter().map(|byte| u32::from(*byte)).sum::<u32>()
    );
    header[148..155].copy_from_slice(sum.as_bytes());
    let cases: [(Vec<u8>, &str); 12] = [
        (
            format!(
                r#"{{"apiVersion": "v1", "kind": "Pod", "metadata": {{"name": "p"}}, "a": [{}1]}}"#,
                "1,".repeat(500_000)
            )
            .into(),
            "keys and values",
        ),
        (
            tar(&[(
                "inner.zip".into(),
                [&b"PK\x03\x04"[..], &vec![0; 64 << 20]].concat(),
            )]),
            "a zip archive inside another packing has a limit of 64 MiB",
        ),
        (
            format!("{head}a: &a [{many}]\nb: {{{}}}", aliases(10_000)).into(),
            "keys and values",
        ),
        (
            format!(
                "{head}a: &a {long}\nmetadata: {{labels: {{{}}}}}",
                aliases(50_000)
            )
            .into(),
            "aliases expand",
        ),
        (
            format!(
                "- {{apiVersion: v1, kind: A, a: &a {long}}}\n{}",
                "- {apiVersion: v1, kind: A, a: *a}\n".repeat(50_000)
            )
            .into(),
            "aliases expand",
        ),
        (
            format!("{head}a: {}", "[".repeat(200_000)).into(),
            "f:3: the nesting is deeper than 100",
        ),
        (
            format!("{{\"a\": {}", "[\"]\",".repeat(200_000)).into(),
            "f:1: the nesting is deeper than 100",
        ),
        (
            format!("{head}a: [{}]", "x,".repeat(5_000_000)).into(),
            "f:3: the object has more than 500000",
        ),
        (
            format!(
                "{{\"apiVersion\": \"projectcalico.org/v3\", \"a\": [{}1]}}",
                "{\"a\":1},".repeat(1_500_000)
            )
            .into(),
            "keys and values",
        ),
        (
            [gzip(head.as_bytes()), zeros.repeat(3000)].concat(),
            "f:1: the text that starts here is longer than 16 MiB",
        ),
        (
            [gzip(b"[{\"apiVersion\": \""), zeros.repeat(3000)].concat(),
            "f:1: ",
        ),
        (
            gzip(&[gzip(&header), zeros.repeat(4096)].concat()),
            "expands to more than 500 times",
        ),
    ];
    for (bytes, why) in cases {
        write(&folder, &[("f".into(), bytes)]);
        let (_, error, status) = shell(&folder, "ulimit -v 1000000 -t 30; $0 check --from f");
        assert!(
            error.contains(why) && status == Some(1),
            "{why}: {status:?} {error}"
        );
    }
}

#[test]
#[ignore = "needs optimisation"]
fn yaml_values_without_a_scalar_count_towards_the_limits() {
    let (_dir, folder) = folder();
    let show = |value: &str| {
        let dump = format!(
            "apiVersion: crd.projectcalico.org/v1\nkind: IPPool\nmetadata:\n  name: p\n\
             spec:\n  cidr: 10.0.0.0/24\n---\n\
             apiVersion: v1\nkind: Pod\nmetadata:\n  name: a\n  namespace: b\nignored:\n{value}"
        );
        write(&folder, &[("f".into(), dump.into())]);
        shell(&folder, "ulimit -v 1000000 -t 30; $0 show --from f")
    };
    for (value, why) in yaml_beyond_limits() {
        let (_, error, status) = show(&value);
        assert!(
            error.contains(why) && status == Some(1),
            "{value:.20}: {status:?} {error}"
        );
    }
    let (output, error, status) = show(&"- a\n".repeat(400_000));
    assert_eq!(status, Some(0), "{error}");
    assert!(output.contains("10.0.0.0/24"), "{output}");
}

/// Runs `check`, and returns its output, its seconds of CPU and its peak memory in kB.
fn measure(path: &Path) -> (String, f64, f64) {
    const USAGE: &str = "import os, sys
_, _, used = os.wait4(os.spawnv(os.P_NOWAIT, sys.argv[1], sys.argv[1:]), 0)
print(used.ru_utime + used.ru_stime, used.ru_maxrss, file=sys.stderr)";
    let once = || {
        let mut command = Command::new("python3");
        command.args(["-c", USAGE]);
        command.arg(program(env!("CARGO_BIN_EXE_ipamctl")));
        command.args([
            "check",
            // Otherwise, the result for a Velero backup says that pods may be missing.
            "--complete=Pod",
            "--now",
            NOW,
            "--from",
        ]);
        let (output, notes, _) = result(&command.arg(path).output().expect("runs"));
        let (cpu, memory) = notes
            .lines()
            .last()
            .and_then(|l| l.split_once(' '))
            .expect("figures");
        (
            output,
            cpu.parse::<f64>().expect("a number"),
            memory.parse().expect("a number"),
        )
    };
    let runs = (0..if speed::is_checked() { 3 } else { 1 }).map(|_| once());
    runs.min_by(|a, b| a.1.total_cmp(&b.1)).expect("a run")
}

/// Compares each form with a plain YAML list, on `FORMS_NODES` nodes with 50 allocations each.
#[test]
#[ignore = "run by tests/long/variants"]
fn every_form_is_read_in_time_and_memory_close_to_a_yaml_list() {
    let nodes = std::env::var("FORMS_NODES")
        .ok()
        .map(|n| n.parse().expect("a number"));
    let objects = cluster(nodes.unwrap_or(if speed::is_checked() { 1000 } else { 2 }));
    let run = |files: &Files| {
        let (_dir, folder) = folder();
        let paths: Vec<PathBuf> = write(&folder, files);
        measure(if let [only] = &paths[..] {
            only
        } else {
            &folder
        })
    };
    let one = |bytes: Vec<u8>| vec![("dump.yaml".to_owned(), bytes)];
    let (text, mut beyond) = (SYNTAXES[0].1(&objects), Vec::new());
    let (want, cpu, memory) = run(&one(text.clone().into()));
    assert!(want.contains("10.0.0.10"), "{want}");
    say(format_args!("YAML list: {cpu:.2} s, {memory} kB"));
    let mut compare = |name: &str, files: Files, output_is_same: bool| {
        let (output, used_cpu, used_memory) = run(&files);
        assert_eq!(output == want, output_is_same, "{name}");
        let (cpu, memory) = (used_cpu / cpu, used_memory / memory);
        say(format_args!(
            "{name}: {cpu:.2} times the CPU, {memory:.2} times the memory"
        ));
        beyond.extend((cpu > 3.0 || memory > 2.0).then(|| name.to_owned()));
    };
    for (name, syntax) in &SYNTAXES[1..] {
        compare(name, one(syntax(&objects).into()), true);
    }
    for (name, encode) in &ENCODINGS[1..] {
        compare(name, one(encode(&text)), true);
    }
    for (name, pack) in &PACKINGS[1..] {
        compare(name, pack(one(text.clone().into())), true);
    }
    compare("Velero backup", PACKINGS[3].1(velero(&objects)), true);
    let undecodable = SYNTAXES[6].1(&objects).replacen("unallocated: [", "unallocated: [0, ", 100);
    compare(
        "kyaml with undecodable blocks",
        one(undecodable.into()),
        false,
    );
    assert!(!speed::is_checked() || beyond.is_empty(), "{beyond:?}");
}
