//! The operations whose schedules are explored.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

use futures::FutureExt;
use ipam::adopt::{Adopt, Adopted, Adoption};
use ipam::affinity::{AffinityRelease, ReleaseConditions};
use ipam::model::Config;
use ipam::owners::{OwnerRef, OwnerUpdate, Side};
use ipam::pools::PoolError;
use ipam::{
    AssignIp, AutoAssign, BlockCidr, EnsureBlock, Error, ErrorClass, HandleId, HandleRelease,
    HostReserve, Ipam, Outcome, Owner, Release, Use,
};
use ipam_operator::clocks::SimClock;
use ipam_tests::lab::{cidr, ip, net};

use super::fixtures::{BLOCK, BLOCK_SEQ, BLOCK_V6, HELD};
use super::gate::{AA, AB, B, B6, Gated, RowSet, handle};
use super::seeds::Seed;

/// Addresses that `Op::Release` releases if they are still allocated to `s`.
pub(super) const RELEASED: [&str; 2] = [HELD.0, "10.0.0.1"];

/// What a client learned from the result of its operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationResult {
    /// Allocations that the client now owns, as handle and address.
    pub owns: Vec<(String, IpAddr)>,
    /// Allocations that are released.
    pub gone: Vec<(String, IpAddr)>,
    /// Whether the outcome of a write is unknown.
    pub unknown: bool,
    /// Whether the result says that the count of a handle was not lowered.
    pub behind: bool,
    /// The complete answer.
    pub answer: Answer,
}

/// The answer is judged when the operation returns. Later states depend only on the other fields.
impl Hash for OperationResult {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.owns, &self.gone, self.unknown).hash(state);
    }
}

/// Answer of an operation.
pub type Answer = Result<Success, Error>;

/// Answer of an operation that did not fail as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Success {
    /// The operation did what was asked.
    Done,
    /// This number of addresses was assigned; the error, if any, explains why there are not more.
    Assigned(usize, Option<Error>),
    /// Result of a release for each address.
    Outcomes(BTreeMap<IpAddr, Outcome>),
    /// These addresses were released or became free.
    Freed(Vec<IpAddr>),
    /// Result of releasing an affinity.
    Affinity(AffinityRelease),
    /// Result of releasing a host, for each block.
    Host(BTreeMap<BlockCidr, Result<AffinityRelease, Error>>),
    /// Whether the host claimed the block, or another one has it.
    Claimed(bool),
}

impl OperationResult {
    /// Creates a result without addresses.
    pub(super) fn new(answer: Answer) -> Self {
        let mut result = Self {
            owns: Vec::new(),
            gone: Vec::new(),
            unknown: false,
            behind: false,
            answer,
        };
        result.unknown = result
            .errors()
            .iter()
            .any(|e| e.class() == ErrorClass::UnknownOutcome);
        result
    }

    /// Returns every error in the answer.
    pub(super) fn errors(&self) -> Vec<Error> {
        match &self.answer {
            Err(e) | Ok(Success::Assigned(_, Some(e))) => vec![e.clone()],
            Ok(Success::Outcomes(outcomes)) => {
                let error = |outcome: &Outcome| match outcome {
                    Outcome::Failed(e) => Some(e.clone()),
                    Outcome::Unknown(e) => Some(Error::UnknownOutcome(e.clone())),
                    _ => None,
                };
                outcomes.values().filter_map(error).collect()
            }
            Ok(Success::Host(blocks)) => blocks
                .values()
                .filter_map(|done| done.clone().err())
                .collect(),
            Ok(_) => Vec::new(),
        }
    }
}

