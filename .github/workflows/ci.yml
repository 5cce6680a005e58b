# Runs the parts of .ci/run, and the tests on other systems.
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
      image: rust:1.100-bookworm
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
          node-version: 26
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: |
          git config --global --add safe.directory "$PWD"
          rustup component add clippy rustfmt
      # .ci/run decides which entries are still valid.
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/driftless-ci
            ~/.cache/go-build
          key: ci-${{ matrix.part }}-${{ github.sha }}
          restore-keys: ci-${{ matrix.part }}-
      - run: .ci/run ${{ matrix.part }}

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
      - run: rustup default 1.100
      - run: cargo test --locked --no-fail-fast ${{ matrix.packages }}
