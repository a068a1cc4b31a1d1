name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # A newcomer's first commands, with the newest Rust. The other workflows run these tests with the
  # oldest supported version and an optimised build.
  readme:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      RUSTUP_TOOLCHAIN: stable
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - run: cargo run --bin ipam-operator -- run --load examples/leaky-cluster.yaml --fast-forward
      - run: tests/run quick

  parts:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        working-directory: tests/long
        # The runners of GitHub have neither cgroup v1 for `nodes`, nor Calico's programs for `traffic`.
        run: echo "names=$(jq -cn '$ARGS.positional - ["nodes", "traffic"]' --args -- *)" >> "$GITHUB_OUTPUT"

  long:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.95-bookworm
      # buildah mounts file systems.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
        with:
          build: long-${{ matrix.part }}
      - if: matrix.part == 'matrix'
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: tests/run long "$PART"
        env:
          PART: ${{ matrix.part }}
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: logs-${{ matrix.part }}
          path: /tmp/ipam-failure-*
          if-no-files-found: ignore
