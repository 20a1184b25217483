# Builds and checks a release for both processors. A tag also publishes it, wherever the repository's owner has provided
# credentials. docs/contributing/publishing.md has the steps, and the logic is in deploy/release.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

# The workflow's own token can publish nothing.
permissions:
  contents: read

jobs:
  gate:
    uses: ./.github/workflows/gate.yml

  sweeps:
    uses: ./.github/workflows/sweeps.yml

  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the toolchain of rust-toolchain.toml
        run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: deploy/release/build.sh
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - name: Allow the user namespaces that the sandbox needs
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: deploy/release/check.sh
      - uses: actions/upload-artifact@v7
        with:
          name: dist-${{ runner.arch }}
          path: |
            dist/*
            !dist/SHA256SUMS
          if-no-files-found: error

  publish:
    if: github.event_name == 'push'
    needs: [gate, sweeps, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: dist
          merge-multiple: true
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: python3 -m pip install 'twine>=7,<8'
      - run: deploy/release/publish.sh
        env:
          PYPI_TOKEN: ${{ secrets.PYPI_TOKEN }}
          GH_TOKEN: ${{ secrets.RELEASE_TOKEN }}
          IMAGE: ${{ vars.IMAGE }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
