name: CI

on:
  push:
    branches: [main]
  pull_request:
  # These two run the full tier.
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      # The scripts install Debian packages. The Rust version is fixed because each one adds lints.
      image: rust:1.100-bookworm
      # The network tests create namespaces and TUN devices, and are skipped without the privilege.
      options: --privileged --init
    env:
      RUST_BACKTRACE: "1"
      TIER: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '--full' || '' }}
    steps:
      - uses: actions/checkout@v4
        with:
          # The compatibility checks refer to earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - name: Set up
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add rustfmt clippy
      - name: Lint
        run: scripts/lint.sh $TIER
      - name: Test
        run: scripts/test.sh $TIER

  aarch64:
    name: aarch64 (emulated)
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: rust:1.100-bookworm
      options: --init
    env:
      RUST_BACKTRACE: "1"
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Test
        run: scripts/aarch64.sh
