//! Addresses that pods and tunnels use without having them allocated, and their adoption.
//!
//! | step | reads | result |
//! |---|---|---|
//! | [`survey`] | a cache | the addresses that are not allocated to their one user |
//! | [`confirm`] | their blocks and users | those that still are, for an alarm |
//! | [`review`] | only their users | the same, for the findings of an audit |
//! | [`plan`] | all blocks, handles, pods and nodes | the same, with a handle for each adoptable one |
//! | [`adopt`] | the same, and the users again afterwards | what was written |
//!
//! `case` decides whether an address is adopted, `handles` chooses its handle, and `procedure`
//! writes and undoes the adoption. The order of the writes is in `ipam::adopt`. The pods of other
//! plugins are recognised by node in `ipam::audit`, and by pod in `ipam_objects::facts`.
//!
//! # Guarantees
//!
//! * An address is adopted only if two reads show that it has no owner and the same user, and the
//!   second one shows that a container of the pod runs, and that nobody else reports the address.
//! * An allocation gets the handle of the CNI plugin only if that is the handle of the running
//!   sandbox. The release of any other sandbox cannot free it.
//! * An allocation whose sandbox has ended during the adoption is undone. If that fails, it is an
//!   ordinary leak.
//!
//! # Assumptions
//!
//! The caller lets [`SETTLED`] pass between the first read and the second.

mod case;
mod current;
mod handles;
mod holder;
mod procedure;
mod review;
mod second_read;
mod survey;
mod users;

use std::time::Duration;

pub use self::case::{Case, PodUser, Unadoptable, User, UserKind};
pub use self::procedure::{Adopted, BlockResult, Outcome, Report, adopt};
pub use self::review::{FindingReview, Reviewed, review};
pub use self::second_read::{confirm, plan};
pub use self::survey::{
    Survey, case_in_any_pool, case_of, case_of_finding, is_lost_in_use, needs_rows, pool_of,
    survey, survey_of,
};
pub use self::users::{Found, MAX_READ_BY_NAME, Users, Wanted};

/// Time within which the kubelet usually reports the end of a sandbox.
pub const SETTLED: Duration = Duration::from_secs(5);
