# An overlay for docker-compose.yml (`COMPOSE_FILE` in `.env`), for workers and clients on other hosts. It publishes the
# coordinator's port, and gives each service its access file from the directory `access`. README.md explains how to copy
# those files from the coordinator's first start.

services:
  coordinator:
    command: start --listen 0.0.0.0:7717 --tls-name coordinator,${COORDINATOR_HOST:-localhost}
    ports: ["${PORT:-7717}:7717"]
    networks: [fleet, outside]

  access:
    entrypoint: ["true"]

  gen: &worker
    environment:
      ROUNDHOUSE_ACCESS: /run/worker.access
    volumes:
      - {type: bind, source: "${ACCESS:-./access}/worker.access", target: /run/worker.access, read_only: true}
    networks: [fleet, outside]

  eval: *worker

  submit:
    environment:
      ROUNDHOUSE_ACCESS: /run/client.access
    volumes:
      - {type: bind, source: "${ACCESS:-./access}/client.access", target: /run/client.access, read_only: true}
