# An overlay for docker-compose.yml (`COMPOSE_FILE` in `.env`), for workers and clients on other hosts. It publishes the
# coordinator's port, encrypts all traffic and requires a credential from every peer. README.md explains how to copy the
# access files from the coordinator's first start into `access`.

services:
  coordinator:
    command: start --listen 0.0.0.0:7717 --tls-name coordinator,${COORDINATOR_HOST:-localhost}
    environment:
      ROUNDHOUSE_COORDINATOR: https://coordinator:7717
      ROUNDHOUSE_ACCESS: /data/coordinator/security/access/admin.access
    ports: ["${PORT:-7717}:7717"]
    networks: [fleet, outside]
    healthcheck:
      test: [CMD, coordinator, health, --coordinator, "https://127.0.0.1:7717"]

  gen: &worker
    environment:
      ROUNDHOUSE_COORDINATOR: ${COORDINATOR:-https://coordinator:7717}
      ROUNDHOUSE_ACCESS: /run/access/worker.access
    volumes: ["${ACCESS:-./access}:/run/access:ro"]
    networks: [fleet, outside]

  eval: *worker

  submit:
    environment:
      ROUNDHOUSE_COORDINATOR: ${COORDINATOR:-https://coordinator:7717}
      ROUNDHOUSE_ACCESS: /run/access/client.access
    volumes: ["${ACCESS:-./access}:/run/access:ro"]
