//! Faults of everything that the operator depends on, injected one after the other while addresses
//! leak.
//!
//! `CONTRIBUTING.md` has the command that prints the times and request rates.

mod stage;
pub mod trial;

use http::Method;

use self::Reaction::{Exports, Keeps, Logs, LogsLater, Reclaims};
use self::Step::{
    DelayedWrites, DeleteBlocks, Disk, Etcd, FullEtcd, KillOperator, Permissions, RenewToken,
    ReplaceCertificate, ReplaceToken, Requests, RestoreBlocks, Server, TrustCertificate, WallClock,
};
pub use self::stage::Stage;
use crate::proxy::{LastingFault, Spoil};

/// State of a process of the control plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerState {
    /// The process runs.
    Running,
    /// The process was killed.
    Killed,
    /// The process exists but does not run, so that requests get no response.
    Paused,
    /// The process runs a fifth of the time.
    Slow,
}

/// A step that begins or ends a fault.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// Sets or removes a fault of the requests of the operator. All connections are cut.
    Requests(Option<LastingFault>),
    /// Executes the writes whose clients have given up.
    DelayedWrites,
    /// The API server uses a certificate of another authority.
    ReplaceCertificate,
    /// The file with the authorities that the operator trusts is updated.
    TrustCertificate,
    /// The API server rejects the token of the operator.
    ReplaceToken,
    /// The file with the token of the operator is updated.
    RenewToken,
    /// Withdraws or returns the permissions of the operator.
    Permissions(bool),
    /// Deletes the definition of blocks, and all blocks with it.
    DeleteBlocks,
    /// Creates the definition and the blocks again.
    RestoreBlocks,
    /// Sets the wall clock of the operator ahead, in seconds.
    WallClock(i64),
    /// Restarts the operator; `true`: with its log on a full disk.
    Disk(bool),
    /// Kills the operator, as the kernel does when the memory limit is reached.
    KillOperator,
    /// Sets or removes the alarm of etcd that its quota is exhausted, with which it rejects writes.
    FullEtcd(bool),
    /// Changes the state of etcd.
    Etcd(ServerState),
    /// Changes the state of the API server.
    Server(ServerState),
}

