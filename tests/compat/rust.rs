//! The Rust programs of all releases. `tests/compat/record` adds a line for each release.

macro_rules! release {
    ($name:ident, $items:ident, $folder:literal) => {
        #[path = $folder]
        #[allow(
            warnings,
            clippy::all,
            clippy::unwrap_used,
            reason = "the files are frozen"
        )]
        pub mod $name {
            pub mod program;
            mod $items;

            #[test]
            fn program_runs() {
                program::run().expect("the libraries must behave as they did in this release");
            }
        }
    };
}

release!(release_251a9ad, paths, "releases/251a9ad");
release!(release_0d8f45f, paths, "releases/0d8f45f");
release!(release_6dc34e5, api, "releases/6dc34e5");
release!(release_8cd50bc, api, "releases/8cd50bc");