macro_rules! ops {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// An operation with its arguments.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Op {
            $($(#[$doc])* $name,)*
        }

        impl Op {
            /// All operations.
            pub const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}
ops! {
    /// Host `a` requests two addresses for `h1`.
    AssignA,
    /// Host `a` requests an address of each family for `h1`. Explored only where there are both.
    AssignBoth,
    /// As `AssignBoth`, but the host takes both addresses or none.
    BothOrNone,
    /// Host `a` requests two further addresses for `s`, and takes both or none.
    TwoOrNone,
    /// Host `b` requests an address for `h2`.
    AssignB,
    /// Host `a` requests another address for `s`.
    AssignMore,
    /// Host `a` requests an address for `h3`, which may have at most one.
    AssignOne,
    /// Host `b` requests a specific address for `h4`.
    AssignIp,
    /// Releases two addresses, each only if it is still the allocation that `s` has in some of the
    /// stores.
    Release,
    /// Releases every address of `s`.
    ReleaseHandle,
    /// Releases `s` by an outdated allocation, and allocates the address to `s` again.
    Reuse,
    /// Moves the address of `s` to `h5`.
    Move,
    /// Sets an alternate owner for the address of `s`.
    SetOwner,
    /// Releases the affinity of `a` for its block if the block is empty.
    ReleaseAffinity,
    /// Releases the affinity of `a` for its IPv6 block if the block is empty. Explored only where
    /// there is one.
    ReleaseSecond,
    /// Releases all affinities of `a`.
    ReleaseHost,
    /// Ensures that `b` has a block.
    EnsureB,
    /// `b` claims the block.
    ClaimB,
    /// `a` claims the block.
    ClaimA,
    /// Reclaims addresses whose cooldown is over.
    Collect,
    /// Adopts the first address of the block for `s` on host `a`.
    Adopt,
    /// As `Adopt`, and then undoes it, as for a pod that has ended meanwhile.
    AdoptAndUndo,
}

impl Seed {
    /// Returns the operations whose pairs are explored from this seed, if these are not all: those
    /// that meet the undecodable object, the limit, the last address or the second family.
    pub fn concerned(self) -> Option<&'static [Op]> {
        use Op::*;
        Some(match self {
            Seed::Limited => &[AssignA, AssignB, AssignIp, ReleaseHost, EnsureB, ClaimB],
            Seed::Lost => &[AssignA, ReleaseHandle],
            Seed::Dual => &[AssignBoth, AssignA, ReleaseAffinity, ReleaseSecond],
            Seed::LastOfOthers => &[TwoOrNone, ReleaseHandle],
            Seed::DualLast => &[BothOrNone, AssignB, Release],
            Seed::DualFull => &[BothOrNone, AssignB, Release, Collect],
            Seed::BadBlock => &[
                AssignA,
                AssignIp,
                Release,
                ReleaseAffinity,
                ReleaseHost,
                ClaimA,
            ],
            Seed::BadBlockElsewhere => &[AssignA, AssignB, ReleaseHandle, ReleaseHost, EnsureB],
            Seed::BadOverlap => &[AssignA, AssignB, AssignIp, EnsureB, ClaimA, ClaimB],
            Seed::BadBlockAnywhere => &[AssignA, AssignB, AssignIp, Release, ReleaseHost, ClaimB],
            Seed::BadHandle => &[AssignMore, AssignB, Release, ReleaseHandle, Reuse, Move],
            Seed::BadAffinity => &[
                AssignA,
                AssignB,
                Release,
                ReleaseAffinity,
                ReleaseHost,
                ClaimA,
                ClaimB,
            ],
            _ => return None,
        })
    }
}

type Lib = Ipam<Gated, Arc<SimClock>>;
type Run = Pin<Box<dyn Future<Output = OperationResult>>>;

impl Op {
    /// Returns whether the operation requests two addresses, and takes both or none.
    pub fn is_all_or_nothing(self) -> bool {
        matches!(self, Op::BothOrNone | Op::TwoOrNone)
    }

    /// Returns whether the operation adopts an address, which assumes that it has lost its
    /// allocation some time ago.
    pub fn adopts(self) -> bool {
        matches!(self, Op::Adopt | Op::AdoptAndUndo)
    }

    /// Returns the handles that the operation releases or renames, so that no client owns them.
    pub fn ends(self) -> &'static [&'static str] {
        match self {
            Op::Release | Op::ReleaseHandle | Op::Move | Op::Reuse => &["s"],
            _ => &[],
        }
    }

    /// Returns the handles that may keep addresses if the outcome of the operation is unknown.
    pub fn may_leave(self) -> &'static [&'static str] {
        match self {
            Op::AssignA | Op::AssignBoth | Op::BothOrNone => &["h1"],
            Op::AssignB => &["h2"],
            Op::AssignMore | Op::TwoOrNone | Op::Reuse => &["s"],
            Op::Adopt | Op::AdoptAndUndo => &["s"],
            Op::AssignOne => &["h3"],
            Op::AssignIp => &["h4"],
            Op::Move => &["h5"],
            _ => &[],
        }
    }

    /// Returns the rows that the operation may read or write.
    pub(super) fn touches(self) -> RowSet {
        match self {
            Op::AssignA => B | AA | AB | handle("h1"),
            Op::AssignBoth | Op::BothOrNone => B | B6 | AA | AB | handle("h1"),
            Op::AssignB => B | AA | AB | handle("h2"),
            // With an injected fault, the operation releases the address of `h2`.
            Op::TwoOrNone => B | AA | AB | handle("s") | handle("h2"),
            Op::AssignMore | Op::Adopt | Op::AdoptAndUndo => B | AA | AB | handle("s"),
            Op::AssignOne => B | AA | AB | handle("h3"),
            Op::AssignIp => B | AB | handle("h4"),
            Op::Release | Op::ReleaseHandle => B | handle("s"),
            Op::Reuse => B | AB | handle("s"),
            Op::Move => B | handle("s") | handle("h5"),
            Op::SetOwner | Op::Collect => B,
            Op::ReleaseAffinity | Op::ClaimA => B | AA,
            Op::ReleaseSecond => B6 | AA,
            Op::ClaimB => B | AB,
            Op::ReleaseHost | Op::EnsureB => B | AA | AB,
        }
    }

    /// Returns the host whose blocks the operation claims or releases. It leaves those of other
    /// hosts alone.
    pub(super) fn only_host(self) -> Option<&'static str> {
        match self {
            Op::ReleaseAffinity | Op::ReleaseSecond | Op::ReleaseHost | Op::ClaimA => Some("a"),
            Op::ClaimB => Some("b"),
            _ => None,
        }
    }

    pub(super) fn run(self, ipam: Lib) -> Run {
        let a = || AutoAssign::new("a", Use::Workload);
        let b = || AutoAssign::new("b", Use::Workload);
        match self {
            Op::AssignA => assign(ipam, a().v4(2), "h1").boxed_local(),
            Op::AssignBoth => assign(ipam, a().v4(1).v6(1), "h1").boxed_local(),
            Op::BothOrNone => assign(ipam, a().v4(1).v6(1).all_or_nothing(), "h1").boxed_local(),
            Op::TwoOrNone => assign(ipam, a().v4(2).all_or_nothing(), "s").boxed_local(),
            Op::AssignB => assign(ipam, b().v4(1), "h2").boxed_local(),
            Op::AssignMore => assign(ipam, a().v4(1), "s").boxed_local(),
            Op::AssignOne => assign(ipam, a().v4(1).max_per_handle(1), "h3").boxed_local(),
            Op::AssignIp => async move { assign_ip(&ipam, "10.0.0.1", "h4").await }.boxed_local(),
            Op::Release => async move { release(&ipam).await }.boxed_local(),
            Op::ReleaseHandle => release_handle(ipam).boxed_local(),
            Op::Reuse => reuse(ipam).boxed_local(),
            Op::Move => move_ip(ipam).boxed_local(),
            Op::SetOwner => set_owner(ipam).boxed_local(),
            Op::ReleaseAffinity => release_affinity(ipam, BLOCK).boxed_local(),
            Op::ReleaseSecond => release_affinity(ipam, BLOCK_V6).boxed_local(),
            Op::ReleaseHost => release_host(ipam).boxed_local(),
            Op::EnsureB => ensure(ipam, "b").boxed_local(),
            Op::ClaimA => claim(ipam, "a").boxed_local(),
            Op::ClaimB => claim(ipam, "b").boxed_local(),
            Op::Collect => collect(ipam).boxed_local(),
            Op::Adopt => async move { adopt(&ipam).await.0 }.boxed_local(),
            Op::AdoptAndUndo => adopt_and_undo(ipam).boxed_local(),
        }
    }
}

