name: test

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          # Tests build the last release, and read its manual.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      # `.ci/run` builds in a copy of the checkout inside this cache, where unchanged files keep their times.
      - uses: actions/cache@9255dc7a253b0ccc959486e2bca901246202afeb # v5.0.1
        with:
          path: |
            ~/.cache/dapr-control-plane
            ~/.cache/go-build
            ~/.cargo/registry
          key: test-${{ hashFiles('Cargo.*', 'rust-toolchain.toml', 'e2e/**/*.sum', 'crates/provision/src/conda.rs') }}
          restore-keys: test-
      # Runs the checks and the short tests, those of the cluster on kind with the runner's Docker.
      - run: .ci/run
        env:
          # `long-tests.yml` tries the chart's default sidecar.
          DAPRCP_SIDECAR: "1.18"
      - if: failure() || cancelled()
        uses: ./.github/actions/failure-logs
        with:
          name: logs
