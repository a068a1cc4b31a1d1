#!/usr/bin/env python3
"""Mutation testing with one build for all mutants. Called by tests/long/mutants, which explains the usage.

cargo-mutants lists the mutants, but building and testing them one by one takes about 20 s each, more than ten hours for this workspace.
This program compiles all of them into a copy of the workspace instead. `a < b` becomes

    (if mutant::on(17) { a <= b } else { a < b })

and the environment variable MUTANT chooses the mutant that is active. Every test runs once to record which mutants it reaches; then each
mutant is tested with only the tests that reach it.
"""
import collections
import concurrent.futures
import json
import math
import os
import pathlib
import re
import resource
import signal
import subprocess
import sys
import tempfile
import time

import tree_sitter
import tree_sitter_rust

# The tests that decide: without servers, and quick enough to run thousands of times. The schedule explorer reaches most mutants, but it
# needs seconds for each.
TESTS = "-p ipam-tests --test library --test memory --test churn --test laws --test adoption -p ipam-accounting -p ipam -p ipam-client -p ipam-inspect -p ipam-operator --lib"
# Tests of these binaries start a program or a server. One takes part only for the files that tests/data/mutants.judges names for it.
SLOW_BINARIES = ("process", "server")
TESTS += " -p ipam-diagnosis -p ipamctl --test process --test server"
TESTS += " --config tests/tools/optimised.toml --config tests/tools/optimised-harness.toml"
FOLDERS = {
    "accounting": "ipam-accounting",
    "ipam": "ipam",
    "datastore/client": "ipam-client",
    "datastore/inspect": "ipam-inspect",
    "diagnosis": "ipam-diagnosis",
    "controller": "ipam-operator",
}
# CPU seconds after which a test is too slow to take part.
TOO_SLOW = 5
TOO_SLOW_IF_NAMED = 120
MEMORY = 8 << 30

SWITCH = """
//! Chooses the mutant that is active: number `MUTANT`, or none. With `MUTANT_REACHED`, the numbers of all mutants that are reached are
//! appended to that file.
use std::fs::File;
use std::io::Write;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, OnceLock};

const NOT_READ: u32 = u32::MAX;
const NONE: u32 = u32::MAX - 1;
const RECORD: u32 = u32::MAX - 2;
static ACTIVE: AtomicU32 = AtomicU32::new(NOT_READ);
static REACHED: [AtomicU64; 256] = [const { AtomicU64::new(0) }; 256];
static OUT: OnceLock<Mutex<File>> = OnceLock::new();

#[inline]
pub fn on(n: u32) -> bool {
    match ACTIVE.load(Relaxed) {
        NONE => false,
        active => other(n, active),
    }
}

#[cold]
fn other(n: u32, active: u32) -> bool {
    let active = if active == NOT_READ { read() } else { active };
    if active == RECORD && REACHED[n as usize / 64].fetch_or(1 << (n % 64), Relaxed) & (1 << (n % 64)) == 0 {
        OUT.get().unwrap().lock().unwrap().write_all(format!("{n}\\n").as_bytes()).unwrap();
    }
    active == n
}

fn read() -> u32 {
    let active = match std::env::var("MUTANT_REACHED") {
        Ok(path) => {
            let _ = OUT.set(Mutex::new(File::options().create(true).append(true).open(path).unwrap()));
            RECORD
        }
        Err(_) => std::env::var("MUTANT").map_or(NONE, |n| n.parse().unwrap()),
    };
    ACTIVE.store(active, Relaxed);
    active
}
"""


class Parser:
    """Finds syntax nodes of Rust source."""

    def __init__(self):
        self.parser = tree_sitter.Parser(tree_sitter.Language(tree_sitter_rust.language()))

    def around(self, source, start, end, kinds):
        """Returns the innermost node of one of these kinds around a range."""
        node = self.parser.parse(source).root_node.descendant_for_byte_range(start, end)
        while node is not None and node.type not in kinds:
            node = node.parent
        return node


