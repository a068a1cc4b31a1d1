# shellcheck shell=bash disable=SC2034
# The scripts that build tests source this file, and pass `test_build` to Cargo.
#
# TEST_BUILD=quick      the build of a plain `cargo test`, which shares libraries with `cargo run`
# TEST_BUILD=optimised  compiles three times as long, but simulations and servers need its speed
case ${TEST_BUILD:-optimised} in
  quick) test_build=() ;;
  optimised) test_build=(--config "$PWD/tests/tools/optimised.toml") ;;
  *)
    echo "TEST_BUILD is \"$TEST_BUILD\", but must be quick or optimised" >&2
    exit 2
    ;;
esac
