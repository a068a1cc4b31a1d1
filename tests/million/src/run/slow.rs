//! A list of pods that is cut, and whose pages outlast the history and their continue token.
//!
//! A watch from the revision of such a list has expired by the time that its last page is read.

use std::io;

use super::operator::Operator;
use super::{Options, Stage};
use crate::report::Checks;
use crate::server::{Limits, PODS, Server};

const ADDRESSES: u32 = 10_000;
/// The whole list would take 4 s, and the pages take 20 s. The operator begins to watch 10 s into a
/// list, so the history must be longer than that.
const LIMITS: Limits = Limits {
    cut: 2.0,
    history: 15.0,
    token_life: 12.0,
    list_rate: ADDRESSES as f64 / 4.0,
    page_rate: ADDRESSES as f64 / 20.0,
    ..Limits::REAL
};

pub fn run(options: &Options, checks: &mut Checks) -> io::Result<()> {
    let stage = Stage::new(options, "slow lists", Server::start(ADDRESSES, 0, LIMITS)?)?;
    stage.judging_writes(checks, |checks| observe(&stage, checks))
}

fn observe(stage: &Stage<'_>, checks: &mut Checks) -> io::Result<()> {
    let mut operator = Operator::start(stage, &["--index-repair=off"])?;
    let at_start = stage.server.counts(PODS);
    checks.note(stage.row("ready"), format!("{:.2} s", operator.seconds()));
    checks.is(stage.row("responses cut"), at_start.cut.to_string(), "1");

    operator.observe(stage.options.observe)?;
    let at_end = stage.server.counts(PODS);
    let further = at_end.begun - at_start.begun;
    checks.is(stage.row("further lists of pods"), further.to_string(), "0");
    checks.is(
        stage.row("watches of pods that expired"),
        at_end.expired.to_string(),
        "0",
    );
    checks.at_most(
        stage.row("not ready"),
        Some(operator.take_unready()),
        0.0,
        "s",
    );
    Ok(())
}
