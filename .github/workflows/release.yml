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
    timeout-minutes: 120
    permissions:
      contents: write
      packages: write
      # For the certificate with which cosign signs.
      id-token: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - name: Install the compiler for arm64
        run: |
          sudo apt-get install --yes gcc-aarch64-linux-gnu libc6-dev-arm64-cross
          rustup target add aarch64-unknown-linux-gnu
      - name: Publish the images and the chart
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
      - name: Publish the files
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file CHANGELOG.md target/dist/*
