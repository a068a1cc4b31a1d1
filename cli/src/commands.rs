//! One module for each command.

pub mod adopt;
pub mod check;
pub mod collect;
pub mod completion;
pub mod configure;
pub mod diff;
pub mod doctor;
pub mod drain;
pub mod explain;
pub mod history;
pub mod lock;
pub mod release;
pub mod repair;
pub mod room;
pub mod show;
pub mod simulate;
pub mod split;
pub mod status;
pub mod stuck;
pub mod top;
pub mod version;
