# Builds and tests the artifacts of a release (docs/internals/releases.md), and keeps them with the run.
# It publishes nothing, and fails unless the sources have passed the qualification (docs/internals/qualification.md).
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      # The tests create namespaces.
      image: rust:1.95-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      - uses: mamba-org/setup-micromamba@v2
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install --yes --no-install-recommends iproute2 procps strace \
            libcap2-bin libstdc++6-arm64-cross qemu-user
          rustup target add aarch64-unknown-linux-gnu
      - name: Build
        env:
          NODEJS_ORG_MIRROR: https://nodejs.org/dist
        run: npm run release -- --qualified
      - name: Test
        env:
          RELEASE: .build/release
          LONG: "1"
        run: npm test -- test/e2e/release/archive.test.ts test/e2e/release/image.test.ts test/e2e/release/arm64.test.ts
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: .build/release/
          include-hidden-files: true
          if-no-files-found: error
          compression-level: 0
