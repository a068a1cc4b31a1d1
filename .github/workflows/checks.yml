name: Checks

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: checks-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1.95-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
        with:
          build: checks
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: logs
          path: /tmp/ipam-failure-*
          if-no-files-found: ignore

  # The tests need Linux. These are the README's commands for both programs.
  macos:
    runs-on: macos-15
    timeout-minutes: 60
    env:
      RUSTUP_TOOLCHAIN: "1.95"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - run: cargo run --bin ipam-operator -- run --load examples/leaky-cluster.yaml --fast-forward
      # The status 2 means that the example needs a person.
      - run: |
          cargo run --bin ipamctl -- doctor --from examples/full-pool.yaml > screen || test $? -eq 2
          grep "pods cannot start" screen
