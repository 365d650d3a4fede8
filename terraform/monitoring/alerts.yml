# Prometheus alert rules. Each runbook is a section of the manual, which is installed in PREFIX/share/doc/gangd.
# To turn these paths into links, see docs/operate/monitoring.md#find-an-alerts-runbook.
groups:
  - name: gangd
    rules:
      - alert: GangdNoLeader
        expr: count by (job) (up{job=~"gangd.*"}) unless on (job) gangd_leader == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The cluster has no leader, so no gang can start.
          runbook: docs/operate/runbooks.md#gangdnoleader

      - alert: GangdAgentDown
        expr: up{job=~"gangd.*"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Agent {{ $labels.instance }} cannot be scraped.
          runbook: docs/operate/runbooks.md#gangdagentdown

      - alert: GangdLeaderFlapping
        expr: sum by (job) (resets(gangd_leader[30m])) > 3
        labels:
          severity: warning
        annotations:
          summary: Leadership was lost more than 3 times in 30 minutes.
          runbook: docs/operate/runbooks.md#gangdleaderflapping

      - alert: GangdInternalErrors
        expr: increase(gangd_faults_total[15m]) > 0 or increase(gangd_video_faults_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: Agent {{ $labels.instance }} logged an internal error or a corrupt record.
          runbook: docs/operate/runbooks.md#gangdinternalerrors

      - alert: GangdSlowCommits
        expr: histogram_quantile(0.99, sum by (job, le) (rate(gangd_commit_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The p99 latency of Consul commits is above 500 ms.
          runbook: docs/operate/runbooks.md#gangdslowcommits

      # A few minutes of overload are normal after a failover. The average also catches an overload that recurs.
      - alert: GangdAgentOverloaded
        expr: avg_over_time(gangd_agent_overloaded[30m]) > 0.3
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Agent {{ $labels.instance }} lacks CPU time, and detects silent nodes later.
          runbook: docs/operate/runbooks.md#gangdagentoverloaded

      - alert: GangdAPIErrors
        expr: |
          sum by (job) (rate(gangd_http_requests_total{route=~"/v1/.*", status=~"5.."}[5m]))
          / sum by (job) (rate(gangd_http_requests_total{route=~"/v1/.*"}[5m])) > 0.05
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: More than 5% of API requests fail with a server error.
          runbook: docs/operate/runbooks.md#gangdapierrors

      - alert: GangdReloadFailed
        expr: gangd_config_last_reload_successful == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Agent {{ $labels.instance }} rejected its configuration files.
          runbook: docs/operate/runbooks.md#gangdreloadfailed

      - alert: GangdRestartPending
        expr: gangd_config_pending_restart_settings > 0
        for: 1h
        labels:
          severity: info
        annotations:
          summary: Agent {{ $labels.instance }} has changed settings that need a restart.
          runbook: docs/operate/runbooks.md#gangdrestartpending

      - alert: GangdConfigurationDiffers
        expr: max by (job) (gangd_config_hash) != min by (job) (gangd_config_hash)
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Agents have different settings, so a failover would change them.
          runbook: docs/operate/runbooks.md#gangdconfigurationdiffers

      - alert: GangdWaitAboveTarget
        expr: |
          max by (job, tier) (gangd_queue_oldest_seconds)
          > max by (job, tier) (gangd_tier_target_wait_seconds > 0)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Gangs of tier {{ $labels.tier }} wait longer than its target_wait.
          runbook: docs/operate/runbooks.md#gangdwaitabovetarget

      - alert: GangdIdleGPUsWithQueue
        expr: |
          sum by (job) (gangd_gpu_states{state="free"}) / sum by (job) (gangd_gpu_states) > 0.5
          and max by (job) (gangd_queue_oldest_seconds) > 1800
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Gangs have waited for an hour while most GPUs are free.
          runbook: docs/operate/runbooks.md#gangdidlegpuswithqueue

      # The leader times each gang, so the rule needs no "for".
      - alert: GangdGangNotStarting
        expr: max by (job, reason) (gangd_startable_wait_seconds) >= 600
        labels:
          severity: warning
        annotations:
          summary: A gang has waited for ten minutes beside free GPUs, with reason {{ $labels.reason }}.
          runbook: docs/operate/runbooks.md#gangdgangnotstarting

      - alert: GangdGangsFailing
        expr: |
          sum by (job) (increase(gangd_gangs_finished_total{state="failed"}[30m])) > 5
          > 0.2 * sum by (job) (increase(gangd_gangs_finished_total[30m]))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: More than 5 gangs, and over 20% of those that finished, failed in 30 minutes.
          runbook: docs/operate/runbooks.md#gangdgangsfailing

      # A healthy, busy cluster of four to ten nodes reaches about 65%. Raise the threshold for a larger one.
      # The second condition tests allocation, not the queue, in which gangs also wait for a quota on an idle cluster.
      - alert: GangdLowGoodput
        expr: |
          max by (job) (gangd_goodput_ratio) < 0.5
          and sum by (job) (rate(gangd_gpu_seconds_total{use="idle"}[1h])) / sum by (job) (rate(gangd_gpu_seconds_total[1h])) < 0.25
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Goodput is below 50% although over 75% of the GPU time is allocated.
          runbook: docs/operate/runbooks.md#gangdlowgoodput

      - alert: GangdNodesUnavailable
        expr: sum by (job) (gangd_nodes{state=~"silent|unhealthy|unknown|down"}) / sum by (job) (gangd_nodes) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: More than 5% of nodes are silent, unhealthy, unknown or down.
          runbook: docs/operate/runbooks.md#gangdnodesunavailable

      - alert: GangdNodeUnhealthy
        expr: sum by (job, check) (gangd_unhealthy_nodes{check!="blob_store"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Some nodes fail the {{ $labels.check }} check and take no gangs.
          runbook: docs/operate/runbooks.md#gangdnodeunhealthy

      - alert: GangdMountHung
        expr: max by (job) (gangd_hung_mount_nodes) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A network mount does not respond on some nodes, and blocks the gangs that use it.
          runbook: docs/operate/runbooks.md#gangdmounthung

      - alert: GangdHealthBreakerOpen
        expr: max by (job) (max_over_time(gangd_health_breaker_open[2m])) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: gangd has stopped taking suspect GPUs and nodes out of service, because too many are out already.
          runbook: docs/operate/runbooks.md#gangdhealthbreakeropen

      - alert: GangdBlobStoreDown
        expr: gangd_blob_store_up == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: The blob store is hung, unreachable or not mounted on {{ $labels.instance }}.
          runbook: docs/operate/runbooks.md#gangdblobstoredown

      - alert: GangdNodeCannotWriteBlobs
        expr: sum by (job) (gangd_blob_unwritable_nodes) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Some nodes cannot write to the blob store.
          runbook: docs/operate/runbooks.md#gangdnodecannotwriteblobs

      - alert: GangdCredentialExpiring
        expr: gangd_credentials_expiring > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Agent {{ $labels.instance }} reports an expiring {{ $labels.kind }}.
          runbook: docs/operate/runbooks.md#gangdcredentialexpiring

      - alert: GangdGPUsOutOfService
        expr: sum by (job, state) (gangd_gpu_states{state=~"unhealthy|quarantined"}) > 0
        for: 30m
        labels:
          severity: info
        annotations:
          summary: Some GPUs are {{ $labels.state }}.
          runbook: docs/operate/runbooks.md#gangdgpusoutofservice

      - alert: GangdWeightDownloadsFailing
        expr: sum by (job, code) (increase(gangd_weights_download_failures_total[10m])) > 0
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: Weight downloads keep failing with {{ $labels.code }}.
          runbook: docs/operate/runbooks.md#gangdweightdownloadsfailing

      - alert: GangdRolloutHalted
        expr: max by (job, model, version) (gangd_rollout_halted) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The rollout of version {{ $labels.version }} of {{ $labels.model }} has halted.
          runbook: docs/operate/runbooks.md#gangdrollouthalted

      - alert: GangdPoolNodesOverdue
        expr: max by (job, pool) (gangd_pool_overdue_nodes) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Nodes of pool {{ $labels.pool }} have not joined within boot_timeout.
          runbook: docs/operate/runbooks.md#gangdpoolnodesoverdue
