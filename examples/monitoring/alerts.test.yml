# promtool test rules alerts.test.yml
rule_files: [alerts.yml]

tests:
  - name: a service that is down gives one alert from two nodes, until it is back
    interval: 1m
    input_series:
      - series: 'orch_service_wanted_tasks{instance="a",job_name="shop",service="web",kind="service"}'
        values: 2x20
      - series: 'orch_service_healthy_tasks{instance="a",job_name="shop",service="web",kind="service"}'
        values: 2 0x4 2x14
      - series: 'orch_service_wanted_tasks{instance="b",job_name="shop",service="web",kind="service"}'
        values: 2x20
      - series: 'orch_service_healthy_tasks{instance="b",job_name="shop",service="web",kind="service"}'
        values: 2 0x4 2x14
    alert_rule_test:
      - alertname: OrchServiceDown
        eval_time: 1m
      - alertname: OrchServiceDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: { job_name: shop, service: web, kind: service, severity: critical }
            exp_annotations:
              summary: shop.web has no healthy task.
              command: orch ps shop.web
      - alertname: OrchServiceDown
        eval_time: 7m
      - alertname: OrchServiceDegraded
        eval_time: 15m

  - name: a stopped service and a run that starts are not down
    interval: 1m
    input_series:
      - series: 'orch_service_wanted_tasks{instance="a",job_name="shop",service="old",kind="service"}'
        values: 0x20
      - series: 'orch_service_healthy_tasks{instance="a",job_name="shop",service="old",kind="service"}'
        values: 0x20
      - series: 'orch_service_wanted_tasks{instance="a",job_name="shop",service="backup",kind="cron"}'
        values: 1x20
      - series: 'orch_service_healthy_tasks{instance="a",job_name="shop",service="backup",kind="cron"}'
        values: 0x20
    alert_rule_test:
      - alertname: OrchServiceDown
        eval_time: 15m
      - alertname: OrchServiceDegraded
        eval_time: 15m

  - name: a task that finds no node degrades its service
    interval: 1m
    input_series:
      - series: 'orch_service_wanted_tasks{instance="a",job_name="shop",service="web",kind="service"}'
        values: 3x20
      - series: 'orch_service_healthy_tasks{instance="a",job_name="shop",service="web",kind="service"}'
        values: 2x20
      - series: 'orch_service_pending_tasks{instance="a",job_name="shop",service="web",kind="service"}'
        values: 1x20
    alert_rule_test:
      - alertname: OrchServiceDown
        eval_time: 15m
      - alertname: OrchServiceDegraded
        eval_time: 15m
        exp_alerts:
          - exp_labels: { job_name: shop, service: web, kind: service, severity: warning }
            exp_annotations:
              summary: shop.web has fewer healthy tasks than it should.
              command: orch ps shop.web
      - alertname: OrchTasksPending
        eval_time: 15m
        exp_alerts:
          - exp_labels: { job_name: shop, service: web, kind: service, severity: warning }
            exp_annotations:
              summary: Tasks of shop.web find no node.
              command: orch why shop.web

  - name: a crash loop counts, and the reset by a new manager does not
    interval: 1m
    input_series:
      - series: 'orch_service_restarts_total{instance="a",job_name="shop",service="web",kind="service"}'
        values: 0+1x20
      - series: 'orch_service_restarts_total{instance="a",job_name="shop",service="db",kind="service"}'
        values: 50x10 0x9
    alert_rule_test:
      - alertname: OrchServiceRestarting
        eval_time: 15m
        exp_alerts:
          - exp_labels: { job_name: shop, service: web, kind: service, severity: warning }
            exp_annotations:
              summary: The tasks of shop.web keep restarting.
              command: orch logs --tail 50 shop.web

  - name: failed updates and runs
    interval: 1m
    input_series:
      - series: 'orch_service_rollout{instance="a",job_name="shop",service="web",kind="service",state="failed"}'
        values: 0 1x70
      - series: 'orch_service_rollout{instance="a",job_name="shop",service="db",kind="service",state="updating"}'
        values: 1x5
      - series: 'orch_cron_last_run_failed{instance="a",job_name="shop",service="backup",kind="cron"}'
        values: 1 1 0
      - series: 'orch_service_failed_tasks{instance="a",job_name="shop",service="import",kind="batch"}'
        values: 0 0 2
    alert_rule_test:
      - alertname: OrchRolloutFailed
        eval_time: 1m
        exp_alerts:
          - exp_labels:
              { job_name: shop, service: web, kind: service, state: failed, severity: warning }
            exp_annotations:
              summary: The last update of shop.web has failed.
              command: orch job status shop
      - alertname: OrchRolloutFailed
        eval_time: 65m
      - alertname: OrchWorkFailed
        eval_time: 1m
        exp_alerts:
          - exp_labels: { job_name: shop, service: backup, kind: cron, severity: warning }
            exp_annotations:
              summary: The last run of shop.backup has failed.
              command: orch job status shop
      - alertname: OrchWorkFailed
        eval_time: 2m
        exp_alerts:
          - exp_labels: { job_name: shop, service: import, kind: batch, severity: warning }
            exp_annotations:
              summary: The last run of shop.import has failed.
              command: orch job status shop

  - name: problems of nodes
    interval: 1m
    input_series:
      - series: 'orch_node_status{instance="a",node_name="n1",state="down"}'
        values: 1x20
      - series: 'orch_node_status{instance="a",node_name="n2",state="cordoned"}'
        values: 1x20
      - series: 'orch_node_disk_pressure{instance="a",node_name="n2"}'
        values: 1x20
      - series: 'orch_node_engine_lost{instance="a",node_name="n2"}'
        values: 1x20
      - series: 'orch_node_broken_tunnels{instance="a",node_name="n2"}'
        values: 2x20
    alert_rule_test:
      - alertname: OrchNodeDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: { node_name: n1, state: down, severity: warning }
            exp_annotations:
              summary: Node n1 is down.
              command: orch doctor
      - alertname: OrchDiskPressure
        eval_time: 15m
        exp_alerts:
          - exp_labels: { node_name: n2, severity: warning }
            exp_annotations:
              summary: A disk of n2 is almost full.
              command: orch doctor
      - alertname: OrchEngineLost
        eval_time: 15m
        exp_alerts:
          - exp_labels: { node_name: n2, severity: warning }
            exp_annotations:
              summary: The Docker engine of n2 does not answer.
              command: orch doctor
      - alertname: OrchTunnelBroken
        eval_time: 15m
        exp_alerts:
          - exp_labels: { node_name: n2, severity: warning }
            exp_annotations:
              summary: The tunnel of n2 has no direct path to some nodes.
              command: orch doctor

  - name: the metrics are missing only if no node has them
    interval: 1m
    input_series:
      - series: 'up{job="orch",instance="a"}'
        values: 0x10
      - series: 'up{job="orch",instance="b"}'
        values: 1x4 0x5
    alert_rule_test:
      - alertname: OrchNoMetrics
        eval_time: 4m
      - alertname: OrchNoMetrics
        eval_time: 8m
        exp_alerts:
          - exp_labels: { job: orch, severity: critical }
            exp_annotations:
              summary: No metrics of orch arrive, so all other alerts are blind. The targets page of Prometheus says why.
              command: orch cluster status

  - name: the metrics are missing if the scrape job has another name
    interval: 1m
    input_series:
      - series: 'up{job="cluster",instance="a"}'
        values: 1x10
    alert_rule_test:
      - alertname: OrchNoMetrics
        eval_time: 4m
        exp_alerts:
          - exp_labels: { job: orch, severity: critical }
            exp_annotations:
              summary: No metrics of orch arrive, so all other alerts are blind. The targets page of Prometheus says why.
              command: orch cluster status

  # The clock of a test begins at 0. In each of the next four, the limit is reached after one hour.
  - name: a certificate for 90 days alerts 20 days before its end
    interval: 4m
    input_series:
      - series: 'orch_certificate_expiry_timestamp_seconds{instance="a",certificate="a.test",source="acme"}'
        values: 1731600x60
      - series: 'orch_certificate_renewal_timestamp_seconds{instance="a",certificate="a.test",source="acme"}'
        values: "-860400x60"
    alert_rule_test:
      - alertname: OrchCertificateExpiring
        eval_time: 1h
      - alertname: OrchCertificateExpiring
        eval_time: 2h
        exp_alerts:
          - exp_labels: { certificate: "a.test", source: acme, severity: warning }
            exp_annotations:
              summary: The certificate a.test has not been renewed, and expires in 19d 23h 0m 0s.
              command: orch domain ls

  - name: a certificate for 45 days alerts 10 days before its end
    interval: 4m
    input_series:
      - series: 'orch_certificate_expiry_timestamp_seconds{instance="a",certificate="a.test",source="acme"}'
        values: 867600x60
      - series: 'orch_certificate_renewal_timestamp_seconds{instance="a",certificate="a.test",source="acme"}'
        values: "-428400x60"
    alert_rule_test:
      - alertname: OrchCertificateExpiring
        eval_time: 1h
      - alertname: OrchCertificateExpiring
        eval_time: 2h
        exp_alerts:
          - exp_labels: { certificate: "a.test", source: acme, severity: warning }
            exp_annotations:
              summary: The certificate a.test has not been renewed, and expires in 9d 23h 0m 0s.
              command: orch domain ls

  - name: a certificate for 160 hours alerts 35 hours before its end
    interval: 4m
    input_series:
      - series: 'orch_certificate_expiry_timestamp_seconds{instance="a",certificate="a.test",source="acme"}'
        values: 131600x60
      - series: 'orch_certificate_renewal_timestamp_seconds{instance="a",certificate="a.test",source="acme"}'
        values: "-60400x60"
    alert_rule_test:
      - alertname: OrchCertificateExpiring
        eval_time: 1h
      - alertname: OrchCertificateExpiring
        eval_time: 2h
        exp_alerts:
          - exp_labels: { certificate: "a.test", source: acme, severity: warning }
            exp_annotations:
              summary: The certificate a.test has not been renewed, and expires in 1d 10h 33m 20s.
              command: orch domain ls

  - name: a user's certificate alerts 14 days before its end
    interval: 4m
    input_series:
      - series: 'orch_certificate_expiry_timestamp_seconds{instance="a",certificate="*.test",source="own"}'
        values: 1213200x60
    alert_rule_test:
      - alertname: OrchCertificateExpiring
        eval_time: 1h
      - alertname: OrchCertificateExpiring
        eval_time: 2h
        exp_alerts:
          - exp_labels: { certificate: "*.test", source: own, severity: warning }
            exp_annotations:
              summary: The certificate *.test has not been renewed, and expires in 13d 23h 0m 0s.
              command: orch domain ls

  - name: a short certificate that is renewed an hour late is quiet, and an expired one is not
    interval: 4m
    input_series:
      - series: 'orch_certificate_expiry_timestamp_seconds{instance="a",certificate="a.test",source="acme"}'
        values: 192000x15 579600x45
      - series: 'orch_certificate_renewal_timestamp_seconds{instance="a",certificate="a.test",source="acme"}'
        values: 0x15 387600x45
      - series: 'orch_certificate_expiry_timestamp_seconds{instance="a",certificate="b.test",source="own"}'
        values: _x20 0x40
    alert_rule_test:
      - alertname: OrchCertificateExpiring
        eval_time: 1h
      - alertname: OrchCertificateExpiring
        eval_time: 2h
        exp_alerts:
          - exp_labels: { certificate: b.test, source: own, severity: warning }
            exp_annotations:
              summary: The certificate b.test has not been renewed, and has expired.
              command: orch domain ls

  - name: routes and proxies alert only if they stay out of service
    interval: 1m
    input_series:
      - series: 'orch_route_served{instance="a",domain="a.test",path="/api",job_name="shop",service="web"}'
        values: 0x10
      - series: 'orch_route_served{instance="a",domain="new.test",path="/",job_name="shop",service="web"}'
        values: 0x3 1x6
      - series: 'orch_proxy_serving{instance="a",node_name="n1"}'
        values: 0x10
      - series: 'orch_proxy_serving{instance="a",node_name="n2"}'
        values: 1x4 0 0 1x3
      - series: 'orch_ingress_known{instance="a"}'
        values: 1x10 0x10
    alert_rule_test:
      - alertname: OrchDomainNotServed
        eval_time: 3m
      - alertname: OrchDomainNotServed
        eval_time: 6m
        exp_alerts:
          - exp_labels:
              { domain: a.test, path: /api, job_name: shop, service: web, severity: critical }
            exp_annotations:
              summary: a.test/api is not served.
              command: orch domain ls
      - alertname: OrchProxyFailing
        eval_time: 6m
        exp_alerts:
          - exp_labels: { node_name: n1, severity: warning }
            exp_annotations:
              summary: The proxy of n1 does not serve.
              command: orch ingress status
      - alertname: OrchIngressUnknown
        eval_time: 12m
      - alertname: OrchIngressUnknown
        eval_time: 18m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: The state of the ingress cannot be read, so its alerts are blind.
              command: orch doctor
