# Runs all sweeps each week, and before a release. They need the gate's host, so this reuses its workflow.
name: Sweeps

on:
  schedule:
    - cron: "17 1 * * 6"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  sweeps:
    uses: ./.github/workflows/gate.yml
    with:
      script: sweep
      minutes: 360