PARSER = Parser()
EXPRESSIONS = {
    "BinaryOperator": ("binary_expression", "compound_assignment_expr"),
    "UnaryOperator": ("unary_expression",),
    "StructField": ("struct_expression",),
}


def offset(lines, place):
    """Returns the byte offset of a line and column, which count characters from 1."""
    before = sum(len(line.encode()) + 1 for line in lines[: place["line"] - 1])
    return before + len(lines[place["line"] - 1][: place["column"] - 1].encode())


def instrument(source, mutants):
    """Returns the source with all these mutants (number, description) in it, and the numbers of those that cannot be put in."""
    lines = source.decode().split("\n")
    expressions, starts, guards = collections.OrderedDict(), collections.defaultdict(list), collections.defaultdict(list)
    impossible = []
    for number, mutant in mutants:
        start, end = offset(lines, mutant["span"]["start"]), offset(lines, mutant["span"]["end"])
        genre, new = mutant["genre"], mutant["replacement"]
        if genre == "FnValue":
            starts[start].append(f"if ::mutant::on({number}) {{ return {new}; }} ")
        elif genre == "MatchArmGuard":
            guards[start, end].append(f"::mutant::on({number}) || " if new == "true" else f"!::mutant::on({number}) && ")
        elif genre == "MatchArm":
            arm = PARSER.around(source, start, end, ("match_arm",))
            pattern = arm.child_by_field_name("pattern")
            guard = pattern.child_by_field_name("condition")
            if guard is None:
                starts[pattern.end_byte].append(f" if !::mutant::on({number}) ")
            else:
                guards[guard.start_byte, guard.end_byte].append(f"!::mutant::on({number}) && ")
        else:
            node = PARSER.around(source, start, end, EXPRESSIONS[genre])
            operator = node and node.child_by_field_name("operator")
            if node is None or (genre == "BinaryOperator" and operator.start_byte != start):
                impossible.append(number)
                continue
            mutated = source[node.start_byte : start] + new.encode() + source[end : node.end_byte]
            expressions.setdefault((node.start_byte, node.end_byte), []).append((number, mutated))
    # `true ||` stands first: `on(1) || !on(2) && guard`.
    edits = [(start, end, "guard", "".join(sorted(parts, key=lambda p: p.startswith("!")))) for (start, end), parts in guards.items()]
    edits += [(start, end, "expression", parts) for (start, end), parts in expressions.items()]
    edits += [(start, start, "insert", "".join(parts)) for start, parts in starts.items()]
    edits.sort(key=lambda edit: (edit[0], edit[2] != "insert", -edit[1]))
    return rewrite(source, 0, len(source), edits), impossible


def rewrite(source, start, end, edits):
    """Applies nested edits to a range. Only the branch without a mutant contains further mutants: one is active at a time."""
    out, at, i = b"", start, 0
    while i < len(edits):
        first, last, kind, what = edits[i]
        out += source[at:first]
        at, i, inner = last, i + 1, i + 1
        if kind == "insert":
            out += what.encode()
            continue
        while i < len(edits) and edits[i][0] < last and edits[i][1] <= last:
            i += 1
        inside = rewrite(source, first, last, edits[inner:i])
        if kind == "guard":
            out += b"(" + what.encode() + b"(" + inside + b"))"
        else:
            branches = b"".join(b"if ::mutant::on(%d) { (%s) } else " % part for part in what)
            out += b"(" + branches + b"{ (" + inside + b") })"
    return out + source[at:end]


