# A typical stack. BusyBox plays every program, because the test has no registry.
version: "3.8"

x-common: &common
  image: ${IMAGE}
  stop_signal: SIGKILL
  logging:
    driver: json-file
    options: { max-size: 10m, max-file: "3" }

services:
  proxy:
    <<: *common
    command: httpd -f -p 80 -h /www
    ports:
      - "8080:80"
      - { target: 80, published: 8443, mode: host }
    networks: [front]
    configs:
      - { source: page, target: /www/index.html }
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
    deploy:
      placement:
        constraints: [node.role == manager]

  api:
    <<: *common
    image: shop/api:${TAG:-1}
    command: /bin/httpd -f -p 3000 -h /www
    environment:
      DATABASE_URL: postgres://shop@db/shop
      PASSWORD_FILE: /run/secrets/password
    secrets: [password]
    networks: [front, back]
    healthcheck:
      test: wget -qO- http://127.0.0.1:3000
      interval: 2s
      timeout: 10s
      retries: 3
    deploy:
      replicas: 2
      labels:
        traefik.http.routers.api.rule: Host(`shop.example`)
        traefik.http.services.api.loadbalancer.server.port: "3000"
      resources:
        limits: { cpus: "0.5", memory: 128M }
        reservations: { cpus: "0.05", memory: 16M }
      update_config: { parallelism: 1, order: start-first, failure_action: rollback, monitor: 3s }
      rollback_config: { parallelism: 0, monitor: 1s }

  worker:
    <<: *common
    command: sh -c 'echo waiting for orders; exec sleep 3600'
    user: "1000:1000"
    read_only: true
    depends_on: [db, cache]
    networks: [back]
    deploy:
      restart_policy: { condition: on-failure, delay: 2s, max_attempts: 5, window: 1m }

  db:
    <<: *common
    command: httpd -f -p 5432 -h /run/secrets
    stop_grace_period: 1m
    secrets:
      - { source: password, target: db_password, mode: 0400 }
    volumes:
      - data:/var/lib/data
    networks:
      back:
        aliases: [postgres]
    deploy:
      endpoint_mode: dnsrr
      placement:
        constraints: [node.hostname == m1]

  cache:
    <<: *common
    command: httpd -f -p 6379 -h /www
    sysctls: { net.core.somaxconn: 1024 }
    volumes:
      - { type: tmpfs, target: /data, tmpfs: { size: 16777216 } }
    networks: [back]

  exporter:
    <<: *common
    command: httpd -f -p 9100 -h /www
    hostname: "{{.Node.Hostname}}"
    volumes:
      - /proc:/host/proc:ro
    networks: [back]
    deploy:
      mode: global

networks:
  front: {}
  back: { internal: true }

volumes:
  data: {}

configs:
  page: { file: ./page.html }

secrets:
  password: { file: ./password.txt }
