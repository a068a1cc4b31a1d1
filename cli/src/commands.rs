//! One module for each command.

pub(crate) mod adopt;
pub mod check;
pub(crate) mod collect;
pub(crate) mod completion;
pub(crate) mod configure;
pub(crate) mod diff;
pub(crate) mod doctor;
pub(crate) mod drain;
pub(crate) mod explain;
pub(crate) mod history;
pub(crate) mod lock;
pub(crate) mod release;
pub mod repair;
pub(crate) mod room;
pub mod show;
pub(crate) mod simulate;
pub(crate) mod split;
pub(crate) mod status;
pub(crate) mod stuck;
pub(crate) mod top;
pub(crate) mod version;