def prepare(root, tree):
    """Makes a copy of the last commit whose crates can ask for the active mutant."""
    commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=root, text=True).strip()
    if not tree.exists():
        subprocess.run(["git", "clone", "--quiet", root, tree], check=True)
    subprocess.run(["git", "fetch", "--quiet", "origin"], cwd=tree, check=True)
    subprocess.run(["git", "checkout", "--quiet", "--force", commit], cwd=tree, check=True)
    (tree / "mutant/src").mkdir(parents=True, exist_ok=True)
    (tree / "mutant/Cargo.toml").write_text('[package]\nname = "mutant"\nversion = "0.1.0"\nedition = "2024"\n')
    (tree / "mutant/src/lib.rs").write_text(SWITCH)
    for folder in FOLDERS:
        manifest = tree / folder / "Cargo.toml"
        switch = os.path.relpath(tree / "mutant", tree / folder)
        manifest.write_text(manifest.read_text().replace("[dependencies]\n", f'[dependencies]\nmutant = {{ path = "{switch}" }}\n', 1))
    workspace = tree / "Cargo.toml"
    workspace.write_text(workspace.read_text().replace("members = [", 'members = ["mutant", ', 1))
    return commit


def build(tree, mutants):
    """Puts all mutants into the copy, and leaves out those that do not compile. Returns their numbers."""
    sources = {file: (tree / file).read_bytes() for file in {mutant["file"] for mutant in mutants}}
    unviable = set()
    for package in FOLDERS.values():
        while True:
            for file, source in sources.items():
                listed = [(n, m) for n, m in enumerate(mutants) if m["file"] == file and n not in unviable]
                text, impossible = instrument(source, listed)
                unviable.update(impossible)
                if (tree / file).read_bytes() != text:
                    (tree / file).write_bytes(text)
            failed = errors(tree, package)
            if not failed:
                break
            if failed <= unviable:
                sys.exit(f"{package} does not compile although no mutant is to blame: see `cargo check -p {package}` in {tree}")
            unviable |= failed
    return unviable


def errors(tree, package):
    """Compiles a package. Returns the mutants that the errors are about: the last ones before each error."""
    run = subprocess.run(["cargo", "check", "--lib", "-p", package, "--message-format=json"], cwd=tree, capture_output=True, text=True)
    numbers = set()
    for message in messages(run.stdout):
        message = message.get("message", {})
        for span in message.get("spans", []) if message.get("level") == "error" else []:
            if not span["is_primary"] or not (tree / span["file_name"]).exists():
                continue
            source = (tree / span["file_name"]).read_bytes()
            text = source[: span["byte_end"]]
            if (message["code"] or {}).get("code") == "E0004":
                # Patterns that are not exhaustive without the arms that can be taken away.
                match = PARSER.around(source, span["byte_start"], span["byte_start"] + 1, ("match_expression",))
                arms = [arm.child_by_field_name("pattern").text for arm in match.child_by_field_name("body").children if arm.type == "match_arm"]
                numbers |= {int(n) for arm in arms for n in re.findall(rb"!::mutant::on\((\d+)\)", arm)}
                continue
            numbers |= {int(n) for n in re.findall(rb"::mutant::on\((\d+)\)", text)[-1:]}
    if run.returncode and not numbers:
        sys.exit(run.stderr)
    return numbers


def messages(stdout):
    return [json.loads(line) for line in stdout.splitlines() if line.startswith("{")]


class Test:
    """A test function, with the time that it takes and the mutants that it reaches."""

    def __init__(self, binary, folder, name, files=None):
        self.binary, self.folder, self.name = binary, folder, name
        # The only files whose mutants it judges, or None for all.
        self.files = files
        self.seconds, self.reached = 0.0, set()


def run(tests, limit, **variables):
    """Runs tests of one binary, for at most `limit` seconds of CPU time. Returns the name of one that failed, or None."""

    def restrict():
        resource.setrlimit(resource.RLIMIT_DATA, (MEMORY, MEMORY))
        resource.setrlimit(resource.RLIMIT_CPU, (math.ceil(limit), math.ceil(limit) + 1))

    # A property test must try the same cases with and without a mutant, and must not remember those that a mutant fails.
    variables |= {"PROPTEST_RNG_SEED": "1", "PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1"}
    environment = dict(os.environ, CARGO_MANIFEST_DIR=str(tests[0].folder), RUST_BACKTRACE="0", **variables)
    process = subprocess.Popen(
        [tests[0].binary, "--exact", "--include-ignored", *(test.name for test in tests)],
        cwd=tests[0].folder,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        start_new_session=True,
        preexec_fn=restrict,
    )
    try:
        # A test that waits for ever needs no CPU time. Other programs may slow down one that works.
        out, _ = process.communicate(timeout=10 + 4 * limit)
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        process.communicate()
        return "no end"
    if -process.returncode in (signal.SIGXCPU, signal.SIGKILL):
        return "no end"
    failed = re.findall(rb"^test (\S+) .*FAILED$", out, re.M)
    return None if process.returncode == 0 else failed[0].decode() if failed else "crash"


