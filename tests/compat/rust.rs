//! The Rust programs of all releases. `tests/compat/record` adds a line for each release.

macro_rules! release {
    ($name:ident, $folder:literal) => {
        #[path = $folder]
        #[allow(
            warnings,
            clippy::all,
            clippy::unwrap_used,
            reason = "the files are frozen"
        )]
        pub mod $name {
            mod paths;
            pub mod program;

            #[test]
            fn program_runs() {
                program::run().expect("the libraries must behave as they did in this release");
            }
        }
    };
}

release!(release_251a9ad, "releases/251a9ad");
release!(release_0d8f45f, "releases/0d8f45f");
