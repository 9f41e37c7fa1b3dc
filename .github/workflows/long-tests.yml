name: long-tests

on:
  schedule:
    # Every night with the sidecar for which the tests were written.
    - cron: "17 1 * * *"
    # Once a week with the published image of the chart's default sidecar.
    - cron: "17 9 * * 0"
  workflow_dispatch:
    inputs:
      default-sidecar:
        description: Use the chart's default sidecar
        type: boolean

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {target: e2e, shard: 1/1}
          - {target: test-compat, shard: 1/4}
          - {target: test-compat, shard: 2/4}
          - {target: test-compat, shard: 3/4}
          - {target: test-compat, shard: 4/4}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    env:
      DAPRCP_SIDECAR: "1.18"
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          # Tests build the last release, and read its manual.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      # All shards share one cache, because a repository may keep only 10 GB. It has what takes long and rarely changes.
      - uses: actions/cache@9255dc7a253b0ccc959486e2bca901246202afeb # v5.0.1
        if: matrix.target == 'test-compat'
        with:
          path: |
            ~/.cache/go-build
            ~/.cargo/registry
            target/cluster
          key: long-tests-${{ hashFiles('Cargo.*', 'rust-toolchain.toml', 'e2e/**/*.sum') }}
          restore-keys: long-tests-
      - uses: actions/cache@9255dc7a253b0ccc959486e2bca901246202afeb # v5.0.1
        if: matrix.target == 'test-compat'
        with:
          path: ~/.cache/dapr-control-plane/former-control-plane-*
          key: former-${{ strategy.job-index }}-${{ hashFiles('rust-toolchain.toml', 'e2e/programs/src/former.rs') }}
      - name: Demand the chart's default sidecar
        if: github.event.schedule == '17 9 * * 0' || inputs.default-sidecar
        run: |
          sed -n 's/^appVersion: /DAPRCP_SIDECAR=/p' charts/dapr/Chart.yaml >>"$GITHUB_ENV"
      - run: make ${{ matrix.target }} SHARD=${{ matrix.shard }}
      - if: failure() || cancelled()
        uses: ./.github/actions/failure-logs
        with:
          name: logs-${{ strategy.job-index }}
