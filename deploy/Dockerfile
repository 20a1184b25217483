# Four images, one target each: `roundhouse` for one machine, and `coordinator`, `worker-gen` and `worker-eval` for a
# cluster. From the root of the repository:
#
#   docker build -f deploy/Dockerfile --target roundhouse -t roundhouse .
#
# BUILD_IMAGE  an image with Rust and a C compiler.
# BINARIES     a directory of prebuilt binaries, such as the `dist` that `deploy/dist.sh` creates. Nothing is then
#              compiled, and any BUILD_IMAGE with a shell will do.
# BASE_IMAGE   the base image for `coordinator` and `worker-gen`; Debian or Ubuntu. `worker-gen` runs methods with its
#              Python 3, which is installed if it is missing.
# GEN_PIP_PACKAGES  arguments of `pip install` for `worker-gen`: the packages that methods import, such as `openai`.
# EVAL_IMAGE   the base image for `roundhouse` and `worker-eval`, which provides the interpreter and packages for
#              programs; Debian or Ubuntu, python:3.12-slim for instance. Python 3 and numpy are installed if they are missing.
# EVAL_PACKAGES  extra system packages for those images, such as `python3-pandas`, or compilers; README.md lists some.
# ROUNDHOUSE_COMMIT  the commit that `--version` names, since the build sees no Git repository.

ARG BUILD_IMAGE=rust:1.100-bookworm
ARG BASE_IMAGE=debian:bookworm-slim
ARG EVAL_IMAGE=debian:bookworm-slim

FROM ${BUILD_IMAGE} AS build
ARG BINARIES=
ARG ROUNDHOUSE_COMMIT=
WORKDIR /roundhouse
COPY . .
RUN if [ -z "$BINARIES" ]; then deploy/dist.sh; fi \
 && cd "${BINARIES:-dist}" \
 && sha256sum --check SHA256SUMS \
 && for program in coordinator worker; do \
      install -D "$program"-*-"$(uname -m)"-linux "/programs/$program" || exit 1; \
    done

# The runtime user has no account, so that compose can choose any uid: write access to the directories does not depend
# on their owner. A volume inherits their mode.
FROM ${BASE_IMAGE} AS base
RUN apt-get update \
 && apt-get install --yes --no-install-recommends ca-certificates tzdata \
 && rm -rf /var/lib/apt/lists/* \
 && install -d -m 1777 /data /baseline_outputs /access/worker /access/admin
VOLUME /data
USER 1000:1000

FROM base AS coordinator
COPY --from=build /programs/coordinator /usr/local/bin/
ENV ROUNDHOUSE_DATA_DIR=/data/coordinator ROUNDHOUSE_OUTPUT_DIR=/baseline_outputs
ENTRYPOINT ["coordinator"]
CMD ["start"]

# Debian lets pip install only into a virtual environment.
FROM base AS worker-gen
ARG GEN_PIP_PACKAGES=
USER root
RUN if ! python3 -c "${GEN_PIP_PACKAGES:+import ensurepip}" 2>/dev/null; then \
      apt-get update \
      && apt-get install --yes --no-install-recommends python3 ${GEN_PIP_PACKAGES:+python3-venv} \
      && rm -rf /var/lib/apt/lists/*; \
    fi \
 && if [ -n "$GEN_PIP_PACKAGES" ]; then \
      python3 -m venv --system-site-packages /opt/method-packages \
      && /opt/method-packages/bin/pip install --no-cache-dir $GEN_PIP_PACKAGES; \
    fi
COPY --from=build /programs/worker /usr/local/bin/
# A method's libraries need a writable home for their caches.
ENV XDG_STATE_HOME=/data HOME=/data PATH=/opt/method-packages/bin:$PATH
USER 1000:1000
ENTRYPOINT ["worker"]
CMD ["join", "--role", "gen"]

# EvalPlus and LiveCodeBench need numpy. Only the system's own Python can use the system's package.
FROM ${EVAL_IMAGE} AS interpreter
ARG EVAL_PACKAGES=
RUN packages="$EVAL_PACKAGES" \
 && if ! python3 -c 'import numpy' 2>/dev/null; then \
      case "$(command -v python3)" in \
        "" | /usr/bin/python3) packages="python3-numpy $packages" ;; \
        *) python3 -m pip install --no-cache-dir numpy ;; \
      esac; \
    fi \
 && if [ -n "$packages" ]; then \
      apt-get update \
      && apt-get install --yes --no-install-recommends $packages \
      && rm -rf /var/lib/apt/lists/*; \
    fi

FROM interpreter AS worker-eval
RUN install -d -m 1777 /data
COPY --from=build /programs/worker /usr/local/bin/
VOLUME /data
ENV XDG_STATE_HOME=/data XDG_CACHE_HOME=/data/cache
USER 1000:1000
ENTRYPOINT ["worker"]
CMD ["join", "--role", "eval"]

# The user's directory is mounted at /work. It is also the home, so downloads stay there.
FROM interpreter AS roundhouse
RUN apt-get update \
 && apt-get install --yes --no-install-recommends ca-certificates tzdata \
 && rm -rf /var/lib/apt/lists/*
COPY --from=build /programs/coordinator /usr/local/bin/
COPY deploy/entrypoint.sh deploy/seccomp-worker.json /usr/share/roundhouse/
WORKDIR /work
ENV HOME=/work
USER 1000:1000
ENTRYPOINT ["/usr/share/roundhouse/entrypoint.sh"]
CMD ["--help"]
