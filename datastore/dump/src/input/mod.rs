//! The one way in for dumps, configuration files, reports and logs.
//!
//! Each layer streams, and knows only the one before it:
//!
//! | layer | module | turns |
//! |---|---|---|
//! | where | `files` | paths, folders and standard input into files |
//! | packing | `packing` | gzip, tar and zip into their members |
//! | encoding | `encoding` | UTF-16 into UTF-8 |
//! | syntax | `split`, `parse` | YAML and JSON into the texts of objects, and these into values |
//!
//! The module uses no other part of the crate, so that the fuzzer in `tests/splitters` can compile
//! it alone.

pub(crate) mod disguise;
mod encoding;
pub(crate) mod error;
pub(crate) mod files;
mod lenient;
pub(crate) mod limits;
mod logs;
pub(crate) mod noise;
pub(crate) mod packing;
pub(crate) mod parse;
pub(crate) mod piece;
pub(crate) mod split;
pub(crate) mod stream;
mod whole;
mod yaml;

pub use self::logs::read_log;
pub(crate) use self::whole::read_config;
pub use self::whole::{JsonText, read_json};
