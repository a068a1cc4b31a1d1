//! Limits on input, far above real use. `docs/dumps.md` lists them.

/// Length of the text of one object or configuration file, and of one line. etcd stores 1.5 MiB.
pub(crate) const OBJECT: usize = 16 << 20;

/// Number of keys and values in one object. Parsers need up to 700 bytes for each.
pub(crate) const VALUES: usize = 500_000;

/// Depth of lists and mappings. The time of the YAML parser is quadratic in it.
pub(crate) const NESTING: usize = 100;

/// Factor by which aliases may enlarge a text.
pub(crate) const ALIASES: usize = 50;

/// Factor by which a file may expand. Dumps reach 100, and deflate 1 030.
pub(crate) const EXPANSION: u64 = 500;

/// Length to which any file may expand, and that of a zip archive inside another packing, which
/// has to be in memory.
pub(crate) const ALWAYS_ALLOWED: u64 = 64 << 20;

/// Number of packings inside each other; `.tar.gz` is two.
pub(crate) const PACKINGS: usize = 6;

/// Length of a report, which is read as a whole. One for a million addresses has a fourth of this.
pub(crate) const REPORT: u64 = 2 << 30;

/// Returns the message for a text that is longer than [`OBJECT`].
pub(crate) fn too_long() -> String {
    format!(
        "the text that starts here is longer than {} MiB, the limit for one object",
        OBJECT >> 20
    )
}

/// Returns the message for more than [`VALUES`].
pub(crate) fn too_many() -> String {
    format!("the object has more than {VALUES} keys and values, which is the limit")
}

/// Returns the message for more than [`NESTING`].
pub(crate) fn too_deep() -> String {
    format!("the nesting is deeper than {NESTING} levels, which is the limit")
}

/// Returns the message for aliases that exceed [`ALIASES`] or [`OBJECT`].
pub(crate) fn too_aliased() -> String {
    format!(
        "aliases expand the text beyond the limit of {ALIASES} times its length or {} MiB",
        OBJECT >> 20
    )
}
