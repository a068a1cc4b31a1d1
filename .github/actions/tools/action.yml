name: Tools
description: Adds to a container with Debian and Rust what the tests and tests/tools/install need, and keeps the installed programs and Cargo's files.

inputs:
  build:
    description: Name of the build whose compiled dependencies are kept. Empty keeps none.
    default: ""

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update -qq
        # Only `tests/run rest` installs Chromium and jq itself, but parts of the long tier start them too.
        apt-get install -y -qq --no-install-recommends chromium fonts-dejavu-core jq python3-pip python3-venv
        # Without this, rust-toolchain.toml would replace the container's version by the newest.
        echo "RUSTUP_TOOLCHAIN=$RUST_VERSION" >> "$GITHUB_ENV"
        rustup component add --toolchain "$RUST_VERSION" clippy rustfmt
    - uses: actions/setup-go@v6
      with:
        go-version-file: tests/tools/go.mod
        cache: false
    # The test of the dashboards cannot load its packages with the Node.js 18 of Debian.
    - uses: actions/setup-node@v6
      with:
        node-version: "^20.19"
        package-manager-cache: false
    - uses: actions/cache@v5
      with:
        path: ~/.cache/ipam-tools/programs
        key: tools-${{ hashFiles('tests/tools/install', 'tests/tools/go.*', 'tests/rigs/panels/package-lock.json') }}
        restore-keys: tools-
    - if: inputs.build != ''
      uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.build }}-${{ hashFiles('tests/tools/optimised.toml') }}
        cache-on-failure: true
