#!/usr/bin/env bash
# Builds one processor's part of a release in dist/: the static programs, the wheel, and the image `roundhouse` as a
# file for `docker load`. EVAL_IMAGE replaces the image's base. TAG, if it is set, must match the version.
set -euo pipefail
cd "$(dirname "$0")/../.."
. deploy/script.sh

processor="${1:-$(uname -m)}"
[[ ${TAG:-v$version} == "v$version" ]] ||
  fail "the tag is \`$TAG\`, but Cargo.toml has the version $version" "change the version, or use the tag \`v$version\`"
deploy/dist.sh --wheel "$processor"

image="roundhouse:$version-$processor" base="${EVAL_IMAGE:-debian:bookworm-slim}"
# With attestations the image would be an index, which `docker manifest` cannot combine with another.
export BUILDX_NO_DEFAULT_ATTESTATIONS=1
docker build --file deploy/Dockerfile --target roundhouse --tag "$image" --platform "linux/$processor" \
  --build-arg BINARIES=dist --build-arg "BUILD_IMAGE=$base" --build-arg "BASE_IMAGE=$base" --build-arg "EVAL_IMAGE=$base" .
docker save "$image" | gzip >"dist/roundhouse-$version-$processor-image.tar.gz"
