# Keeps one record for each healthy proxy in a DNS server that accepts dynamic updates (RFC 2136).
#
#     export RECORD=shop.example.com DNS_SERVER=ns1.example.com
#     orch secret set dns_key ./key.conf      # as `tsig-keygen` writes it
#     orch run dns.yaml
#     orch ingress enable --hook dns.update
name: dns

services:
  update:
    # The cluster keeps a built image itself, so a failover needs no registry.
    build:
      dockerfile_inline: |
        FROM debian:13-slim
        RUN apt-get update && apt-get install -y --no-install-recommends bind9-dnsutils
    # Only the ingress starts this service.
    deploy: { replicas: 0 }
    secrets: [dns_key]
    environment:
      RECORD: ${RECORD:?Set RECORD to the name of your site}
      TYPE: ${RECORD_TYPE:-A} # or AAAA
      DNS_SERVER: ${DNS_SERVER:?Set DNS_SERVER to the primary server of its zone}
    command:
      - sh
      - -ec
      - |
        records=$$(for address in $$ORCH_PROXY_ADDRESSES; do
          case $$TYPE/$$address in
            A/*.* | AAAA/*:*) echo "update add $$RECORD 30 $$TYPE $$address" ;;
          esac
        done)
        [ -n "$$records" ] || { echo "No proxy has an address of the type $$TYPE" >&2; exit 1; }
        printf '%s\n' "server $$DNS_SERVER" "update delete $$RECORD $$TYPE" "$$records" send |
          nsupdate -t 20 -k /run/secrets/dns_key

secrets:
  dns_key: { external: true }
