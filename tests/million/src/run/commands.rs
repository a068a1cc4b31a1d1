//! Time and memory of the commands of `ipamctl` that read the whole cluster.

use std::io;
use std::path::Path;

use ipam::MonotonicClock;

use super::{MB_PER_MIB, Options, PEAK_MB, Stage, pause};
use crate::process::{cpu_seconds, memory};
use crate::report::Checks;
use crate::server::Server;

const LEAKS: u32 = 10;
/// The exit status of a command that has found problems.
const FOUND_PROBLEMS: &str = "exit status: 2";
/// Goal for the time of `doctor`, as a multiple of that of the operator's start and first audit,
/// which read and check the same objects.
const TIMES_START_AND_AUDIT: f64 = 1.3;

/// What a command has used.
struct Used {
    seconds: f64,
    peak: f64,
}

/// `audited_after` has the seconds of the operator's start and first audit at the same size, if they
/// were measured.
pub fn run(options: &Options, audited_after: Option<f64>, checks: &mut Checks) -> io::Result<()> {
    let Some(ipamctl) = &options.ipamctl else {
        return Ok(());
    };
    let size = options.largest();
    let stage = Stage::new(options, size, Server::start(size, LEAKS, options.limits)?)?;
    let doctor = stage.judging_writes(checks, |checks| {
        let doctor = measure(&stage, ipamctl, "doctor", checks)?;
        measure(&stage, ipamctl, "check", checks)?;
        Ok(doctor)
    })?;
    if let Some(audited_after) = audited_after {
        let row = stage.row("time of doctor, to the operator's start and first audit");
        checks.goal(
            row,
            doctor.seconds / audited_after,
            TIMES_START_AND_AUDIT,
            "×",
        );
    }
    checks.goal(
        stage.row("peak memory of doctor"),
        doctor.peak,
        PEAK_MB,
        "MB",
    );
    Ok(())
}

fn measure(
    stage: &Stage<'_>,
    ipamctl: &Path,
    command: &str,
    checks: &mut Checks,
) -> io::Result<Used> {
    let clock = MonotonicClock::start();
    let mut child = stage.command(ipamctl, command)?.arg(command).spawn()?;
    let pid = child.id();
    println!("{}: {command} has the pid {pid}", stage.name);
    let mut peak = None;
    let mut cpu = 0.0;
    let status = loop {
        peak = memory(pid).map(|memory| memory.peak * MB_PER_MIB).or(peak);
        cpu = cpu_seconds(&pid.to_string()).unwrap_or(cpu);
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if clock.elapsed().as_secs_f64() > stage.options.give_up {
            child.kill()?;
        }
        pause();
    };
    let seconds = clock.elapsed().as_secs_f64();
    let peak =
        peak.ok_or_else(|| io::Error::other(format!("the memory of {command} was never read")))?;
    checks.note(
        stage.row(command),
        format!("{seconds:.2} s, CPU {cpu:.2} s, peak {peak:.0} MB"),
    );
    checks.is(
        stage.row(&format!("end of {command}")),
        status.to_string(),
        FOUND_PROBLEMS,
    );
    let output = std::fs::read_to_string(stage.log(command))?;
    let names_leaks = output.contains(&format!(" {LEAKS} addresses"));
    checks.is(
        stage.row(&format!("{command} names the {LEAKS} leaks")),
        names_leaks.to_string(),
        "true",
    );
    Ok(Used { seconds, peak })
}
