//! The objects of a cluster or dump, as the commands see them.
//!
//! | module | content |
//! |---|---|
//! | `connection` | [`ClusterClient`] |
//! | `read` | `Loaded::read`, the one way to read objects, and `Read`, which says what it reads |
//! | `narrow` | its steps for a question about one address, pod, node or handle |
//! | `confirm` | the second read, which confirms leaks and findings |
//! | `unprotected` | addresses that are in use without an allocation |
//! | `model`, `scope`, `not_judged` | [`Loaded`], and what it shows or cannot show |

mod collection;
mod confirm;
mod connection;
mod model;
mod narrow;
mod not_judged;
mod read;
mod scope;
mod unprotected;
mod users;

pub(crate) use self::confirm::{basic_findings, note_changed};
pub use self::connection::ClusterClient;
pub(crate) use self::connection::has_configuration;
pub use self::model::Loaded;
pub use self::narrow::FullArgs;
pub(crate) use self::narrow::{Need, Question};
pub(crate) use self::not_judged::NotJudged;
pub use self::read::loaded;
pub(crate) use self::read::{
    About, LEAK_COUNTS, Leaks, OF_ASSIGNMENTS, Order, Read, Source, list_objects,
};
pub(crate) use self::scope::without_calico;
