# Each alert stays quiet on harmless input, and then fires.
rule_files:
  - ../alerts.yml

tests:
  - interval: 1m
    input_series:
      - series: up{job="gangd",instance="a"}
        values: 1+0x9 0+0x20
      - series: up{job="gangd",instance="b"}
        values: 1+0x30
      - series: gangd_leader{job="gangd",instance="a"}
        values: 1 1 1 1 1 0 1 1 1 1 stale
      - series: gangd_leader{job="gangd",instance="b"}
        values: 0+0x30
    alert_rule_test:
      - {alertname: GangdNoLeader, eval_time: 5m, exp_alerts: []}
      - alertname: GangdNoLeader
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: gangd, severity: critical}
            exp_annotations:
              summary: The cluster has no leader, so no gang can start.
              runbook: docs/operate/runbooks.md#gangdnoleader

  - interval: 1m
    input_series:
      - series: up{job="gangd",instance="a"}
        values: 1 0+0x20
      - series: up{job="other",instance="x"}
        values: 0+0x20
    alert_rule_test:
      - {alertname: GangdAgentDown, eval_time: 4m, exp_alerts: []}
      - alertname: GangdAgentDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: gangd, instance: a, severity: warning}
            exp_annotations:
              summary: Agent a cannot be scraped.
              runbook: docs/operate/runbooks.md#gangdagentdown

  - interval: 1m
    input_series:
      - series: gangd_leader{job="gangd",instance="a"}
        values: 1 0 1 0 1 1
      - series: gangd_leader{job="gangd",instance="b"}
        values: 0 1 0 1 0 0
    alert_rule_test:
      - {alertname: GangdLeaderFlapping, eval_time: 3m, exp_alerts: []}
      - alertname: GangdLeaderFlapping
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: gangd, severity: warning}
            exp_annotations:
              summary: Leadership was lost more than 3 times in 30 minutes.
              runbook: docs/operate/runbooks.md#gangdleaderflapping

  - interval: 1m
    input_series:
      - series: gangd_faults_total{job="gangd",instance="a"}
        values: 2+0x20 3+0x10
    alert_rule_test:
      - {alertname: GangdInternalErrors, eval_time: 19m, exp_alerts: []}
      - alertname: GangdInternalErrors
        eval_time: 22m
        exp_alerts:
          - exp_labels: {job: gangd, instance: a, severity: warning}
            exp_annotations:
              summary: Agent a logged an internal error or a corrupt record.
              runbook: docs/operate/runbooks.md#gangdinternalerrors

  - interval: 1m
    input_series:
      - series: gangd_commit_seconds_bucket{job="gangd",instance="a",le="0.04096"}
        values: 0+100x20 2000+0x30
      - series: gangd_commit_seconds_bucket{job="gangd",instance="a",le="1.31072"}
        values: 0+100x50
      - series: gangd_commit_seconds_bucket{job="gangd",instance="a",le="+Inf"}
        values: 0+100x50
    alert_rule_test:
      - {alertname: GangdSlowCommits, eval_time: 20m, exp_alerts: []}
      - alertname: GangdSlowCommits
        eval_time: 40m
        exp_alerts:
          - exp_labels: {job: gangd, severity: warning}
            exp_annotations:
              summary: The p99 latency of Consul commits is above 500 ms.
              runbook: docs/operate/runbooks.md#gangdslowcommits

  - interval: 1m
    input_series:
      - series: gangd_http_requests_total{job="gangd",instance="a",route="/v1/gangs",status="201"}
        values: 0+100x50
      - series: gangd_http_requests_total{job="gangd",instance="a",route="/v1/gangs",status="503"}
        values: 0+1x20 40+20x30
      - series: gangd_http_requests_total{job="gangd",instance="a",route="/readyz",status="503"}
        values: 0+100x50
    alert_rule_test:
      - {alertname: GangdAPIErrors, eval_time: 20m, exp_alerts: []}
      - alertname: GangdAPIErrors
        eval_time: 40m
        exp_alerts:
          - exp_labels: {job: gangd, severity: critical}
            exp_annotations:
              summary: More than 5% of API requests fail with a server error.
              runbook: docs/operate/runbooks.md#gangdapierrors

  - interval: 1m
    input_series:
      - series: gangd_config_last_reload_successful{job="gangd",instance="a"}
        values: 1+0x10 0+0x10
    alert_rule_test:
      - {alertname: GangdReloadFailed, eval_time: 12m, exp_alerts: []}
      - alertname: GangdReloadFailed
        eval_time: 17m
        exp_alerts:
          - exp_labels: {job: gangd, instance: a, severity: warning}
            exp_annotations:
              summary: Agent a rejected its configuration files.
              runbook: docs/operate/runbooks.md#gangdreloadfailed

  - interval: 1m
    input_series:
      - series: gangd_config_pending_restart_settings{job="gangd",instance="a"}
        values: 0+0x10 2+0x70
    alert_rule_test:
      - {alertname: GangdRestartPending, eval_time: 65m, exp_alerts: []}
      - alertname: GangdRestartPending
        eval_time: 75m
        exp_alerts:
          - exp_labels: {job: gangd, instance: a, severity: info}
            exp_annotations:
              summary: Agent a has changed settings that need a restart.
              runbook: docs/operate/runbooks.md#gangdrestartpending

  - interval: 1m
    input_series:
      - series: gangd_config_hash{job="gangd",instance="a"}
        values: 7+0x10 8+0x40
      - series: gangd_config_hash{job="gangd",instance="b"}
        values: 7+0x50
    alert_rule_test:
      - {alertname: GangdConfigurationDiffers, eval_time: 35m, exp_alerts: []}
      - alertname: GangdConfigurationDiffers
        eval_time: 45m
        exp_alerts:
          - exp_labels: {job: gangd, severity: warning}
            exp_annotations:
              summary: Agents have different settings, so a failover would change them.
              runbook: docs/operate/runbooks.md#gangdconfigurationdiffers

  - interval: 1m
    input_series:
      - series: gangd_queue_oldest_seconds{job="gangd",instance="a",tier="production",tenant="x"}
        values: 0+60x40
      - series: gangd_queue_oldest_seconds{job="gangd",instance="a",tier="background",tenant="x"}
        values: 0+60x40
      - series: gangd_tier_target_wait_seconds{job="gangd",instance="a",tier="production"}
        values: 600+0x40
      - series: gangd_tier_target_wait_seconds{job="gangd",instance="a",tier="background"}
        values: 0+0x40
    alert_rule_test:
      - {alertname: GangdWaitAboveTarget, eval_time: 20m, exp_alerts: []}
      - alertname: GangdWaitAboveTarget
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: gangd, tier: production, severity: warning}
            exp_annotations:
              summary: Gangs of tier production wait longer than its target_wait.
              runbook: docs/operate/runbooks.md#gangdwaitabovetarget

  - interval: 1m
    input_series:
      - series: gangd_queue_oldest_seconds{job="gangd",instance="a"}
        values: 0+60x120
      - series: gangd_gpu_states{job="gangd",instance="a",state="free"}
        values: 1+0x70 60+0x50
      - series: gangd_gpu_states{job="gangd",instance="a",state="allocated"}
        values: 63+0x70 4+0x50
    alert_rule_test:
      - {alertname: GangdIdleGPUsWithQueue, eval_time: 70m, exp_alerts: []}
      - alertname: GangdIdleGPUsWithQueue
        eval_time: 110m
        exp_alerts:
          - exp_labels: {job: gangd, severity: warning}
            exp_annotations:
              summary: Gangs have waited for an hour while most GPUs are free.
              runbook: docs/operate/runbooks.md#gangdidlegpuswithqueue

  # A lost writer holds one gang from minute 5 to minute 20. Another gang is held by its owner throughout,
  # and a stream of others wait for a warm lane, each for half a minute.
  - interval: 1m
    input_series:
      - series: gangd_startable_wait_seconds{job="gangd",instance="a",tier="production",tenant="acme",reason="lost_writer"}
        values: 0+0x4 0+60x15 0+0x10
      - series: gangd_startable_wait_seconds{job="gangd",instance="a",tier="production",tenant="acme",reason="warm_lane"}
        values: 30+0x30
      - series: gangd_waiting_gangs{job="gangd",instance="a",tier="production",tenant="acme",reason="held"}
        values: 1+0x30
    alert_rule_test:
      - {alertname: GangdGangNotStarting, eval_time: 14m, exp_alerts: []}
      - alertname: GangdGangNotStarting
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: gangd, reason: lost_writer, severity: warning}
            exp_annotations:
              summary: A gang has waited for ten minutes beside free GPUs, with reason lost_writer.
              runbook: docs/operate/runbooks.md#gangdgangnotstarting
      - {alertname: GangdGangNotStarting, eval_time: 21m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: gangd_gangs_finished_total{job="gangd",instance="a",state="succeeded"}
        values: 0+10x70
      - series: gangd_gangs_finished_total{job="gangd",instance="a",state="failed"}
        values: 0+1x30 40+10x40
    alert_rule_test:
      - {alertname: GangdGangsFailing, eval_time: 30m, exp_alerts: []}
      - alertname: GangdGangsFailing
        eval_time: 60m
        exp_alerts:
          - exp_labels: {job: gangd, severity: warning}
            exp_annotations:
              summary: More than 5 gangs, and over 20% of those that finished, failed in 30 minutes.
              runbook: docs/operate/runbooks.md#gangdgangsfailing

  - interval: 1m
    input_series:
      # Healthy for an hour, and then it repeats much of its work.
      - series: gangd_goodput_ratio{job="gangd",instance="a"}
        values: 0.65+0x60 0.4+0x120
      - series: gangd_gpu_seconds_total{job="gangd",instance="a",use="running"}
        values: 0+700x180
      - series: gangd_gpu_seconds_total{job="gangd",instance="a",use="overhead"}
        values: 0+200x180
      - series: gangd_gpu_seconds_total{job="gangd",instance="a",use="idle"}
        values: 0+100x180
      # Mostly idle.
      - series: gangd_goodput_ratio{job="gangd-idle",instance="a"}
        values: 0.2+0x180
      - series: gangd_gpu_seconds_total{job="gangd-idle",instance="a",use="running"}
        values: 0+200x180
      - series: gangd_gpu_seconds_total{job="gangd-idle",instance="a",use="overhead"}
        values: 0+50x180
      - series: gangd_gpu_seconds_total{job="gangd-idle",instance="a",use="idle"}
        values: 0+750x180
    alert_rule_test:
      - {alertname: GangdLowGoodput, eval_time: 60m, exp_alerts: []}
      - alertname: GangdLowGoodput
        eval_time: 150m
        exp_alerts:
          - exp_labels: {job: gangd, severity: warning}
            exp_annotations:
              summary: Goodput is below 50% although over 75% of the GPU time is allocated.
              runbook: docs/operate/runbooks.md#gangdlowgoodput

  - interval: 1m
    input_series:
      - series: gangd_nodes{job="gangd",instance="a",state="ready"}
        values: 80+0x40
      - series: gangd_nodes{job="gangd",instance="a",state="maintenance"}
        values: 20+0x40
      - series: gangd_nodes{job="gangd",instance="a",state="silent"}
        values: 1+0x20 9+0x20
    alert_rule_test:
      - {alertname: GangdNodesUnavailable, eval_time: 20m, exp_alerts: []}
      - alertname: GangdNodesUnavailable
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: gangd, severity: warning}
            exp_annotations:
              summary: More than 5% of nodes are silent, unhealthy, unknown or down.
              runbook: docs/operate/runbooks.md#gangdnodesunavailable

  # The breaker opens once, and later keeps closing for a moment as short backoffs expire.
  - interval: 1m
    input_series:
      - series: gangd_health_breaker_open{job="gangd",instance="a"}
        values: 0 1 0+0x7 1 1 0 1 1 0 1 1 0+0x10
    alert_rule_test:
      - {alertname: GangdHealthBreakerOpen, eval_time: 7m, exp_alerts: []}
      - alertname: GangdHealthBreakerOpen
        eval_time: 17m
        exp_alerts:
          - exp_labels: {job: gangd, severity: warning}
            exp_annotations:
              summary: gangd has stopped taking suspect GPUs and nodes out of service, because too many are out already.
              runbook: docs/operate/runbooks.md#gangdhealthbreakeropen
      - {alertname: GangdHealthBreakerOpen, eval_time: 25m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: gangd_gpu_states{job="gangd",instance="a",state="foreign"}
        values: 8+0x50
      - series: gangd_gpu_states{job="gangd",instance="a",state="quarantined"}
        values: 0+0x10 1+0x40
    alert_rule_test:
      - {alertname: GangdGPUsOutOfService, eval_time: 35m, exp_alerts: []}
      - alertname: GangdGPUsOutOfService
        eval_time: 45m
        exp_alerts:
          - exp_labels: {job: gangd, state: quarantined, severity: info}
            exp_annotations:
              summary: Some GPUs are quarantined.
              runbook: docs/operate/runbooks.md#gangdgpusoutofservice

  - interval: 1m
    input_series:
      - series: gangd_weights_download_failures_total{job="gangd",instance="a",code="disk_full"}
        values: 0 1+0x30 2+1x30
    alert_rule_test:
      - {alertname: GangdWeightDownloadsFailing, eval_time: 25m, exp_alerts: []}
      - alertname: GangdWeightDownloadsFailing
        eval_time: 60m
        exp_alerts:
          - exp_labels: {job: gangd, code: disk_full, severity: warning}
            exp_annotations:
              summary: Weight downloads keep failing with disk_full.
              runbook: docs/operate/runbooks.md#gangdweightdownloadsfailing

  - interval: 1m
    input_series:
      - series: gangd_rollout_halted{job="gangd",instance="a",model="wan",version="3f9c0a1b77de"}
        values: 0+0x10 1+0x5 stale
    alert_rule_test:
      - {alertname: GangdRolloutHalted, eval_time: 10m, exp_alerts: []}
      - alertname: GangdRolloutHalted
        eval_time: 13m
        exp_alerts:
          - exp_labels: {job: gangd, model: wan, version: 3f9c0a1b77de, severity: warning}
            exp_annotations:
              summary: The rollout of version 3f9c0a1b77de of wan has halted.
              runbook: docs/operate/runbooks.md#gangdrollouthalted
      - {alertname: GangdRolloutHalted, eval_time: 18m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: gangd_pool_overdue_nodes{job="gangd",instance="a",pool="h100"}
        values: 0+0x10 2+0x20
    alert_rule_test:
      - {alertname: GangdPoolNodesOverdue, eval_time: 20m, exp_alerts: []}
      - alertname: GangdPoolNodesOverdue
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: gangd, pool: h100, severity: warning}
            exp_annotations:
              summary: Nodes of pool h100 have not joined within boot_timeout.
              runbook: docs/operate/runbooks.md#gangdpoolnodesoverdue

  - interval: 1m
    input_series:
      - series: gangd_hung_mount_nodes{job="gangd",instance="a"}
        values: 0 3 3 0 0 2+0x10
    alert_rule_test:
      - {alertname: GangdMountHung, eval_time: 7m, exp_alerts: []}
      - alertname: GangdMountHung
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: gangd, severity: warning}
            exp_annotations:
              summary: A network mount does not respond on some nodes, and blocks the gangs that use it.
              runbook: docs/operate/runbooks.md#gangdmounthung

  - interval: 1m
    input_series:
      - series: gangd_unhealthy_nodes{job="gangd",instance="a",check="network"}
        values: 0+0x10 1+0x20
      - series: gangd_unhealthy_nodes{job="gangd",instance="a",check="blob_store"}
        values: 1+0x30
    alert_rule_test:
      - {alertname: GangdNodeUnhealthy, eval_time: 13m, exp_alerts: []}
      - alertname: GangdNodeUnhealthy
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: gangd, check: network, severity: warning}
            exp_annotations:
              summary: Some nodes fail the network check and take no gangs.
              runbook: docs/operate/runbooks.md#gangdnodeunhealthy

  - interval: 1m
    input_series:
      - series: gangd_blob_store_up{job="gangd",instance="a"}
        values: 1 1 0 1 1 0+0x5 1+0x5
      - series: gangd_blob_store_up{job="gangd",instance="b"}
        values: 1+0x16
    alert_rule_test:
      - {alertname: GangdBlobStoreDown, eval_time: 2m, exp_alerts: []}
      - alertname: GangdBlobStoreDown
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: gangd, instance: a, severity: critical}
            exp_annotations:
              summary: The blob store is hung, unreachable or not mounted on a.
              runbook: docs/operate/runbooks.md#gangdblobstoredown
      - {alertname: GangdBlobStoreDown, eval_time: 12m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: gangd_blob_unwritable_nodes{job="gangd",instance="a"}
        values: 0+0x10 1+0x20
    alert_rule_test:
      - {alertname: GangdNodeCannotWriteBlobs, eval_time: 13m, exp_alerts: []}
      - alertname: GangdNodeCannotWriteBlobs
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: gangd, severity: warning}
            exp_annotations:
              summary: Some nodes cannot write to the blob store.
              runbook: docs/operate/runbooks.md#gangdnodecannotwriteblobs

  - interval: 1m
    input_series:
      - series: gangd_credentials_expiring{job="gangd",instance="a",kind="node_token"}
        values: 0+0x10 1+0x20
    alert_rule_test:
      - {alertname: GangdCredentialExpiring, eval_time: 13m, exp_alerts: []}
      - alertname: GangdCredentialExpiring
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: gangd, instance: a, kind: node_token, severity: warning}
            exp_annotations:
              summary: Agent a reports an expiring node_token.
              runbook: docs/operate/runbooks.md#gangdcredentialexpiring

  - interval: 1m
    input_series:
      - series: gangd_agent_overloaded{job="gangd",instance="once"}
        values: 1+0x3 0+0x40
      - series: gangd_agent_overloaded{job="gangd",instance="recurring"}
        values: 0+0x9 1+0x4 0 0 1+0x4 0 0 1+0x4 0 0 1+0x4 0 0
    alert_rule_test:
      - {alertname: GangdAgentOverloaded, eval_time: 15m, exp_alerts: []}
      - alertname: GangdAgentOverloaded
        eval_time: 37m
        exp_alerts:
          - exp_labels: {job: gangd, instance: recurring, severity: warning}
            exp_annotations:
              summary: Agent recurring lacks CPU time, and detects silent nodes later.
              runbook: docs/operate/runbooks.md#gangdagentoverloaded
