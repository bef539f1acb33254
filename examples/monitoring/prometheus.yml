global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # orch.internal is the node on which Prometheus runs. Every node answers for the whole cluster.
  - job_name: orch
    metrics_path: /metrics/cluster
    static_configs:
      - targets: ["orch.internal:7355"]

# Prometheus only shows its alerts. An Alertmanager sends them to you:
# alerting:
#   alertmanagers:
#     - static_configs:
#         - targets: ["alertmanager:9093"]
