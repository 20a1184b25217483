#!/usr/bin/env bash
# Builds `coordinator` and `worker` as static binaries that depend only on the kernel, so they run on old distributions,
# on musl systems and in empty containers. The binaries and their checksums are written to dist/, named
# PROGRAM-VERSION-PROCESSOR-linux. With `--wheel`, the script also uses `pip` to build a Python package of them, which
# installs on any Linux with glibc 2.17 or later. The processor is this host's, unless an argument names another.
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

mkdir -p dist
rm -f dist/*-"$processor"-linux dist/*_"$processor".whl
deploy/static.sh "$processor" cargo build --release --locked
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
  deploy/static.sh "$processor" python3 -m pip wheel --quiet --no-deps --wheel-dir dist .
fi
cd dist
shopt -s nullglob
sha256sum -- *-linux *.whl >SHA256SUMS
cat SHA256SUMS
