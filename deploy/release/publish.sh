#!/usr/bin/env bash
# Publishes the files in dist/, for both processors. A destination whose credentials are not set is skipped:
#
#   PYPI_TOKEN                                   the wheels go to PyPI, with `twine`
#   IMAGE, REGISTRY_USER and REGISTRY_PASSWORD   the image goes to IMAGE, which has the form HOST/OWNER/NAME
#   GH_TOKEN                                     all files become the release of the tag, with `gh`
set -euo pipefail
cd "$(dirname "$0")/../.."
. deploy/script.sh

processors=(x86_64 aarch64) files=()
cd dist
for processor in "${processors[@]}"; do
  files+=({coordinator,worker}"-$version-$processor-linux" "roundhouse-$version-$processor-image.tar.gz")
  files+=("roundhouse_bench-$version-"*"_$processor.whl")
done
sha256sum -- "${files[@]}" >SHA256SUMS ||
  fail "the release is incomplete, so nothing was published" "run \`deploy/release/build.sh\` for both processors"
[[ ! ${PYPI_TOKEN:-} ]] || twine check "roundhouse_bench-$version-"*.whl

if [[ ${IMAGE:-} && ${REGISTRY_USER:-} && ${REGISTRY_PASSWORD:-} ]]; then
  docker login --username "$REGISTRY_USER" --password-stdin "${IMAGE%%/*}" <<<"$REGISTRY_PASSWORD"
  for processor in "${processors[@]}"; do
    docker load --input "roundhouse-$version-$processor-image.tar.gz"
    docker tag "roundhouse:$version-$processor" "$IMAGE:$version-$processor"
    docker push "$IMAGE:$version-$processor"
  done
  for tag in "$version" latest; do
    docker manifest create --amend "$IMAGE:$tag" "${processors[@]/#/$IMAGE:$version-}"
    docker manifest push --purge "$IMAGE:$tag"
  done
else
  echo "note: the image is not published, because IMAGE, REGISTRY_USER or REGISTRY_PASSWORD is not set"
fi

if [[ ${GH_TOKEN:-} ]]; then
  gh release view "v$version" >/dev/null 2>&1 ||
    gh release create "v$version" --draft --verify-tag --title "$version" --notes "CHANGELOG.md lists the changes."
  gh release upload "v$version" --clobber "${files[@]}" SHA256SUMS
  gh release edit "v$version" --draft=false
else
  echo "note: the files are not published, because GH_TOKEN is not set"
fi

# PyPI comes last, because an upload there cannot be replaced.
if [[ ${PYPI_TOKEN:-} ]]; then
  TWINE_USERNAME=__token__ TWINE_PASSWORD="$PYPI_TOKEN" twine upload --non-interactive "roundhouse_bench-$version-"*.whl
else
  echo "note: the wheels are not published, because PYPI_TOKEN is not set"
fi
