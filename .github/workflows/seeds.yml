# Runs the simulator on new seeds every night. The output has the commands that repeat each failure.
name: New seeds

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v4
      - run: rustup default 1.100
      - run: cargo xtask seeds 120