/// Also returns the release that undoes the adoption.
async fn adopt(ipam: &Lib) -> (OperationResult, Option<Release>) {
    let at = ip(HELD.0);
    let mut request = Adopt::default();
    request.add(Adoption::pod(at, "a", "ns", "s", "s"));
    let mut report = match ipam.adopt(&request).await {
        Ok(report) => report,
        Err(e) => return (OperationResult::new(Err(e)), None),
    };
    let of_affinity = report.blocks.into_iter().find_map(|block| block.error);
    let (error, undo) = match report.outcomes.remove(&at) {
        Some(Adopted::Recorded(undo)) => (of_affinity, Some(undo)),
        Some(Adopted::Unchanged) => (of_affinity, None),
        Some(Adopted::Held) => (Some(Error::AlreadyAssigned(at)), None),
        Some(Adopted::Failed(e)) => (Some(e), None),
        other => panic!("{other:?}"),
    };
    let has_failed = error
        .as_ref()
        .is_some_and(|e| *e != Error::AlreadyAssigned(at));
    let result = OperationResult {
        owns: of_s(undo.is_some().then_some(&at)),
        // After a failure, the count stays for the next attempt.
        behind: has_failed || !report.handles_behind.is_empty(),
        ..OperationResult::new(error.map_or(Ok(Success::Done), Err))
    };
    (result, undo)
}

