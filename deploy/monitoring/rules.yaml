# Alerting rules for Prometheus. Scrape each cluster in a job of its own, whose name contains "grampus".
groups:
  - name: grampus
    rules:
      - alert: GrampusUnreachable
        expr: max by (job) (up{job=~".*grampus.*"}) == 0 or absent(up{job=~".*grampus.*"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus can't scrape any server
          description: The servers are down, or Prometheus has the wrong token or addresses. Its list of targets shows the error. If they are up, add "grampus" to the name of their job.

      - alert: GrampusNoLeader
        expr: max by (job) (grampus_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader, so no task starts
          description: Run `grampus cluster status` to see which servers are missing, and start them.

      # Grampus decides what is unhealthy, so these two cover servers, disks, clocks, workers, the
      # bucket and schedules. A server that is cut off has an outdated list, and is ignored.
      - alert: GrampusHealthError
        expr: |
          max by (job, kind, subject) (
            grampus_condition_start_timestamp_seconds{severity="error", kind!="no_leader"}
            and on (job, instance) max_over_time(grampus_has_leader[2m]) == 1
          )
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.subject }}"
          description: Run `grampus cluster status` for the cause and the remedy.

      - alert: GrampusHealthWarning
        expr: |
          max by (job, kind, subject) (
            grampus_condition_start_timestamp_seconds{severity="warning"}
            and on (job, instance) max_over_time(grampus_has_leader[2m]) == 1
          )
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.subject }}"
          description: Run `grampus cluster status` for the cause and the remedy.

      - alert: GrampusNoSpareServer
        expr: max by (job) (grampus_can_lose) == 0 and max by (job) (grampus_members{role="voter"}) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The cluster can't afford to lose another server
          description: Run `grampus cluster status` to see which server to start or replace.

      # A rolling restart of five servers can change the leader five times.
      - alert: GrampusFrequentElections
        expr: max by (job) (increase(grampus_leader_changes_total[15m])) > 7
        labels: {severity: warning}
        annotations:
          summary: The leader keeps changing
          description: Check the servers' disks, CPUs and network. `grampus cluster diagnostics` collects their logs.

      - alert: GrampusDiskFillingUp
        expr: predict_linear(grampus_disk_free_bytes[6h], 12 * 3600) < 0 and grampus_disk_free_bytes offset 3h
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.server }} will be full within 12 hours
          description: Enlarge the disk, shorten the `retention` setting, or keep large results in a bucket.

      - alert: GrampusCertificateExpiring
        expr: min by (job, kind) (grampus_expiry_timestamp_seconds{kind=~"ca|certificate"}) - time() < 2 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A certificate expires within two days
          description: Run `grampus cluster expiry` to see which one, and how to renew it.
