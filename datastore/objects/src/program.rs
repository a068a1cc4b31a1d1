//! Version and revision of the running program.
//!
//! Only `main` is compiled with the revision, so that a new commit compiles no library again.

use std::sync::OnceLock;

/// Version of the programs, which all crates share.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

struct Build {
    revision: Option<&'static str>,
    description: String,
}

static BUILD: OnceLock<Build> = OnceLock::new();

/// Records the revision at the start of `main`. Further calls have no effect.
pub fn set_revision(revision: Option<&'static str>) {
    let detail = revision.unwrap_or("unknown revision: built without git");
    BUILD.get_or_init(|| Build {
        revision,
        description: format!("{VERSION} ({detail})"),
    });
}

/// Returns the revision, or `unknown`.
pub fn revision() -> &'static str {
    let revision = BUILD.get().and_then(|build| build.revision);
    revision.unwrap_or("unknown")
}

/// Returns version and revision as text for people.
pub fn version_and_revision() -> &'static str {
    BUILD.get().map_or(VERSION, |build| &build.description)
}