def named_judges(path):
    """Returns the lines of tests/data/mutants.judges: a file, and the start of the names of tests."""
    return [tuple(line.split(": ")) for line in path.read_text().splitlines() if line and not line.startswith("#")]


def names_of(binary, folder, *options):
    listed = subprocess.check_output([binary, "--list", *options], cwd=folder, text=True)
    return re.findall(r"^(.*): test$", listed, re.M)


def reach(tree, workers, judges, changed: set[str]):
    """Builds the tests, and runs each once. Returns those that pass, are quick enough, and reach a mutant."""
    command = ["cargo", "test", "--no-run", "--message-format=json", *TESTS.split()]
    built = subprocess.run(command, cwd=tree, stdout=subprocess.PIPE, text=True, check=True).stdout
    reasons = subprocess.check_output([pathlib.Path(__file__).with_name("ignored-tests")], text=True)
    optimised = set(re.findall(r"^(\w+) needs optimisation$", reasons, re.M))
    tests = []
    for message in messages(built):
        if message.get("executable") and message["profile"]["test"]:
            binary, folder = message["executable"], pathlib.Path(message["manifest_path"]).parent
            ignored = [name for name in names_of(binary, folder, "--ignored") if name.split("::")[-1] not in optimised]
            for name in names_of(binary, folder):
                if name not in ignored and message["target"]["name"] not in SLOW_BINARIES:
                    tests.append(Test(binary, folder, name))
                elif files := {file for file, start in judges if name.startswith(start)}:
                    tests.append(Test(binary, folder, name, files))
    for file, start in judges:
        if not (tree / file).exists() or not any(test.name.startswith(start) for test in tests):
            sys.exit(f"mutants.judges names a file or a test that does not exist: {file}: {start}")

    def once(test):
        with tempfile.NamedTemporaryFile() as file:
            start = time.monotonic()
            failed = run([test], TOO_SLOW_IF_NAMED if test.files else TOO_SLOW, MUTANT_REACHED=file.name)
            test.seconds = time.monotonic() - start
            reached = {int(line) for line in file}
        if failed == "no end":
            print(f"is too slow to take part: {test.name}", flush=True)
        # Tests of the repository reach no mutant, and may object to the changed source.
        elif failed and reached:
            sys.exit(f"{test.name} fails without a mutant")
        else:
            test.reached = reached
        return test

    needed = [test for test in tests if not test.files or test.files & changed]
    return [test for test in workers.map(once, needed) if test.reached]


class Judge:
    """Decides whether a mutant is caught."""

    def __init__(self, tests):
        self.tests = tests
        self.catches = collections.Counter()

    def caught_by(self, number, file, before):
        """Returns the test that catches a mutant, or None. `before` is the test that has caught it in an earlier run, if any."""
        tests = [test for test in self.tests if number in test.reached]
        # First what caught this mutant or others of the same file, then what reaches few others; slow tests at the end.
        tests.sort(key=lambda t: (t.name != before, t.seconds > 0.7, -self.catches[file, t.name], len(t.reached)))
        named = [[test] for test in tests if test.files and file in test.files]
        quick = list(batches([test for test in tests if not test.files]))
        for some in named + quick if named and named[0][0].name == before else quick + named:
            failed = run(some, 5 + 8 * sum(test.seconds for test in some), MUTANT=str(number))
            if failed:
                self.catches[file, failed] += 1
                return failed
        return None


