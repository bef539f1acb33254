# Every node gives the same figures. `max without (instance)` makes one alert of them, however many
# nodes are scraped. To test a change, run `promtool test rules alerts.test.yml`.
groups:
  - name: orch
    rules:
      # If your scrape job has another name than `orch`, change it here.
      - alert: OrchNoMetrics
        expr: max without (instance) (up{job="orch"}) == 0 or absent(up{job="orch"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No metrics of orch arrive, so all other alerts are blind. The targets page of Prometheus says why."
          command: "orch cluster status"

      # orch decides what is a problem. The code is left out, because it may change during one outage.
      - alert: OrchCritical
        expr: max without (instance, code) (orch_condition{severity="critical"})
        for: 1m
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.subject }} does not work."
          command: "orch status"

      - alert: OrchWarning
        expr: max without (instance, code) (orch_condition{severity="warning"})
        for: 5m
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.subject }} has a problem."
          command: "orch status"

      # A condition describes the present, so it ends between crashes that are minutes apart.
      - alert: OrchServiceRestarting
        expr: max without (instance) (increase(orch_service_restarts_total[10m])) > 4
        labels: { severity: warning }
        annotations:
          summary: "The tasks of {{ $labels.job_name }}.{{ $labels.service }} keep restarting."
          command: "orch logs --tail 50 {{ $labels.job_name }}.{{ $labels.service }}"

      # No fixed number of days suits both 90 days and 160 hours. So this fires when a third of the
      # time from the renewal to the expiry has passed. A certificate that orch does not renew has
      # no time of renewal, and gets 14 days.
      - alert: OrchCertificateExpiring
        expr: |
          max without (instance) (
            orch_certificate_expiry_timestamp_seconds - time() < (
              (orch_certificate_expiry_timestamp_seconds - orch_certificate_renewal_timestamp_seconds) * 2 / 3
              or orch_certificate_expiry_timestamp_seconds * 0 + 14 * 86400
            )
          )
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: >-
            The certificate {{ $labels.certificate }} has not been renewed, and
            {{ if gt $value 0.0 }}expires in {{ humanizeDuration $value }}{{ else }}has expired{{ end }}.
          command: "orch domain ls"

      - alert: OrchIngressUnknown
        expr: max without (instance) (orch_ingress_known) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The state of the ingress cannot be read, so its alerts are blind."
          command: "orch doctor"
