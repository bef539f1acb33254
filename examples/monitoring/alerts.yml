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

      - alert: OrchServiceDown
        expr: |
          max without (instance) (orch_service_healthy_tasks{kind="service"}) == 0
          and max without (instance) (orch_service_wanted_tasks) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job_name }}.{{ $labels.service }} has no healthy task."
          command: "orch ps {{ $labels.job_name }}.{{ $labels.service }}"

      - alert: OrchServiceDegraded
        expr: |
          max without (instance) (orch_service_healthy_tasks{kind="service"}) > 0
          < max without (instance) (orch_service_wanted_tasks)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job_name }}.{{ $labels.service }} has fewer healthy tasks than it should."
          command: "orch ps {{ $labels.job_name }}.{{ $labels.service }}"

      # A task in a crash loop may run at each scrape, so the two alerts above can miss it.
      - alert: OrchServiceRestarting
        expr: max without (instance) (increase(orch_service_restarts_total[10m])) > 4
        labels: { severity: warning }
        annotations:
          summary: "The tasks of {{ $labels.job_name }}.{{ $labels.service }} keep restarting."
          command: "orch logs --tail 50 {{ $labels.job_name }}.{{ $labels.service }}"

      - alert: OrchTasksPending
        expr: max without (instance) (orch_service_pending_tasks) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Tasks of {{ $labels.job_name }}.{{ $labels.service }} find no node."
          command: "orch why {{ $labels.job_name }}.{{ $labels.service }}"

      # After a rollback the service works again, so that alert ends after an hour.
      - alert: OrchRolloutFailed
        expr: |
          max without (instance) (orch_service_rollout{state=~"paused|failed"}) == 1
          unless max without (instance) (min_over_time(orch_service_rollout{state="failed"}[1h])) == 1
        labels: { severity: warning }
        annotations:
          summary: "The last update of {{ $labels.job_name }}.{{ $labels.service }} has failed."
          command: "orch job status {{ $labels.job_name }}"

      - alert: OrchWorkFailed
        expr: max without (instance) (orch_cron_last_run_failed or orch_service_failed_tasks) > 0
        labels: { severity: warning }
        annotations:
          summary: "The last run of {{ $labels.job_name }}.{{ $labels.service }} has failed."
          command: "orch job status {{ $labels.job_name }}"

      - alert: OrchNodeDown
        expr: max without (instance) (orch_node_status{state="down"}) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node_name }} is down."
          command: "orch doctor"

      - alert: OrchDiskPressure
        expr: max without (instance) (orch_node_disk_pressure) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A disk of {{ $labels.node_name }} is almost full."
          command: "orch doctor"

      - alert: OrchEngineLost
        expr: max without (instance) (orch_node_engine_lost) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The Docker engine of {{ $labels.node_name }} does not answer."
          command: "orch doctor"

      - alert: OrchTunnelBroken
        expr: max without (instance) (orch_node_broken_tunnels) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The tunnel of {{ $labels.node_name }} has no direct path to some nodes."
          command: "orch doctor"

      # A first certificate may take some minutes.
      - alert: OrchDomainNotServed
        expr: max without (instance) (orch_route_served) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.domain }}{{ $labels.path }} is not served."
          command: "orch domain ls"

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

      - alert: OrchProxyFailing
        expr: max without (instance) (orch_proxy_serving) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The proxy of {{ $labels.node_name }} does not serve."
          command: "orch ingress status"

      - alert: OrchIngressUnknown
        expr: max without (instance) (orch_ingress_known) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The state of the ingress cannot be read, so its alerts are blind."
          command: "orch doctor"
