# What the scripts in this folder share: where builds go, and how missing tools are installed.
# Sourced, never run. Debian only: elsewhere install the packages by hand.

# The newest compiler that a fresh machine has may be too old; rustup follows rust-toolchain if there is one.
BENTENG_CACHE="${BENTENG_CACHE:-$HOME/.cache/benteng}"
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-${BENTENG_TARGET:-$BENTENG_CACHE/target}}"
export PATH="$BENTENG_CACHE/tools/bin:$HOME/.cargo/bin:$PATH"
mkdir -p "$BENTENG_CACHE"
# Compilers go by name, not by path: with other ones in each checkout, each would compile everything anew.
PATH="$PATH:$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
export CXX="${CXX:-unity-clang++}"

as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi
}

# need_packages PACKAGE...: installs those Debian packages that are not there.
need_packages() {
  local missing=() package
  for package in "$@"; do
    dpkg-query -W -f='${Status}' "$package" 2>/dev/null | grep -q '^install ok installed' || missing+=("$package")
  done
  [ ${#missing[@]} = 0 ] && return 0
  command -v apt-get >/dev/null || { echo "please install: ${missing[*]}" >&2; return 1; }
  echo "installing Debian packages: ${missing[*]}"
  as_root apt-get update -qq
  # Tests run what they need themselves: no daemon is to start by being installed.
  local policy=/usr/sbin/policy-rc.d code=0
  if [ -e "$policy" ]; then policy=; else printf '#!/bin/sh\nexit 101\n' | as_root install -m 755 /dev/stdin "$policy"; fi
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null || code=$?
  [ -z "$policy" ] || as_root rm "$policy"
  return "$code"
}

# need_build_tools: what compiling the binary takes (RocksDB is C++, its bindings need libclang).
need_build_tools() {
  local packages=()
  command -v cc >/dev/null && command -v c++ >/dev/null || packages+=(build-essential)
  command -v clang >/dev/null || packages+=(clang)
  command -v pkg-config >/dev/null || packages+=(pkg-config)
  command -v curl >/dev/null || packages+=(curl)
  find /usr/lib -name 'libclang*.so*' -print -quit 2>/dev/null | grep -q . || packages+=(libclang-dev)
  need_packages ca-certificates "${packages[@]}"
  if ! command -v cargo >/dev/null; then
    need_packages rustup || { echo "please install Rust 1.100 or newer: https://rustup.rs" >&2; return 1; }
    rustup default stable
  fi
}

# need_cargo_tool COMMAND CRATE VERSION: installs a cargo subcommand into the cache. Unoptimized: it works for seconds.
need_cargo_tool() {
  cargo "$1" --version >/dev/null 2>&1 && return 0
  echo "building $2 $3 (once; kept in $BENTENG_CACHE/tools)"
  CARGO_TARGET_DIR="$BENTENG_CACHE/tools/target" CARGO_PROFILE_DEV_DEBUG=false \
    cargo install --debug --quiet --locked "$2" --version "$3" --root "$BENTENG_CACHE/tools"
  rm -rf "$BENTENG_CACHE/tools/target"
}

# copy_dependencies FOLDER: a new target folder begins with what tools/test has compiled. Not with our own crates: they
# are most of the bytes, and whoever needs a folder of its own compiles them otherwise.
copy_dependencies() {
  [ ! -d "$1/debug" ] && [ -d "$CARGO_TARGET_DIR/debug/build" ] || return 0
  mkdir -p "$1/debug/build"
  find "$CARGO_TARGET_DIR/debug/build" -mindepth 1 -maxdepth 1 ! -name 'benteng*' \
    -exec cp -a --reflink=auto --target-directory="$1/debug/build" {} +
}

# Clients of the tests and of benches/lake, pinned. One folder per list, so that a change of the list never meets a run
# that still uses the old one.
VENV="$BENTENG_CACHE/venv-$(sha256sum "$(dirname "${BASH_SOURCE[0]}")/../tests/requirements.txt" | cut -c1-12)"

# fill_once FOLDER COMMAND...: runs the command that fills the folder, unless one has done so. Two runs on one machine
# wait for each other; a folder that was not finished is made anew.
fill_once() {
  (
    flock 9
    [ ! -e "$1/complete" ] || exit 0
    rm -rf "$1"
    "${@:2}" && touch "$1/complete"
  ) 9>"$1.lock"
}

# need_clients: installs them into $VENV.
need_clients() {
  need_packages python3 python3-venv && fill_once "$VENV" install_clients
}
install_clients() {
  python3 -m venv "$VENV" && "$VENV/bin/pip" install --quiet --disable-pip-version-check \
    --requirement "$(dirname "${BASH_SOURCE[0]}")/../tests/requirements.txt"
}

# need_trino: installs Trino with its Java from conda-forge into $TRINO, 1.4 GB, if micromamba is there.
TRINO_VERSION=434
TRINO="$BENTENG_CACHE/trino-$TRINO_VERSION"
need_trino() {
  command -v micromamba >/dev/null || { echo "micromamba is not here to install Trino"; return 1; }
  fill_once "$TRINO" \
    micromamba create --yes --quiet --prefix "$TRINO" --channel conda-forge "trino-server=$TRINO_VERSION"
}

# lint_while_building: clippy looks at our crates while they are compiled. `cargo clippy` would compile every dependency
# a second time, for nothing but its types. Only for builds that are tested, not for those that serve.
lint_while_building() {
  command -v clippy-driver >/dev/null || { echo "please install clippy: rustup component add clippy" >&2; return 1; }
  export RUSTC_WORKSPACE_WRAPPER=test-rustc
}