async fn adopt_and_undo(ipam: Lib) -> OperationResult {
    let (mut result, undo) = adopt(&ipam).await;
    let Some(undo) = undo else { return result };
    let report = ipam.without_cleanup().release_ips(&[undo]).await;
    let report = report.expect("only reads of blocks, handles and affinities fail");
    result.behind |= !report.handles_behind.is_empty();
    let undone = OperationResult::new(Ok(Success::Outcomes(report.outcomes)));
    match undone.errors().pop() {
        Some(e) if !undone.unknown => result.answer = Err(e),
        // After a lost reply, the address may be free.
        error => {
            result.owns.clear();
            result.answer = error.map_or(result.answer, Err);
        }
    }
    result.unknown |= undone.unknown;
    result
}

async fn release_handle(ipam: Lib) -> OperationResult {
    let done = ipam.release_by_handle(&HandleId::new("s")).await;
    let gone = match &done {
        Ok(HandleRelease { ips, .. }) | Err(Error::Release(HandleRelease { ips, .. }, _)) => {
            of_s(ips)
        }
        Err(_) => Vec::new(),
    };
    let behind = done.as_ref().is_ok_and(|done| done.behind.is_some());
    OperationResult {
        gone,
        behind,
        ..OperationResult::new(done.map(|done| Success::Freed(done.ips)))
    }
}

async fn reuse(ipam: Lib) -> OperationResult {
    let result = release(&ipam).await;
    if result.gone.is_empty() {
        result
    } else {
        OperationResult {
            gone: result.gone,
            behind: result.behind,
            ..assign_ip(&ipam, HELD.0, "s").await
        }
    }
}

async fn move_ip(ipam: Lib) -> OperationResult {
    let owner = OwnerRef {
        namespace: "ns".into(),
        name: "s".into(),
    };
    let done = ipam.move_ip_to_handle(ip(HELD.0), "h5", &owner, None).await;
    let owns = done.iter().map(|_| ("h5".into(), ip(HELD.0))).collect();
    OperationResult {
        owns,
        behind: matches!(done, Ok(Some(_))),
        ..OperationResult::new(done.map(|_| Success::Done))
    }
}

async fn set_owner(ipam: Lib) -> OperationResult {
    let set = [
        ("pod".into(), "target".into()),
        ("namespace".into(), "ns".into()),
    ];
    let update = OwnerUpdate {
        alternate: Side {
            set: Some(set.into()),
            ..Side::default()
        },
        ..OwnerUpdate::default()
    };
    let done = ipam.set_owner_attributes(ip(HELD.0), "s", &update).await;
    OperationResult::new(done.map(|()| Success::Done))
}

