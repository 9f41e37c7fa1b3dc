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
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          # Tests read files that earlier releases wrote.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      # Runs the checks and the short tests, those of the cluster on kind with the runner's Docker.
      - run: .ci/run
        env:
          DAPRCP_PULL: auto
          # Files for incremental builds take gigabytes, and the runner keeps none.
          CARGO_INCREMENTAL: "0"
