#!/usr/bin/env bash
# Makes a base image for `deploy/Dockerfile` where no registry can be reached: Debian or Ubuntu from its packages. As root.
set -euo pipefail

name="${1:?the image to make, such as debian:bookworm-slim}"
release="${2:-bookworm}"
command -v debootstrap >/dev/null || { echo "error: there is no debootstrap: install the package" >&2; exit 1; }
root="$(mktemp -d)"
trap 'rm -rf --one-file-system "$root"' EXIT
chmod 755 "$root"
# It reports errors on standard output, among hundreds of lines of progress.
log="$(debootstrap --variant=minbase "$release" "$root" ${DEBIAN_MIRROR:+"$DEBIAN_MIRROR"})" || { tail <<<"$log" >&2; exit 1; }
# Debian's slim images leave these out too. Some storage drivers compare every file after each step of a build.
rm -rf "$root"/var/cache/apt/archives/*.deb "$root"/usr/share/{doc,info,locale,man/*}/*
tar --one-file-system -C "$root" -c . | docker import - "$name"
