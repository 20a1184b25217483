# Checks the dependencies for known vulnerabilities. A new advisory can appear without any change here, so this is no part
# of the gate.
name: Advisories

on:
  schedule:
    - cron: "17 5 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the toolchain of rust-toolchain.toml
        run: rustup toolchain install
      - name: Install the gate's linters
        run: bash .ci/install "$RUNNER_TEMP" linters
      - run: PATH="$PATH:$RUNNER_TEMP/linters/bin" cargo deny check advisories