/// What the operator must do while a fault lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    /// The operator logs this text.
    Logs(&'static str),
    /// The operator logs this text if the fault lasts as long as in a complete run.
    LogsLater(&'static str),
    /// The metrics of the operator contain this text.
    Exports(&'static str),
    /// The operator reclaims all leaks.
    Reclaims,
    /// The operator keeps both addresses of a pod that ends during the fault.
    Keeps,
}

/// A fault, and what is expected of the operator.
#[derive(Clone, Copy, Debug)]
pub struct Disruption {
    /// Name of the fault in the output, and for the variable `DISRUPTION`.
    pub name: &'static str,
    /// Steps that begin the fault.
    pub start: &'static [Step],
    /// Steps that end the fault.
    pub end: &'static [Step],
    /// Seconds for which the fault lasts at least: in an ordinary run, and in a complete one.
    pub lasts: (u64, u64),
    /// Maximum number of seconds from the end of the fault until the operator is ready and no
    /// address is leaked.
    pub recovery: u64,
    /// Maximum number of requests of the operator within a second.
    pub requests: u32,
    /// What the operator must do while the fault lasts.
    pub reactions: &'static [Reaction],
}

fn any(_: &Method, _: &str) -> bool {
    true
}

fn watches(_: &Method, uri: &str) -> bool {
    uri.contains("watch=1")
}

fn ipam_writes(method: &Method, uri: &str) -> bool {
    method != Method::GET && calico(method, uri)
}

fn calico(_: &Method, uri: &str) -> bool {
    uri.contains("projectcalico.org/")
}

const fn fail(concerns: fn(&Method, &str) -> bool, one_of: usize, spoil: Spoil) -> Step {
    Requests(Some(LastingFault {
        concerns,
        one_of,
        spoil,
    }))
}

const fn row(
    name: &'static str,
    (start, end): (&'static [Step], &'static [Step]),
    lasts: (u64, u64),
    recovery: u64,
    requests: u32,
    reactions: &'static [Reaction],
) -> Disruption {
    Disruption {
        name,
        start,
        end,
        lasts,
        recovery,
        requests,
        reactions,
    }
}

const OVER: &[Step] = &[Requests(None)];
const STEPS_DOWN: Reaction = Logs("lost leadership");
const CLOCK_SKEW: Reaction = Exports(r#"{condition="ClockInStep"} 0"#);

/// All faults.
#[rustfmt::skip]
pub const DISRUPTIONS: &[Disruption] = &[
    row("5 % of the replies to writes are lost",
        (&[fail(ipam_writes, 20, Spoil::CutAnswer)], OVER), (2, 60), 30, 60,
        &[Logs("action failed"), Reclaims]),
    row("Writes take effect after their deadline",
        (&[fail(ipam_writes, 1, Spoil::LandLate)], &[DelayedWrites, Requests(None)]),
        (2, 60), 30, 60,
        &[Logs("action failed"), Keeps]),
    row("Replies break off in the middle",
        (&[fail(any, 1, Spoil::CutAnswer)], OVER), (2, 60), 150, 60,
        &[STEPS_DOWN, Keeps]),
    row("Watches repeat old events",
        (&[fail(watches, 1, Spoil::OldEvents)], OVER), (2, 60), 30, 60,
        &[Reclaims]),
    row("Watches stay open but send nothing",
        (&[fail(watches, 1, Spoil::Silent)], OVER), (2, 200), 90, 60,
        &[LogsLater("no event or bookmark received"), Keeps]),
    row("Watches always expire (status 410)",
        (&[fail(watches, 1, Spoil::Event(410))], OVER), (2, 60), 150, 60,
        &[Logs("not ready, skipping pass"), Keeps]),
    row("The API server is busy (status 429 with `Retry-After`)",
        (&[fail(any, 1, Spoil::Answer(429))], OVER), (2, 60), 90, 60,
        &[Exports(r#"code="429""#), Keeps]),
    row("A conversion webhook returns invalid objects",
        (&[fail(calico, 1, Spoil::InvalidObjects)], OVER), (2, 60), 90, 60,
        &[Logs("cannot be decoded"), Keeps]),
    row("The certificate authority of the API server is replaced",
        (&[ReplaceCertificate], &[TrustCertificate]), (2, 60), 150, 60,
        &[Logs("certificate"), Keeps]),
    row("The token of the operator has expired",
        (&[ReplaceToken], &[RenewToken]), (2, 60), 150, 60,
        &[Logs("401: "), Keeps]),
    row("The permissions of the operator are withdrawn and returned",
        (&[Permissions(false)], &[Permissions(true)]), (2, 60), 150, 60,
        &[Logs("cannot list resource"), Keeps]),
    row("The wall clock jumps ahead by an hour",
        (&[WallClock(3600)], &[WallClock(0)]), (1, 60), 30, 60,
        &[CLOCK_SKEW, Reclaims]),
    row("The wall clock jumps back by an hour",
        (&[WallClock(-3600)], &[WallClock(0)]), (1, 60), 30, 60,
        &[CLOCK_SKEW, Reclaims]),
    row("The disk for the log is full",
        (&[Disk(true)], &[Disk(false)]), (2, 60), 30, 60,
        &[Reclaims]),
    row("The operator is killed, as at its memory limit",
        (&[KillOperator], &[]), (0, 0), 30, 60, &[]),
    row("etcd is slow",
        (&[Etcd(ServerState::Slow)], &[Etcd(ServerState::Running)]), (2, 60), 30, 60,
        &[Reclaims]),
    row("The quota of etcd is exhausted",
        (&[FullEtcd(true)], &[FullEtcd(false)]), (2, 60), 90, 60,
        &[Logs("database space exceeded"), STEPS_DOWN, Keeps]),
    row("etcd is killed",
        (&[Etcd(ServerState::Killed)], &[Etcd(ServerState::Running)]), (2, 60), 90, 60,
        &[STEPS_DOWN]),
    row("The API server is paused",
        (&[Server(ServerState::Paused)], &[Server(ServerState::Running)]), (6, 60), 90, 60,
        &[STEPS_DOWN, Keeps]),
    row("The API server is killed and restarted with an empty watch cache",
        (&[Server(ServerState::Killed)], &[Server(ServerState::Running)]), (2, 60), 90, 80,
        &[Logs("watch failed"), STEPS_DOWN, Keeps]),
    row("The definition of blocks is deleted, and restored with all blocks",
        (&[DeleteBlocks], &[RestoreBlocks]), (2, 60), 90, 60,
        &[Logs("not ready, skipping pass")]),
];
