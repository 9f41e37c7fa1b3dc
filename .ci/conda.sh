# shellcheck shell=bash
# For scripts that need a program from conda-forge. It does what crates/provision/src/conda.rs does, without a compiler.

# Puts the package $1 in version $2 on the PATH.
provide() {
  # The same folder as in crates/provision/src/cache.rs.
  local cache=${DAPRCP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/dapr-control-plane}
  local prefix=$cache/$1-$2 client
  if [[ ! -e $prefix/complete ]]; then
    client=$(command -v micromamba || command -v mamba || command -v conda) || {
      echo "micromamba is missing (mamba or conda also work): it installs $1" >&2
      exit 1
    }
    echo "installing $1 $2 from conda-forge"
    rm -rf "$prefix"
    CONDA_PKGS_DIRS=$cache/conda-packages CONDA_REGISTER_ENVS=false \
      "$client" create --quiet --yes --override-channels --channel=conda-forge --prefix "$prefix" "$1=$2"
    touch "$prefix/complete"
  fi
  PATH=$prefix/bin:$PATH
}
