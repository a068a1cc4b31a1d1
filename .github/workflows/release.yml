name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    permissions:
      contents: write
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
      - run: tests/run
      - run: |
          apt-get install -y -qq gh
          tests/tools/install --image-packages >> "$GITHUB_PATH"
      - run: release/build "$GITHUB_REF_NAME"
      - run: release/publish
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
