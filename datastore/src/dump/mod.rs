//! The output of `kubectl get -o yaml` as a store, and back.
//!
//! Input is read object by object, so a dump is never held in memory as a whole. Saving reads the
//! input again and replaces or drops the rows that changed.

mod batch;
mod bundle;
mod complete;
mod error;
mod groups;
mod input;
mod load;
mod loaded;
mod mark;
mod objects;
mod packed;
mod places;
mod rows;
mod save;
mod workers;

pub use self::complete::CompleteKind;
pub use self::error::DumpError;
pub use self::input::Input;
pub(crate) use self::load::Loader;
pub use self::load::{load, load_facts};
pub use self::loaded::Dump;
pub(crate) use self::loaded::replace_row;
pub(crate) use self::mark::Mark;
pub(crate) use self::packed::Packed;
pub use self::rows::DumpRows;
pub use self::save::save;
pub use crate::compat::dump::*;
