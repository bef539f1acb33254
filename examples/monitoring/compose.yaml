# Prometheus with alerts for this cluster. The nodes must carry the overlay.
#
#   orch run examples/monitoring/compose.yaml
#   orch port-forward monitoring.prometheus 9090     then open http://localhost:9090/alerts
#
# After a change to prometheus.yml or alerts.yml, run the first command again.
# Prometheus has no login, so this job publishes no port.
name: monitoring

services:
  prometheus:
    image: prom/prometheus:v3.13.1
    configs:
      - { source: prometheus, target: /etc/prometheus/prometheus.yml }
      - { source: alerts, target: /etc/prometheus/alerts.yml }
    volumes: ["data:/prometheus"]
    networks: [monitoring]
    deploy:
      labels:
        # Lets this service read the metrics of all services and nodes, and nothing else.
        orch.metrics: read

configs:
  prometheus: { file: ./prometheus.yml }
  alerts: { file: ./alerts.yml }

volumes:
  data:

networks:
  # Grafana and Alertmanager join it with `external: true`.
  monitoring:
    name: monitoring
