//! The Rust programs of all releases. `tests/compat/record` adds each release.

#![allow(
    warnings,
    clippy::all,
    clippy::unwrap_used,
    reason = "the files are frozen or generated"
)]

// The `api.rs` of a release repeats nearly all checks of its predecessor. So only the newest is
// kept, and `earlier_api.rs` has the earlier checks that it lacks.
#[rustfmt::skip]
#[path = "releases/6c26e77/api.rs"]
mod api;
#[rustfmt::skip]
mod earlier_api;

macro_rules! release {
    ($name:ident, $($items:ident,)? $folder:literal) => {
        #[path = $folder]
        pub mod $name {
            pub mod program;
            $(mod $items;)?

            #[test]
            fn program_runs() {
                program::run().expect("the libraries must behave as they did in this release");
            }
        }
    };
}

release!(release_251a9ad, paths, "releases/251a9ad");
release!(release_0d8f45f, paths, "releases/0d8f45f");
release!(release_6dc34e5, "releases/6dc34e5");
release!(release_8cd50bc, "releases/8cd50bc");
release!(release_7c01091, "releases/7c01091");
release!(release_72cbb22, "releases/72cbb22");
release!(release_08f7333, "releases/08f7333");
release!(release_aa6a425, "releases/aa6a425");
release!(release_fa659d7, "releases/fa659d7");
release!(release_4db80ea, "releases/4db80ea");
release!(release_c7daa43, "releases/c7daa43");
release!(release_09bb50c, "releases/09bb50c");
release!(release_ea94f9e, "releases/ea94f9e");
release!(release_f44e3f4, "releases/f44e3f4");
release!(release_6c26e77, "releases/6c26e77");
