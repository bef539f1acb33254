# promtool test rules alerts.test.yml
rule_files: [alerts.yml]

tests:
  - name: an outage gives one alert from two nodes and two codes, until it is over
    interval: 1m
    input_series:
      - series: 'orch_condition{instance="a",kind="service",subject="shop.web",code="unhealthy",severity="critical"}'
        values: _ 1 1 stale
      - series: 'orch_condition{instance="b",kind="service",subject="shop.web",code="keeps-failing",severity="critical"}'
        values: _ _ _ 1 1 stale
    alert_rule_test:
      - alertname: OrchCritical
        eval_time: 1m
      - alertname: OrchCritical
        eval_time: 3m
        exp_alerts:
          - exp_labels: { kind: service, subject: shop.web, severity: critical }
            exp_annotations:
              summary: The service shop.web does not work.
              command: orch status
      - alertname: OrchCritical
        eval_time: 7m

  - name: a warning alerts when it lasts, and progress never does
    interval: 1m
    input_series:
      - series: 'orch_condition{instance="a",kind="node",subject="n2",code="disk-pressure",severity="warning"}'
        values: 1x20
      - series: 'orch_condition{instance="a",kind="service",subject="shop.db",code="updating",severity="progress"}'
        values: 1x20
    alert_rule_test:
      - alertname: OrchWarning
        eval_time: 3m
      - alertname: OrchCritical
        eval_time: 15m
      - alertname: OrchWarning
        eval_time: 15m
        exp_alerts:
          - exp_labels: { kind: node, subject: n2, severity: warning }
            exp_annotations:
              summary: The node n2 has a problem.
              command: orch status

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

  - name: an ingress that cannot be read alerts only if that lasts
    interval: 1m
    input_series:
      - series: 'orch_ingress_known{instance="a"}'
        values: 1x10 0x10
    alert_rule_test:
      - alertname: OrchIngressUnknown
        eval_time: 12m
      - alertname: OrchIngressUnknown
        eval_time: 18m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: The state of the ingress cannot be read, so its alerts are blind.
              command: orch doctor
