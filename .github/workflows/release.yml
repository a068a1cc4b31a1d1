name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  macos:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    env:
      RUSTUP_TOOLCHAIN: "1.95"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - run: release/macos
        timeout-minutes: 90
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.runner }}
          path: target/macos
          if-no-files-found: error

  release:
    needs: macos
    # If a job for macOS has failed, the release lacks only its package.
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    permissions:
      contents: write
      packages: write
    container:
      image: rust:1.95-bookworm
      # buildah mounts file systems, and cannot keep its layers on the one of the container.
      options: --init --privileged --volume /var/lib/containers
    env:
      REGISTRY: ${{ vars.REGISTRY }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # What is published is built from scratch, so this workflow names no build to keep.
      - uses: ./.github/actions/tools
      - run: .ci/run
      - run: tests/run long variants explorer
      - run: |
          apt-get install -y -qq gh
          tests/tools/install --image-packages >> "$GITHUB_PATH"
      - uses: actions/download-artifact@v7
        continue-on-error: true
        with:
          pattern: macos-*
          merge-multiple: true
          path: target/macos
      - run: release/build "$GITHUB_REF_NAME"
      - run: release/publish
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
