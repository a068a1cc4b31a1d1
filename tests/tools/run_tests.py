#!/usr/bin/env python3
"""Builds all tests and examples of the workspace, and runs their binaries, two at a time.

Called by tests/run. Prints the output of each binary when it ends, and a summary at the end.
The build time of each target is written to target/cargo-timings.
Exits with status 1 if a test failed.
"""
import concurrent.futures
import json
import os
import re
import subprocess
import sys
import time

# These binaries take longest and start first, the longest one before the others.
FIRST = ["controller/process", "tests/server", "controller/cluster", "cli/process", "tests/memory"]
# These binaries keep all cores busy for minutes. They run only when the others leave a core idle,
# because tests with servers expect responses in time.
IDLE = ["explorer/schedules", "explorer/operator"]
# API servers and other Go programs need less CPU time if they collect garbage less often.
GO_RUNTIME = {"GOGC": "400", "GOMEMLIMIT": "2GiB"}
CARGO = ["cargo", "test", "--workspace", "--locked"]
# Argument of the examples. Those that need no dump ignore it.
DUMP = "../examples/leaky-cluster.yaml"


def binaries():
    """Builds the tests and examples. Returns (name, folder of the package, command) of each.

    A name consists of the folder and the target, because several packages have a target `process`.
    """
    build = [*CARGO, "--no-run", "--timings", "--message-format", "json-render-diagnostics"]
    output = subprocess.run(build, stdout=subprocess.PIPE, check=True, text=True).stdout
    messages = [json.loads(line) for line in output.splitlines() if line.startswith("{")]
    found = []
    for m in messages:
        is_example = m.get("target", {}).get("kind") == ["example"]
        command = [m.get("executable"), DUMP] if is_example else [m.get("executable"), "--include-ignored", "--skip", "gate::record"]
        if command[0] and (m["profile"]["test"] or is_example):
            folder = os.path.dirname(m["manifest_path"])
            found.append((f"{os.path.basename(folder)}/{m['target']['name']}", folder, command))
    return sorted(found, key=lambda test: FIRST.index(test[0]) if test[0] in FIRST else len(FIRST))


def run(test):
    """Runs a binary; returns its name, exit status, duration and output."""
    name, folder, command = test
    started = time.monotonic()
    # BUSY_MACHINE tells the leak scenarios that other tests delay the operator's requests.
    environment = {**GO_RUNTIME, **os.environ, "CARGO_MANIFEST_DIR": folder, "BUSY_MACHINE": "1"}
    first = ["chrt", "--idle", "0"] if name in IDLE else []
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run([*first, *command], cwd=folder, env=environment, **pipes)
    output = done.stdout.decode(errors="replace")
    # A program that prints nothing has shown nothing.
    status = done.returncode or int(not output.strip())
    return name, status, time.monotonic() - started, output


def main():
    os.environ["RUSTC_WORKSPACE_WRAPPER"] = os.path.abspath("tests/tools/rustc-wrapper")
    started = time.monotonic()
    tests = binaries()
    print(f"built {len(tests)} binaries in {time.monotonic() - started:.0f} s", flush=True)
    outputs, failed = [], []
    with concurrent.futures.ThreadPoolExecutor(2) as pool, concurrent.futures.ThreadPoolExecutor(1) as idle:
        runs = [(idle if test[0] in IDLE else pool).submit(run, test) for test in tests]
        for future in concurrent.futures.as_completed(runs):
            name, status, seconds, output = future.result()
            print(f"\n== {name}: {'ok' if status == 0 else 'FAILED'} after {seconds:.0f} s\n{output}", flush=True)
            outputs.append(output)
            if status != 0:
                failed.append(name)
    examples = subprocess.run([*CARGO, "--doc"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    outputs.append(examples.stdout.decode(errors="replace"))
    print(outputs[-1])
    if examples.returncode != 0:
        failed.append("examples in the documentation")
    # The reasons of failures are repeated here, because the complete output is long.
    for output in outputs:
        for message in re.findall(r"(?m)^thread .* panicked at .*\n(?:.*\n){0,5}", output) if failed else []:
            print(message[:600])
    results = [re.findall(r"(?m)^test result: .*?(\d+) passed; (\d+) failed", output) for output in outputs]
    passed, wrong = (sum(int(result[i]) for each in results for result in each) for i in (0, 1))
    print(f"\n{passed} passed, {wrong} failed" + (f"; failed: {', '.join(failed)}" if failed else ""))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
