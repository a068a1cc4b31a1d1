//! Shows that every planted fault is noticed. `tests/long/faults` runs this program.
//!
//! `faults apply FOLDER` patches a copy of the repository. `faults`, built from that copy, explores
//! the schedules of each fault, or runs its test, in a child process in which the fault is active.

use std::error::Error;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::{env, fs};

use ipam_explorer::faults::{Fault, Noticer, Schedules, VARIABLE, all, patched};
use ipam_explorer::operator::wander;

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let faults = all();
    let args: Vec<String> = env::args().skip(1).collect();
    match (&args[..], env::var(VARIABLE)) {
        ([command, root], _) if command == "apply" => {
            for (file, text) in patched(Path::new(root), &faults)? {
                fs::write(Path::new(root).join(file), text)?;
            }
        }
        ([], Ok(name)) => {
            let fault = faults.iter().find(|fault| fault.name == name);
            let Some(Noticer::Explorer(schedules)) = fault.map(|fault| &fault.noticed_by) else {
                return Err("the explorer has no such fault".into());
            };
            let (schedule, why) = notice(schedules)?;
            print!("{schedule}\n{why}");
        }
        ([], Err(_)) => {
            let mut missed = 0;
            for fault in &faults {
                let result = match &fault.noticed_by {
                    Noticer::Explorer(schedules) => check(fault, schedules),
                    Noticer::Test { test, failures } => check_test(fault, test, failures),
                };
                let result = result.inspect_err(|_| missed += 1);
                let result = result.unwrap_or_else(|e| format!("FAILED: {e}"));
                println!("{}: {result}", fault.name);
            }
            println!("{} passed, {missed} failed", faults.len() - missed);
            return Ok(u8::from(missed > 0).into());
        }
        _ => return Err("usage: faults [apply FOLDER]".into()),
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns a schedule that breaks a rule while the fault is active, and the rule.
fn notice(schedules: &Schedules) -> Result<(String, String), Box<dyn Error>> {
    let (schedule, why) = schedules.violation().ok_or("no rule is broken")?;
    if schedules.replay(&schedule) != Err(why.clone()) {
        return Err(format!("{schedule} does not reproduce the violation").into());
    }
    if let Schedules::Operator { rule, random, .. } = schedules {
        if !why.contains(rule) {
            return Err(format!("another rule is broken: {why}").into());
        }
        if *random && (1..=200).all(|number| wander(number).is_ok()) {
            return Err("no random schedule breaks a rule".into());
        }
    }
    Ok((schedule, why))
}

/// Checks that the fault, and only the fault, breaks a rule. Returns the schedule and the rule.
fn check(fault: &Fault, schedules: &Schedules) -> Result<String, Box<dyn Error>> {
    let mut child = Command::new(env::current_exe()?);
    let output = child
        .env(VARIABLE, &fault.name)
        .stderr(Stdio::inherit())
        .output()?;
    let found = String::from_utf8(output.stdout)?;
    let found = found.split_once('\n').filter(|_| output.status.success());
    let (schedule, why) = found.ok_or("not noticed")?;
    // Without the fault, a decision of the operator's schedule may not be possible.
    match (schedules.replay(schedule), schedules) {
        (Ok(()), _) => {}
        (Err(other), Schedules::Operator { .. }) if other != why => {}
        (Err(other), _) => return Err(format!("without the fault: {schedule}: {other}").into()),
    }
    Ok(format!("{schedule}: {why}"))
}

/// Checks that a test fails in all these ways while the fault is active. Returns a line for each.
fn check_test(
    fault: &Fault,
    test: &str,
    failures: &[Vec<String>],
) -> Result<String, Box<dyn Error>> {
    let output = Command::new("cargo")
        .args(["test", "--quiet", "--locked", "--package", "ipamctl"])
        .args(["--config", "tests/tools/optimised.toml"])
        .args(["--test", "process", test, "--", "--include-ignored"])
        .env(VARIABLE, &fault.name)
        .stderr(Stdio::inherit())
        .output()?;
    if output.status.success() {
        return Err("not noticed".into());
    }
    let printed = String::from_utf8(output.stdout)?;
    let mut found = Vec::new();
    for words in failures {
        let has_all = |line: &&str| words.iter().all(|word| line.contains(word));
        let line = printed.lines().find(has_all);
        found.push(line.ok_or_else(|| format!("no failure has {words:?}:\n{printed}"))?);
    }
    Ok(found.join("; "))
}
