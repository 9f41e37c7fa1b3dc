name: tools
description: Installs what the README asks for. The runner has rustup, conda, a C compiler and Docker.

runs:
  using: composite
  steps:
    - uses: actions/setup-go@44694675825211faa026b3c33043df3e48a5fa00 # v6.0.0
      with:
        go-version: stable
        cache: false
    - shell: bash
      run: |
        # The builds need the room of these.
        sudo rm -rf /usr/local/lib/android /usr/share/dotnet /opt/ghc
        sudo apt-get update
        sudo apt-get install --yes mmdebstrap debian-archive-keyring
        rustup toolchain install
        echo "$CONDA/condabin" >>"$GITHUB_PATH"
