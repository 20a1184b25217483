# Runs the gate for each push and pull request, and before a release. The test data is not public, so its tests skip.
name: Gate

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of earlier releases come from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Install the toolchain of rust-toolchain.toml
        run: rustup toolchain install
      - name: Allow the user namespaces that the sandbox needs
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Let root use the checkout
        run: sudo git config --system --add safe.directory "$PWD"
      # As root, the gate installs its prerequisites, and also tests as an ordinary user.
      - run: sudo env CI=true "PATH=$PATH" "RUSTUP_HOME=$(rustup show home)" bash .ci/run --without shared-data
