# A coordinator and its workers on one host. From this directory:
#
#   docker compose up --build --detach
#   docker compose run --rm submit --benchmark humaneval+ --model MODEL --wait
#
# `.env.example` lists the settings. For workers on other hosts, add `docker-compose.tls.yml` as an overlay.
# Compose tries to pull a missing image before it builds it. No host has a name in `.invalid`, so that attempt always fails.
# `docker-compose` 1.29 can also read this file, but it cannot unmask /proc, so it needs `PROC_PATHS` in `.env`.

x-build: &build
  context: ..
  dockerfile: deploy/Dockerfile
  args: &build-args
    BUILD_IMAGE: ${BUILD_IMAGE:-rust:1.100-bookworm}
    BASE_IMAGE: ${BASE_IMAGE:-debian:bookworm-slim}
    EVAL_IMAGE: ${EVAL_IMAGE:-debian:bookworm-slim}
    EVAL_PACKAGES: ${EVAL_PACKAGES:-}
    GEN_PIP_PACKAGES: ${GEN_PIP_PACKAGES:-}
    BINARIES: ${BINARIES:-}

x-service: &service
  init: true
  restart: unless-stopped
  user: "${UID:-1000}:${GID:-1000}"
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

x-settings: &settings
  ROUNDHOUSE_COORDINATOR: ${COORDINATOR:-https://coordinator:7717}
  ROUNDHOUSE_LOG:
  ROUNDHOUSE_LOG_FORMAT:
  ROUNDHOUSE_METRICS: ${METRICS:-127.0.0.1:9717}
  TZ:

services:
  coordinator:
    <<: *service
    image: ${IMAGES:-registry.invalid/roundhouse}/coordinator:${TAG:-latest}
    build: {<<: *build, target: coordinator}
    hostname: coordinator
    # Every user of the host can reach this port, even in an internal network, so it needs TLS and credentials.
    command: start --listen 0.0.0.0:7717 --tls-name coordinator
    environment:
      <<: *settings
      ROUNDHOUSE_COORDINATOR: https://coordinator:7717
      ROUNDHOUSE_ACCESS: /data/coordinator/security/access/admin.access
    security_opt: ["no-new-privileges:true"]
    volumes:
      - data:/data
      - ${OUTPUTS:-./baseline_outputs}:/baseline_outputs
    networks: [fleet]
    healthcheck:
      test: [CMD, coordinator, health, --coordinator, "https://127.0.0.1:7717"]
      interval: 10s
      timeout: 5s
      start_period: 60s
    stop_grace_period: 30s

  # Copies each access file into a volume of its own, and exits. So no other service needs the volume `data`.
  access:
    <<: *service
    image: ${IMAGES:-registry.invalid/roundhouse}/coordinator:${TAG:-latest}
    restart: "no"
    entrypoint:
      - sh
      - -ec
      - |
        security=/data/coordinator/security
        # The coordinator writes this file after its access files. Loading a large state may take it minutes.
        timeout 300 sh -c "until [ -f $$security/credentials.json ]; do sleep 0.2; done" ||
          { echo "error: the coordinator has not started; see its log" >&2; exit 1; }
        for role in worker admin; do
          cp "$$security/access/$$role.access" "/access/$$role/new"
          mv "/access/$$role/new" "/access/$$role/$$role.access"
        done
    security_opt: ["no-new-privileges:true"]
    volumes:
      - data:/data:ro
      - worker-access:/access/worker
      - admin-access:/access/admin
    network_mode: none
    depends_on: [coordinator]

  gen:
    <<: *service
    image: ${IMAGES:-registry.invalid/roundhouse}/worker-gen:${TAG:-latest}
    build: {<<: *build, target: worker-gen}
    command: join --role gen --slots ${GEN_SLOTS:-8} ${GEN_FLAGS:-}
    # Methods start here, so relative paths work as they do with `coordinator run` in that directory.
    working_dir: /methods
    environment:
      <<: *settings
      ROUNDHOUSE_ACCESS: /run/access/worker.access
      ROUNDHOUSE_STOP_TIMEOUT: ${GEN_STOP:-1h}
      OPENAI_API_KEY:
      OPENAI_BASE_URL:
      OPENAI_CUSTOM_HEADERS:
      DEEPSEEK_API_KEY:
      DEEPSEEK_BASE_URL:
      ANTHROPIC_API_KEY:
      ANTHROPIC_BASE_URL:
      ANTHROPIC_CUSTOM_HEADERS:
      HTTPS_PROXY:
      NO_PROXY:
    security_opt: ["no-new-privileges:true"]
    volumes:
      - worker-access:/run/access:ro
      - ${SECRETS:-./secrets}:/run/secrets:ro
      # A mount of a single file would keep the old content after an editor replaces that file.
      - ${METHODS:-./methods}:/methods:ro
    networks: [fleet, outside]
    depends_on: &after-access
      access: {condition: service_completed_successfully}
    healthcheck: &worker-health
      test: [CMD, worker, health]
      interval: 10s
      timeout: 5s
      start_period: 60s
    # The worker exits by itself after `GEN_STOP`. Compose cannot add to a time, so this limit is far longer.
    stop_grace_period: 24h

  eval:
    <<: *service
    image: ${IMAGES:-registry.invalid/roundhouse}/worker-eval:${TAG:-latest}
    build: {<<: *build, target: worker-eval}
    command: join --role eval ${EVAL_FLAGS:-}
    environment:
      <<: *settings
      ROUNDHOUSE_ACCESS: /run/access/worker.access
    # The sandbox needs these options; README.md explains why. Programs have no network access, and their worker can
    # reach only the cluster's network.
    security_opt:
      - seccomp:seccomp-worker.json
      - apparmor:unconfined
      - ${PROC_PATHS:-systempaths=unconfined}
      - no-new-privileges:true
    volumes:
      - worker-access:/run/access:ro
    networks: [fleet]
    depends_on: *after-access
    healthcheck: *worker-health
    stop_grace_period: ${EVAL_STOP:-1m}

  submit:
    <<: *service
    image: ${IMAGES:-registry.invalid/roundhouse}/coordinator:${TAG:-latest}
    build: {<<: *build, target: coordinator}
    profiles: [submit]
    restart: "no"
    entrypoint: [coordinator, submit]
    command: --model reference --wait
    working_dir: /baseline_outputs
    environment:
      <<: *settings
      ROUNDHOUSE_ACCESS: /run/access/admin.access
      HF_ENDPOINT:
      HF_TOKEN:
      HF_HUB_OFFLINE:
      HTTPS_PROXY:
      NO_PROXY:
      XDG_CACHE_HOME: /data
      # Unpacked tests can take gigabytes, and /tmp is in memory.
      TMPDIR: /data
    security_opt: ["no-new-privileges:true"]
    volumes:
      - admin-access:/run/access:ro
      - downloads:/data
      - ${PROBLEMS:-./problems}:/problems:ro
      - ${OUTPUTS:-./baseline_outputs}:/baseline_outputs
    networks: [fleet, outside]
    depends_on:
      <<: *after-access
      coordinator: {condition: service_healthy}

networks:
  fleet:
    internal: true
  outside: {}

volumes:
  data: {}
  worker-access: {}
  admin-access: {}
  downloads: {}
