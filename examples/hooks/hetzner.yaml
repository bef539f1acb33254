# Moves a floating IP of Hetzner Cloud to the holder. Each node must have the name of its server.
#
#     export FLOATING_IP_NAME=shop
#     orch secret set hcloud_token ./token      # a token that may read and write
#     orch run hetzner.yaml
#     orch ingress enable --address 203.0.113.50 --hook hetzner.assign
name: hetzner

services:
  assign:
    # The cluster keeps a built image itself, so a failover needs no registry.
    build:
      dockerfile_inline: |
        FROM debian:13-slim
        RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates hcloud-cli
    # Only the ingress starts this service.
    deploy: { replicas: 0 }
    secrets: [hcloud_token]
    environment:
      FLOATING_IP_NAME: ${FLOATING_IP_NAME:?Set FLOATING_IP_NAME to the name of your floating IP}
      HCLOUD_ENDPOINT: ${HCLOUD_ENDPOINT:-https://api.hetzner.cloud/v1}
    command:
      - sh
      - -ec
      - HCLOUD_TOKEN=$$(cat /run/secrets/hcloud_token) hcloud floating-ip assign "$$FLOATING_IP_NAME" "$$ORCH_HOLDER"

secrets:
  hcloud_token: { external: true }
