#!/usr/bin/env bash
# Runs a command in which Cargo builds static programs for a processor: `deploy/static.sh x86_64|aarch64 COMMAND...`.
#
# The C library is linked statically. It is glibc rather than musl, because Rust's glibc target is installed wherever
# Rust is, and glibc's memory functions and allocator are faster. `deploy/names.c` explains the workaround that this
# needs.
set -euo pipefail
cd "$(dirname "$0")/.."
. deploy/script.sh

processor="${1:-}"
[[ $processor =~ ^(x86_64|aarch64)$ && $# -ge 2 ]] ||
  fail "invalid arguments \`$*\`" "\`deploy/static.sh x86_64|aarch64 COMMAND...\`"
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
exec "${@:2}"
