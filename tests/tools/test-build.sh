# shellcheck shell=bash
# The scripts that build with the profile `test` source this file, so that they share one build.
# .cargo/config.toml does not name the wrapper, because `cargo build` would then need bash.
export RUSTC_WORKSPACE_WRAPPER=$PWD/tests/tools/rustc-wrapper