def batches(tests):
    """Yields growing groups of tests of one binary, each of which runs in one process."""
    for first, last in (0, 1), (1, 4), (4, 16), (16, 64), (64, len(tests)):
        binaries = collections.defaultdict(list)
        for test in tests[first:last]:
            binaries[test.binary].append(test)
        yield from binaries.values()


# Shares of the mutants that tests must notice.
GROUPS = {"accounting/": 0.95, "controller/src/plan": 0.95, "controller/src/state": 0.95, "ipam/": 0.9, "datastore/": 0.9, "diagnosis/": 0.9, "controller/": 0.9}


def without_place(name):
    """Returns the name of a mutant without its line and column, which change with every edit."""
    return re.sub(r"^([^:]+):\d+:\d+: ", r"\1: ", name)


def report(known, accepted):
    """Prints the figures and the survivors that are not accepted. Returns whether there are any. A line accepts one survivor."""
    reasons = collections.Counter(line.split(" # ")[0] for line in accepted.read_text().splitlines() if " # " in line)
    unexplained = []
    for name in sorted(known["survivors"]):
        reasons[without_place(name)] -= 1
        if reasons[without_place(name)] < 0:
            unexplained.append(name)
    rest = {name: True for name in known["caught"]} | {name: False for name in known["survivors"]}
    missed = False
    for group, wanted in GROUPS.items():
        members = [caught for name, caught in rest.items() if name.startswith(group)]
        rest = {name: caught for name, caught in rest.items() if not name.startswith(group)}
        # The wanted shares are those of whole groups. Every survivor still needs its reason.
        if os.environ.get("FILES"):
            print(f"{group}: {sum(members)} of the {len(members)} selected are noticed")
            continue
        share = sum(members) / max(len(members), 1)
        missed |= share < wanted
        print(f"{group}: {sum(members)} of {len(members)} noticed, {share:.1%}; wanted are {wanted:.0%}")
    print(f"{len(unexplained)} survivors without a reason in {accepted.name}", *unexplained, sep="\n")
    # Such a line would accept a survivor without a word, once the test that notices it is lost.
    noticed = {without_place(name) for name in known["caught"]}
    for name in sorted(name for name, unused in reasons.items() if unused > 0 and name in noticed):
        print(f"may no longer need its line in {accepted.name}: {name}")
    return bool(unexplained) or missed


def main():
    root, out, listed, accepted = (pathlib.Path(argument).absolute() for argument in sys.argv[1:5])
    part, parts = map(int, sys.argv[5].split("/"))
    mutants = json.loads(listed.read_text())
    if not mutants:
        sys.exit("the selected files have no mutants")
    tree, results = out / "tree", out / "results.json"
    commit = prepare(root, tree)
    known = json.loads(results.read_text()) if results.exists() else {"commit": None}
    if known["commit"] != commit:
        known = {"commit": commit, "caught": {}, "survivors": [], "before": known.get("before", {}) | known.get("caught", {})}
    unviable = build(tree, mutants)
    print(f"of {len(mutants)} mutants, {len(unviable)} do not compile", flush=True)
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as workers:
        changed = {mutant["file"] for mutant in mutants}
        judge = Judge(reach(tree, workers, named_judges(accepted.with_suffix(".judges")), changed))
        names = {n: m["name"] for n, m in enumerate(mutants) if n not in unviable and n % parts == part - 1}
        left = [n for n, name in names.items() if name not in known["caught"] and name not in known["survivors"]]
        asked = {workers.submit(judge.caught_by, n, mutants[n]["file"], known.get("before", {}).get(names[n])): n for n in left}
        for done, answer in enumerate(concurrent.futures.as_completed(asked), 1):
            name = names[asked[answer]]
            if answer.result():
                known["caught"][name] = answer.result()
            else:
                known["survivors"].append(name)
            if done % 100 == 0 or done == len(left):
                print(f"{done} of {len(left)}", flush=True)
                results.write_text(json.dumps(known, indent=1))
    sys.exit(report(known, accepted))


if __name__ == "__main__":
    main()
