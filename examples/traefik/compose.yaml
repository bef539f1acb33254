# Traefik in front of three web servers on any nodes. The nodes must carry the overlay.
#
#   orch run examples/traefik/compose.yaml
#   curl -H 'Host: web.example.com' http://ADDRESS_OF_ANY_NODE:8000/
name: edge

services:
  traefik:
    image: traefik:v3.7
    command:
      - --entrypoints.web.address=:80
      # This line replaces --providers.docker or --providers.swarm, and the Docker socket.
      - --providers.http.endpoint=http://orch.internal:7355/traefik?exposedByDefault=false
    ports: ["8000:80"]
    networks: [proxy]
    deploy:
      labels:
        # Lets this service read the traefik.* labels of the services in its networks.
        orch.proxy: traefik

  web:
    image: nginx:1.27
    networks: [proxy]
    deploy:
      replicas: 3
      labels:
        traefik.enable: "true"
        traefik.http.routers.web.rule: Host(`web.example.com`)
        traefik.http.services.web.loadbalancer.server.port: "80"

networks:
  # Other jobs join it with `external: true`.
  proxy:
    name: proxy
