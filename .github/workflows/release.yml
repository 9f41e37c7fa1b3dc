name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  publish:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: write
      packages: write
      # For the certificate with which cosign signs.
      id-token: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          # `cargo install --git` cannot read a shallow clone.
          fetch-depth: 0
      - uses: ./.github/actions/tools
      - name: Demand an engine, without which the programs would hardly be tested
        run: |
          engine=$(e2e/machine engine)
          echo "DAPRCP_ENGINE=$engine" | tee --append "$GITHUB_ENV"
          [[ $engine != none* ]]
      - name: Test the programs, and publish the images and the chart
        run: |
          version=$(sed -n 's/^version: //p' charts/dapr/Chart.yaml)
          if [[ ! $GITHUB_REF_NAME =~ ^v"$version"(\+([1-9][0-9]*))?$ ]]; then
            echo "the tag is $GITHUB_REF_NAME, but must be v$version or v$version+<revision>" >&2
            exit 1
          fi
          revision=${BASH_REMATCH[2]}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          make publish REGISTRY="ghcr.io/${GITHUB_REPOSITORY,,}" REVISION="$revision" \
            DOWNLOADS="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
      # A published release may be immutable, and would then refuse the plugins for macOS and Windows.
      - name: Put the files into a draft of the release
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file CHANGELOG.md target/dist/*
      - if: failure() || cancelled()
        uses: ./.github/actions/failure-logs
        with:
          name: logs-of-the-release

  plugin:
    needs: publish
    strategy:
      fail-fast: false
      matrix:
        include:
          - {runner: macos-15, target: aarch64-apple-darwin, platform: darwin-arm64, program: kubectl-dapr}
          - {runner: macos-15, target: x86_64-apple-darwin, platform: darwin-amd64, program: kubectl-dapr}
          - {runner: windows-2025, target: x86_64-pc-windows-msvc, platform: windows-amd64, program: kubectl-dapr.exe}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    permissions:
      contents: write
    defaults:
      run:
        shell: bash
    env:
      ARCHIVE: kubectl-dapr-${{ matrix.platform }}.tar.gz
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Build the plugin
        run: |
          rustup toolchain install
          rustup target add ${{ matrix.target }}
          cargo build --locked --release --package cli --target ${{ matrix.target }}
          tar -czf "$ARCHIVE" LICENSE NOTICE -C target/${{ matrix.target }}/release ${{ matrix.program }}
      - name: Add it to the draft
        run: gh release upload "$GITHUB_REF_NAME" "$ARCHIVE" --clobber
        env:
          GH_TOKEN: ${{ github.token }}

  release:
    needs: plugin
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: write
    steps:
      - name: Publish the draft
        run: gh release edit "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft=false
        env:
          GH_TOKEN: ${{ github.token }}
