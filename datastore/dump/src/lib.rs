//! Files: the output of `kubectl get -o yaml` as a store and back, configuration files and reports.
//!
//! Input is read object by object, so a dump is never held in memory as a whole. Saving reads the
//! input again and replaces or drops the rows that changed.
//!
//! This crate has no stable interface. Other projects use `ipam-datastore`, which re-exports the
//! stable part.
//!
//! | item | content |
//! |---|---|
//! | [`input`] | folders, archives, encodings and syntax of all files that are read |
//! | [`load()`], [`Loader`] | objects become a [`Dump`], which knows what it may lack |
//! | [`save()`] | a dump with its changes |
//! | [`config_file`] | the text of the operator's configuration file |
//! | [`files`] | writing of files, never onto an input |
//! | [`Workers`] | threads that work on the parts of a dump |

mod batch;
mod bundle;
mod collection;
mod complete;
pub mod config_file;
mod error;
pub mod files;
mod groups;
pub mod input;
mod load;
mod loaded;
mod mark;
mod notes;
mod objects;
mod packed;
mod places;
mod rows;
mod save;
mod source;
mod workers;

pub use self::collection::Collection;
pub use self::complete::CompleteKind;
pub use self::error::DumpError;
pub use self::load::{Loader, load, load_facts, read_core_objects};
pub use self::loaded::{Dump, replace_row};
pub use self::mark::Mark;
pub use self::notes::{Notes, Topic, notes_with_topics};
pub use self::packed::Packed;
pub use self::rows::{DumpRows, with_owners_only_of};
pub use self::save::save;
pub use self::source::Input;
pub use self::workers::Workers;
