#!/bin/sh
# The entry point of the image `roundhouse`. It runs `coordinator`, which includes the worker.
case "${1:-}" in
  seccomp-profile) exec cat /usr/share/roundhouse/seccomp-worker.json ;;
  run | evaluate | reproduce)
    if ! mountpoint -q /work; then
      echo "warning: no directory is mounted at /work, so results there would be lost with the container" >&2
      echo "hint: give \`docker run\` the option \`--volume \"\$PWD:/work\"\`" >&2
    fi
    ;;
esac
exec coordinator "$@"
