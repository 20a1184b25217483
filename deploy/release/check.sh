#!/usr/bin/env bash
# Does the README's first run with the files in dist/ that are for this host's processor:
# `deploy/release/check.sh [static] [wheel] [image]`. Without arguments, it checks all three.
set -euo pipefail
cd "$(dirname "$0")/../.."
. deploy/script.sh

root="$PWD" processor="$(uname -m)" scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
first_run=(run --model reference --lang en)

static() {
  "$root/dist/worker-$version-$processor-linux" --version
  "$root/dist/coordinator-$version-$processor-linux" "${first_run[@]}"
}

wheel() {
  python3 -m venv --without-pip venv
  python3 -m pip --python venv install --no-index --no-compile "$root/dist/roundhouse_bench-$version-"*"_$processor.whl"
  venv/bin/python -c 'import roundhouse_bench'
  venv/bin/worker --version
  venv/bin/coordinator "${first_run[@]}"
}

# Uses the manual's definition of `coordinator`, with the release's image.
image() {
  local image="roundhouse:$version-$processor"
  docker load --input "$root/dist/roundhouse-$version-$processor-image.tar.gz"
  sed -n '/^<!-- docker run -->$/,/^$/p' "$root/docs/installation.md" | grep -v '^[<`]' |
    sed "s| roundhouse | $image |" >commands
  echo "coordinator ${first_run[*]}" >>commands
  bash -e commands
}

# The bundled problems also run without a sandbox, so the score alone would not show that the sandbox works.
check_results() {
  python3 - <<'PYTHON'
import json

summary = json.load(open("baseline_results.json", encoding="utf-8"))["summary"]
found = summary["passed"], summary["total"], summary["provenance"]["isolation"]
print("passed, total and isolation:", *found)
raise SystemExit(found not in [(13, 14, "full"), (13, 14, "full-nocg")])
PYTHON
}

[[ $# != 0 ]] || set -- static wheel image
for part in "$@"; do
  [[ $part =~ ^(static|wheel|image)$ ]] || fail "invalid argument \`$part\`" "expected \`static\`, \`wheel\` or \`image\`"
  printf '\n== %s\n' "$part"
  mkdir "$scratch/$part"
  cd "$scratch/$part"
  "$part"
  check_results || fail "the first run with the $part build went wrong" "13 of 14 problems must pass, with full isolation"
done
