# shellcheck shell=bash disable=SC2034
# Definitions for the build and release scripts, which source this file from the root of the repository.

version="$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | head -n 1)"
target_dir="${CARGO_TARGET_DIR:-target}"

# Prints an error and a hint, and ends the script.
fail() {
  printf 'error: %s\nhint: %s\n' "$1" "$2" >&2
  exit 1
}
