#!/usr/bin/env bash
# Tests the sandbox under the real kernels of older Debian releases: `tests/deploy/kernels.sh [RELEASE...]`.
# It runs the bundled problems, the hostile programs and the cheats as root and as an ordinary user, with namespaces and
# without. It needs what vm.sh needs, and an amd64 host. With ROUNDHOUSE_SHARED, it also judges published programs.
# ROUNDHOUSE_PROGRAMS may name programs that are already built, below the build directory.
set -euo pipefail
cd "$(dirname "$0")/../.."
. deploy/script.sh

# Runs in the machine. The arguments are the test programs of the sandbox, of the worker, and of the whole system.
inside() {
  local failed=() account namespaces usual_limits
  check() {
    printf '\n== Linux %s, user %s, %s namespaces (%s s): %s\n' "$(uname -r)" "$account" "$namespaces" "$SECONDS" "$*"
    local home
    home="$(mktemp -d)" && chown "$account" "$home"
    setpriv --reuid "$account" --regid "$account" --clear-groups env --chdir "$home" HOME="$home" "$@" ||
      failed+=("user $account, $namespaces namespaces: $*")
  }

  # The checks without namespaces come first, because they are quicker and the gate cannot run them.
  usual_limits="$(sysctl user.max_user_namespaces user.max_pid_namespaces)"
  sysctl --quiet user.max_user_namespaces=0 user.max_pid_namespaces=0
  for namespaces in without with; do
    [[ $namespaces == without ]] || sysctl --quiet --load=- <<<"$usual_limits"
    for account in 0 4321; do
      # shellcheck disable=SC2016
      check sh -c '"$0" run --model reference --lang en | grep "Pass@1.*(13/14)"' "$ROUNDHOUSE_PROGRAMS/coordinator"
      # Some tests fork without end, which would starve the tests beside them.
      [[ $namespaces == without ]] || check "$1" --quiet --test-threads 1
      check "$2" --quiet judging::hostile
      check "$3" --quiet cheats::only_right_programs_pass
      [[ $namespaces == without || $account != 0 ]] || check "$3" --quiet --test-threads 1 kernels::
    done
  done
  [[ ${#failed[@]} == 0 ]] || fail "these checks failed:$(printf '\n  %s' "${failed[@]}")" "their output is above"
}

if [[ ${1:-} == --inside ]]; then
  inside "${@:2}"
  exit
fi

[[ $# != 0 ]] || set -- bullseye bookworm
built="$(cargo build --workspace --locked --test '*' --bins --message-format json-render-diagnostics)"
programs=()
for source in worker/sandbox/tests/sandbox/main.rs worker/tests/main.rs tests/gate.rs; do
  programs+=("$(grep -F "\"$PWD/$source\"" <<<"$built" | grep -oP '"executable":"\K[^"]*')")
done
# Emulation is too slow for unoptimised programs.
[[ -n ${ROUNDHOUSE_PROGRAMS:-} ]] || cargo build --release --locked
ROUNDHOUSE_PROGRAMS="$(realpath "${ROUNDHOUSE_PROGRAMS:-$target_dir/release}")"
export ROUNDHOUSE_PROGRAMS ROUNDHOUSE_DISPOSABLE_HOST=1
for release in "$@"; do
  tests/deploy/vm.sh amd64 "$release" tests/deploy/kernels.sh --inside "${programs[@]}"
done
