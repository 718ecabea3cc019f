# Prometheus alert rules for Aquifer. See docs/operate/monitoring.md. The thresholds are starting points.
groups:
  - name: aquifer-nodes
    rules:
      - alert: AquiferNodeDown
        expr: up{job="aquifer"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          description: >-
            The jobs on the node's disk wait until it runs again. Restart it on the same volume. If the scrape gets 401 or 403,
            add Prometheus to the node's AQUIFER_TRUSTED_NETWORKS.
      - alert: AquiferRegionLost
        expr: max by (job) (aquifer_regions_lost) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A region is lost or cut off.
          description: Its queued jobs may be waiting. Run aquifer fleet, which names the region, its jobs and the remedy.
      - alert: AquiferFleetFault
        # A rolling upgrade is a fault while it lasts.
        expr: max by (job) (aquifer_fleet_problems{kind="fault"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The fleet has {{ $value }} faults."
          description: Run aquifer fleet, which gives the cause, the place and the remedy of each.
      - alert: AquiferValkeyFailing
        expr: >-
          sum by (job, instance) (rate(aquifer_cluster_valkey_failures_total[1m])) > 0
          or sum by (job, instance) (rate(aquifer_remote_claims_total{outcome="failed"}[1m])) > 0
          or sum by (job, instance) (aquifer_replication_up) == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use Valkey."
          description: A repeated job may run twice, and new jobs get no copy. Run aquifer fleet, which shows the error and the affected nodes.
      - alert: AquiferDiskFull
        expr: aquifer_store_disk_full == 1 or aquifer_admission_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full."
          description: The node rejects new jobs. Grow the volume or shorten the retention of finished jobs.
      - alert: AquiferCorruptRecords
        expr: increase(aquifer_store_corrupt_records_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The store of {{ $labels.instance }} has corrupt records."
          description: The node skips these records and logs them. Check the disk.
      - alert: AquiferCertificateAboutToExpire
        expr: aquifer_tls_certificate_expiry_timestamp_seconds - time() < 86400
        labels: {severity: critical}
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} expires within a day, or has expired."
          description: Clients, other nodes and Prometheus then cannot connect. Replace the certificate's files and send SIGHUP.
      - alert: AquiferCertificateExpiring
        expr: aquifer_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: Renew the certificate. The node serves the new files only after SIGHUP. Lower this threshold for short-lived certificates.
      - alert: AquiferReloadFailed
        expr: aquifer_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not reload its {{ $labels.source }}."
          description: The node uses the previous contents, and a restart would lose them or fail. The log names the problem.
      - alert: AquiferConfigurationDiffers
        expr: aquifer_cluster_differing_members > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The configuration of {{ $labels.instance }} differs from that of {{ $value }} other members."
          description: A limit may not apply, or a revoked token may still work. Give all members the same files, and run aquifer reload --fleet.
      - alert: AquiferSlowDisk
        expr: aquifer_wal_sync_lag_seconds > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Writes on {{ $labels.instance }} stay unsynced for {{ $value | humanizeDuration }}."
          description: A power loss would lose the unsynced writes. Check the latency and the IOPS limit of the volume.
      - alert: AquiferRejectingJobs
        expr: sum by (job, instance, reason) (rate(aquifer_admission_rejected_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects new jobs ({{ $labels.reason }})."
          description: Clients get 429. The reason names the admission limit that was exceeded.
      - alert: AquiferJobsNotReplicated
        # The only member of a cluster has no peer for its copies. Only a node that keeps them on peers has the last metric.
        expr: >-
          (aquifer_replication_up == 0 or aquifer_replication_jobs_without_copy > 0)
          unless (aquifer_cluster_sharers == 1 and aquifer_replication_held_copies == 0)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps no copies of its jobs."
          description: A lost disk would lose these jobs. The replication state in /health names the cause.
      - alert: AquiferNodeFenced
        expr: aquifer_replication_fenced == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} holds back its copied jobs."
          description: It cannot reach the members that may have taken them over. Run aquifer fleet at that node.
      - alert: AquiferValkeyNearlyFull
        expr: max by (job) (aquifer_replication_valkey_memory_ratio) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Valkey uses {{ $value | humanizePercentage }} of its memory."
          description: Once it is full, new jobs get no copy. Give it more memory, or shorten the retention of finished jobs.
      - alert: AquiferUnreadableCopies
        expr: aquifer_replication_unreadable_copies > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read {{ $value }} copies in Valkey."
          description: These jobs wait until a node has their key in AQUIFER_REPLICATION_KEYS.
  - name: aquifer-jobs
    rules:
      - alert: AquiferRouteFailing
        expr: max by (job, route, region) (aquifer_fleet_problems{kind=~"down|failing"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The calls of the route {{ $labels.route }} fail{{ with $labels.region }} in {{ . }}{{ end }}."
          description: Run aquifer fleet, which gives the status that they get, the nodes and the remedy.
      - alert: AquiferRouteOverloaded
        expr: max by (job, route, region) (aquifer_fleet_problems{kind="overloaded"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The route {{ $labels.route }} is overloaded{{ with $labels.region }} in {{ . }}{{ end }}."
          description: Run aquifer fleet, which names the limit and the top client.
      - alert: AquiferTargetDown
        expr: min by (job, line, target) (aquifer_target_held_until_timestamp_seconds > 0)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.target }} is down
            {{- with printf "min(aquifer_target_down_since_timestamp_seconds{line=%q,target=%q} > 0)" $labels.line $labels.target | query }}
            since {{ . | first | value | humanizeTimestamp }}{{ end }}.
            Its {{ if eq $labels.line "calls" }}jobs{{ else }}webhooks{{ end }} wait, and begin to fail at {{ $value | humanizeTimestamp }}.
          description: Start the host. If that takes longer, aquifer targets pause keeps its jobs, and hold_while_down under webhooks its deliveries.
      - alert: AquiferTargetStalled
        expr: >-
          sum by (job, target) (aquifer_backlog_jobs) > 0
          unless sum by (job, target) (rate(aquifer_dispatch_attempts_total[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has a backlog of {{ $value }} and no attempts."
          description: The target may be paused, may have sent a long Retry-After, or may be a pool without members.
      - alert: AquiferSlowDrain
        expr: >-
          sum by (job, target) (aquifer_backlog_jobs)
          / (sum by (job, target) (rate(aquifer_jobs_total[10m])) > 0) > 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The backlog of {{ $labels.target }} needs {{ $value | humanizeDuration }} to drain."
          description: Raise the target's limits if the target has capacity, or submit fewer jobs.
      - alert: AquiferTargetErrors
        expr: >-
          sum by (job, target) (rate(aquifer_dispatch_attempts_total{status_class=~"5xx|error"}[5m]))
          / sum by (job, target) (rate(aquifer_dispatch_attempts_total[5m])) > 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the attempts at {{ $labels.target }} get a 5xx or no response."
          description: Check the target. Jobs fail once their retries are used up.
      - alert: AquiferBackendDown
        expr: min by (job, target, backend) (avg_over_time(aquifer_backend_up[1m])) < 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The backend {{ $labels.backend }} of {{ $labels.target }} is down or hung."
          description: Other backends take its calls, if there are any. Restart it, or pause it if the outage is planned.
      - alert: AquiferBackendErrors
        expr: >-
          sum by (job, target, backend) (rate(aquifer_backend_requests_total{status_class=~"5xx|error"}[5m]))
          / sum by (job, target, backend) (rate(aquifer_backend_requests_total[5m])) > 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.backend }} get a 5xx or no response."
          description: Read the backend's log. Its health path may not cover what is broken.
      - alert: AquiferBackendSlow
        expr: >-
          sum by (job, target, backend) (rate(aquifer_backend_response_seconds_sum[10m]))
          / sum by (job, target, backend) (rate(aquifer_backend_response_seconds_count[10m]))
          > on (job, target) group_left () 1 + 5 * min by (job, target) (
          sum by (job, target, backend) (rate(aquifer_backend_response_seconds_sum[10m]))
          / sum by (job, target, backend) (rate(aquifer_backend_response_seconds_count[10m])))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.backend }} takes {{ $value | humanizeDuration }} to respond, over five times as long as another backend."
          description: Check its machine. Exclude the routes whose backends serve different models from this rule.
      - alert: AquiferClientsGivingUp
        expr: >-
          sum by (job, route) (rate(aquifer_route_gave_up_total[5m]))
          / sum by (job, route) (rate(aquifer_route_requests_total[5m])) > 0.05
          and sum by (job, route) (increase(aquifer_route_gave_up_total[5m])) >= 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the clients of the route {{ $labels.route }} give up."
          description: Run aquifer status to see who they are, and which kinds of request take the backend's time.
      - alert: AquiferJobsFailing
        expr: >-
          sum by (job, target) (rate(aquifer_jobs_total{outcome="failed"}[5m]))
          / sum by (job, target) (rate(aquifer_jobs_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the jobs for {{ $labels.target }} fail."
          description: List the failed jobs to see their reasons, and redrive the jobs after the fix. Cancelled jobs count as failed.
      - alert: AquiferJobsExpiring
        expr: sum by (job, target) (increase(aquifer_jobs_total{outcome="expired"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Jobs for {{ $labels.target }} reach their deadline in the queue."
          description: The wait for the target is longer than the jobs' deadlines allow. Raise its limits or set later deadlines.
      - alert: AquiferWebhooksFailing
        expr: >-
          sum by (job) (rate(aquifer_webhooks_total{outcome="failed"}[15m]))
          / sum by (job) (rate(aquifer_webhooks_total[15m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the webhook deliveries fail for good."
          description: A receiver rejected a delivery, or the delivery used up its retries. Fix the receiver and redrive the deliveries.
