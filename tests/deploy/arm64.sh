#!/usr/bin/env bash
# Cross-builds for arm64, and runs the README's first run and the sandbox's tests under an emulated kernel. It takes
# about an hour on two cores. Besides what vm.sh needs, it needs Debian's gcc-aarch64-linux-gnu and
# libc6-dev-arm64-cross, and `rustup target add aarch64-unknown-linux-gnu`.
set -euo pipefail
cd "$(dirname "$0")/../.."
vm=("$PWD/tests/deploy/vm.sh" arm64 bookworm)

deploy/dist.sh --wheel aarch64
"${vm[@]}" deploy/release/check.sh static wheel
# /mnt is a 9p file system. Like NFS and the shared directories of containers, it lacks some features of a local one.
"${vm[@]}" sh -ec "cd /mnt; for _ in 1 2; do '$PWD'/dist/coordinator-*-aarch64-linux run --model reference --limit 1; done"

export CARGO_BUILD_TARGET=aarch64-unknown-linux-gnu ROUNDHOUSE_REQUIRE=sandbox
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER="${vm[*]}"
cargo test --locked --package roundhouse-sandbox --no-fail-fast
