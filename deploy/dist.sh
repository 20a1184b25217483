#!/usr/bin/env bash
# Builds `coordinator` and `worker` as static binaries that depend only on the kernel, so they run on old distributions,
# on musl systems and in empty containers. The binaries and their checksums are written to dist/, named
# PROGRAM-VERSION-PROCESSOR-linux. With `--wheel`, the script also uses `pip` to build a Python package of them, which
# installs on any Linux with glibc 2.17 or later. The processor is this host's, unless an argument names another.
#
# The C library is linked statically. It is glibc rather than musl, because Rust's glibc target is installed wherever
# Rust is, and glibc's memory functions and allocator are faster. `deploy/names.c` explains the workaround that this
# needs.
set -euo pipefail
cd "$(dirname "$0")/.."
. deploy/script.sh

processor="$(uname -m)" wheel=
for argument in "$@"; do
  case $argument in
    --wheel) wheel=yes ;;
    x86_64 | aarch64) processor="$argument" ;;
    *) fail "invalid argument \`$argument\`" "\`deploy/dist.sh [--wheel] [x86_64|aarch64]\`" ;;
  esac
done
target="$processor-unknown-linux-gnu"
host="$(rustc -vV | sed -n 's/^host: //p')"
[[ $host == *-linux-gnu ]] || fail "Rust's host here is \`$host\`" "build on Linux with glibc; the programs run on any"

compiler=cc
if [[ $target != "$host" ]]; then
  compiler="$processor-linux-gnu-gcc"
  command -v "$compiler" >/dev/null ||
    fail "there is no \`$compiler\`" "Debian has it in \`gcc-${processor/_/-}-linux-gnu\`"
  [[ -d $(rustc --print target-libdir --target "$target") ]] ||
    fail "Rust has no library for \`$target\`" "\`rustup target add $target\`"
  export "CARGO_TARGET_${processor^^}_UNKNOWN_LINUX_GNU_LINKER=$compiler"
fi

# Use a fixed path: it is part of the compiler flags, and changing the flags triggers a full rebuild.
mkdir -p "$target_dir/$target"
made="$(realpath "$target_dir/$target")"
"$compiler" -O2 -Wall -Werror -c deploy/names.c -o "$made/names.o"
echo 'int main(void) { return 0; }' | "$compiler" -static -x c - -o "$made/empty" 2>/dev/null ||
  fail "the C library is not here as a static one" "Debian has it in \`libc6-dev\`, Fedora in \`glibc-static\`"

# Keep the build machine's paths out of the binaries.
flags=(
  -Ctarget-feature=+crt-static
  "-Clink-arg=$made/names.o"
  "--remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}=/cargo"
  "--remap-path-prefix=$PWD=/roundhouse"
)
CARGO_ENCODED_RUSTFLAGS="$(IFS=$'\x1f' && printf '%s' "${flags[*]}")"
# Name the target even if it is the host. Otherwise the flags also apply to build scripts and procedural macros.
export CARGO_ENCODED_RUSTFLAGS CARGO_BUILD_TARGET="$target"

mkdir -p dist
rm -f dist/*-"$processor"-linux dist/*_"$processor".whl
cargo build --release --locked
for program in coordinator worker; do
  file="dist/$program-$version-$processor-linux"
  install -m 755 "$target_dir/$target/release/$program" "$file"
  if readelf --program-headers "$file" | grep -q INTERP; then
    fail "\`$file\` asks for a dynamic loader" "is a \`linker\` or \`rustflags\` set in a cargo configuration?"
  fi
  [[ $processor != "$(uname -m)" ]] || "$file" --version
done
if [[ $wheel ]]; then
  export MATURIN_PEP517_ARGS="--compatibility manylinux2014 --target $target"
  python3 -m pip wheel --quiet --no-deps --wheel-dir dist .
fi
cd dist
shopt -s nullglob
sha256sum -- *-linux *.whl >SHA256SUMS
cat SHA256SUMS
