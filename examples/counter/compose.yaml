# A visitor counter from public images: a proxy, an application and a database. It needs no build.
#
#   orch node label NODE db=yes
#   openssl rand -hex 16 | orch secret set db_password
#   orch run examples/counter/compose.yaml
name: counter

services:
  proxy:
    image: nginx:1.28
    ports: ["8080:80"]
    volumes: ["./proxy.conf:/etc/nginx/conf.d/default.conf:ro"]
    deploy:
      replicas: 2

  app:
    image: busybox:1.37
    command: httpd -f -v -p 8000 -h /www
    environment:
      GREETING: Hello
      DB_HOST: db
    configs:
      - { source: app, target: /www/cgi-bin/index.cgi, mode: 0555 }
    secrets: [db_password]
    depends_on:
      db: { condition: service_healthy }
    healthcheck:
      test: wget -qO /dev/null 'http://127.0.0.1:8000/?health'
      interval: 2s
      timeout: 3s
      retries: 3
    # This small server ignores the stop signal.
    stop_grace_period: 1s
    deploy:
      replicas: 3

  db:
    image: redis:7.4
    command:
      - sh
      - -c
      - exec redis-server --appendonly yes --requirepass "$$(cat /run/secrets/db_password)"
    secrets: [db_password]
    volumes: ["data:/data"]
    healthcheck:
      test: REDISCLI_AUTH=$$(cat /run/secrets/db_password) redis-cli ping | grep -q PONG
      interval: 2s
    deploy:
      placement:
        constraints: [node.labels.db == yes]

volumes:
  data:

configs:
  app:
    file: ./app.sh

secrets:
  db_password:
    external: true
