# A small shop. README.md says how to run it.
name: shop

# Another server keeps a copy of all data.
x-orch:
  data: { copies: 1, every: 15m }

x-app: &app
  build: app
  restart: unless-stopped
  secrets: [db_password]
  depends_on:
    migrate: { condition: service_completed_successfully }

x-http: &http
  expose: [8000]
  healthcheck:
    test: curl --fail --silent http://127.0.0.1:8000/health
    interval: 5s
    start_period: 30s

services:
  web:
    <<: [*app, *http]
    command: gunicorn web:app
    deploy: { replicas: 2 }
    x-orch: { domain: "${DOMAIN:?Set DOMAIN in .env}" }

  # A volume lies on one machine, so the uploads have a service of their own.
  uploads:
    <<: [*app, *http]
    command: gunicorn uploads:app
    volumes: ["uploads:/uploads"]
    deploy:
      # Two versions can share this volume, so a release needs no pause.
      update_config: { order: start-first }
    x-orch: { domain: "${DOMAIN}/uploads" }

  worker:
    <<: *app
    command: python3 worker.py
    init: true

  nightly:
    <<: *app
    command: python3 nightly.py
    restart: "no"
    x-orch: { schedule: "30 2 * * *" }

  migrate:
    <<: *app
    command: python3 migrate.py
    restart: "no"
    depends_on:
      db: { condition: service_healthy }

  db:
    image: postgres:17
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes: ["db:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready --host 127.0.0.1
      interval: 5s
      start_period: 60s

volumes:
  db:
  uploads:

secrets:
  db_password: { environment: DB_PASSWORD }
