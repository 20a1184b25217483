# Runs the gate for each push and pull request, and before a release. The test data is not public, so its tests skip.
name: Gate

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
    inputs:
      script:
        description: The script in .ci that runs instead of the gate
        type: string
        default: run
      minutes:
        description: Its time limit
        type: number
        default: 100

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes || 100 }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the toolchain of rust-toolchain.toml
        run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
      # The runner's own versions of these change from week to week. The other compilers are those of its Ubuntu release.
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
          cache: pip
          cache-dependency-path: tests/requirements*.txt
      - uses: actions/setup-go@v6
        with:
          go-version: "1.19"
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "17"
      - uses: actions/setup-node@v6
        with:
          node-version: "20"
      - run: npm install --global typescript@4.8.4
      - name: Allow the user namespaces that the sandbox needs
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Let root use the checkout
        run: sudo git config --system --add safe.directory "$PWD"
      # The runner's home has mode 750, and some tests start the programs below it as other users.
      - name: Let other users reach the checkout
        run: chmod o+x "$HOME"
      # As root, the gate installs its prerequisites, and also tests as an ordinary user.
      - name: Run the tests
        env:
          SCRIPT: ${{ inputs.script || 'run' }}
        run: |
          # pip uses a cache only if it belongs to the same user.
          mkdir -p ~/.cache/pip
          sudo chown -R root ~/.cache/pip
          sudo env CI=true "PATH=$PATH" "RUSTUP_HOME=$(rustup show home)" "CARGO_HOME=$HOME/.cargo" \
            "PIP_CACHE_DIR=$HOME/.cache/pip" "UV_CACHE_DIR=$HOME/.cache/pip/uv" bash ".ci/$SCRIPT" --without shared-data
      - name: Return the caches to the user who saves them
        run: sudo chown -R "$USER" ~/.cargo ~/.cache/pip target