async fn release_affinity(ipam: Lib, block: &'static str) -> OperationResult {
    let conditions = ReleaseConditions {
        must_be_empty: true,
        seq: Some(BLOCK_SEQ),
        ..ReleaseConditions::default()
    };
    let owner = Owner::Host("a".into());
    let done = ipam
        .release_block_affinity(&owner, cidr(block), conditions)
        .await;
    OperationResult::new(done.map(Success::Affinity))
}

async fn release_host(ipam: Lib) -> OperationResult {
    let done = ipam.release_host("a", false).await;
    OperationResult::new(done.map(|done| Success::Host(done.blocks.into_iter().collect())))
}

async fn ensure(ipam: Lib, host: &str) -> OperationResult {
    let reserve = HostReserve {
        first: 0,
        last: 1,
        handle: "windows-reserved-ipam-handle".into(),
        note: "n".into(),
    };
    let done = ipam
        .ensure_block(&EnsureBlock::new(host).family(ipam::Family::V4, reserve))
        .await;
    OperationResult::new(done.map(|_| Success::Done).map_err(first_reason))
}

/// Removes the names of the objects that a call skipped on its way, which the model does not know.
fn first_reason(e: Error) -> Error {
    match e {
        Error::Pool(PoolError::NoQualifiedPool(why)) => {
            let first = why.split(';').next().unwrap_or_default();
            PoolError::NoQualifiedPool(first.into()).into()
        }
        e => e,
    }
}

async fn collect(ipam: Lib) -> OperationResult {
    let config = Config {
        cooldown_seconds: 60,
        ..Config::default()
    };
    let done = ipam.collect_cold(&config, cidr(BLOCK)).await;
    OperationResult::new(done.map(|collected| Success::Freed(collected.ips)))
}

async fn claim(ipam: Lib, host: &'static str) -> OperationResult {
    let done = ipam.claim_affinity(net(BLOCK), host).await;
    OperationResult::new(done.map(|done| Success::Claimed(!done.claimed.is_empty())))
}

async fn assign(ipam: Lib, args: AutoAssign, handle: &'static str) -> OperationResult {
    let got = match ipam.auto_assign(&args.handle(handle)).await {
        Ok(got) => [got.v4.unwrap_or_default(), got.v6.unwrap_or_default()],
        Err(e) => return OperationResult::new(Err(e)),
    };
    let ips = got.iter().flat_map(|family| &family.ips);
    let owns: Vec<_> = ips.map(|n| (handle.to_owned(), n.addr())).collect();
    let mut messages = got.iter().flat_map(|family| &family.messages);
    let behind = messages.any(|text| text.contains("was not lowered"));
    let [v4, v6] = got;
    let answer = Ok(Success::Assigned(owns.len(), v4.stopped.or(v6.stopped)));
    OperationResult {
        owns,
        behind,
        ..OperationResult::new(answer)
    }
}

async fn assign_ip(ipam: &Lib, at: &str, handle: &str) -> OperationResult {
    let done = ipam
        .assign_ip(&AssignIp::new(ip(at), "b").handle(handle))
        .await;
    let owns = done.iter().map(|_| (handle.to_owned(), ip(at))).collect();
    OperationResult {
        owns,
        behind: matches!(done, Ok(Some(_))),
        ..OperationResult::new(done.map(|_| Success::Done))
    }
}

async fn release(ipam: &Lib) -> OperationResult {
    let exact = RELEASED.map(|at| Release::exact(ip(at), Some("s"), HELD.1, Some(cidr(BLOCK))));
    let (outcomes, behind) = match ipam.release_ips(&exact).await {
        Ok(report) => (report.outcomes, !report.handles_behind.is_empty()),
        Err(e) => return OperationResult::new(Err(e)),
    };
    let released = |ip: &&IpAddr| outcomes[*ip] == Outcome::Released;
    OperationResult {
        gone: of_s(outcomes.keys().filter(released)),
        behind,
        ..OperationResult::new(Ok(Success::Outcomes(outcomes)))
    }
}

fn of_s<'a>(ips: impl IntoIterator<Item = &'a IpAddr>) -> Vec<(String, IpAddr)> {
    ips.into_iter().map(|ip| ("s".to_owned(), *ip)).collect()
}
