# An overlay for docker-compose.yml (`COMPOSE_FILE` in `.env`) that keeps the coordinator's state in your PostgreSQL. The
# same service on a second host is the standby. README.md has the steps, which also use docker-compose.tls.yml.

services:
  coordinator:
    environment:
      ROUNDHOUSE_STORE: ${STORE:?set STORE in .env to postgres://USER@HOST/DATABASE}
      ROUNDHOUSE_STORE_PASSWORD_FILE: /run/store/password
    volumes: ["${STORE_FILES:-./store}:/run/store:ro"]
    networks: [fleet, outside]
