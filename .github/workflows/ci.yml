# Runs the parts of .ci/run, builds with the oldest supported compiler, and runs the tests on other systems.
name: CI

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  checks:
    strategy:
      fail-fast: false
      matrix:
        part: [default, consensus, simulations, processes, clients, compatibility, delivery]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests of the packages start systemd and containers, and need root.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      # The tests build the earlier releases from the history.
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v5
        with:
          go-version-file: checks/interop/etcd/go.mod
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: |
          git config --global --add safe.directory "$PWD"
          rustup component add clippy rustfmt
          apt-get update && apt-get install --yes python3-venv
      # .ci/run decides which entries are still valid.
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/driftless-ci
            ~/.cache/go-build
          key: ci-${{ matrix.part }}-${{ github.sha }}
          restore-keys: ci-${{ matrix.part }}-
      - run: .ci/run ${{ matrix.part }}

  oldest-compiler:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install --profile minimal "$version"
          cargo "+$version" check --locked --workspace

  # The tests on real machines of the other systems. .ci/run only compiles for them, or emulates them.
  systems:
    strategy:
      fail-fast: false
      matrix:
        include:
          - runner: macos-15
            packages: --workspace
          - runner: ubuntu-24.04-arm
            packages: --workspace
          - runner: windows-2025
            packages: -p driftless -p driftless-sim -p driftless-tls -p accounts -p failover -p locks
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: cargo test --locked --no-fail-fast ${{ matrix.packages }}
