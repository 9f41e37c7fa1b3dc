name: tools
description: Installs what the README asks for. The runner has rustup, conda, a C compiler, Chromium and Docker.

runs:
  using: composite
  steps:
    - uses: actions/setup-go@44694675825211faa026b3c33043df3e48a5fa00 # v6.0.0
      with:
        go-version: "1.26"
        check-latest: true
        cache: false
    - shell: bash
      run: |
        # The builds need the room of these.
        sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/dotnet /usr/share/swift /opt/ghc /opt/hostedtoolcache/CodeQL
        df --human-readable .
        # The tests do not run as root, so they cannot install these themselves.
        sudo apt-get update
        sudo apt-get install --yes --no-install-recommends mmdebstrap debian-archive-keyring rsync shellcheck \
          gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
        # Three nodes need more instances of inotify, and Chromium's sandbox needs user namespaces.
        sudo sysctl --ignore fs.inotify.max_user_instances=512 kernel.apparmor_restrict_unprivileged_userns=0
        rustup toolchain install
        rustup target add aarch64-unknown-linux-gnu
        echo "$CONDA/condabin" >>"$GITHUB_PATH"
        # Files for incremental builds take gigabytes.
        echo CARGO_INCREMENTAL=0 >>"$GITHUB_ENV"
        # setup-go forbids it, but upstream's modules may ask for a later Go.
        echo GOTOOLCHAIN=auto >>"$GITHUB_ENV"
