# Run with: promtool test rules alerts.test.yml
# Each alert must fire for the instance "bad", and not for "good".
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="kv",instance="bad"}', values: 0x30 }
      - { series: 'up{job="kv",instance="good"}', values: 1 1 0 1x27 }
      - { series: 'kv_peers_alive{job="kv",instance="bad"}', values: 1x30 }
      - { series: 'kv_members{job="kv",instance="bad"}', values: 3x30 }
      - { series: 'kv_peers_alive{job="kv",instance="good"}', values: 2x30 }
      - { series: 'kv_members{job="kv",instance="good"}', values: 3x30 }
      - { series: 'kv_peers_linked{job="kv",instance="bad"}', values: 0x30 }
      - { series: 'kv_peers_linked{job="kv",instance="good"}', values: 2x30 }
      - { series: 'kv_raft_leader_known{group="1",job="kv",instance="bad"}', values: 0x30 }
      - { series: 'kv_raft_leader_known{group="1",job="kv",instance="good"}', values: 1x30 }
      - { series: 'kv_ready{job="kv",instance="bad"}', values: 0x30 }
      - { series: 'kv_ready{job="kv",instance="good"}', values: 1x17 0x5 }
      - { series: 'kv_requests_total{outcome="ok",job="kv",instance="bad"}', values: 0+90x30 }
      - { series: 'kv_requests_total{outcome="failed",job="kv",instance="bad"}', values: 0+10x30 }
      - { series: 'kv_requests_total{outcome="rejected",job="kv",instance="good"}', values: 0+90x30 }
      - { series: 'kv_requests_total{outcome="failed",job="kv",instance="good"}', values: 0x30 }
      - { series: 'kv_requests_refused_total{cause="memory",job="kv",instance="bad"}', values: 0+5x30 }
      - { series: 'kv_requests_refused_total{cause="memory",job="kv",instance="good"}', values: 7x30 }
      - { series: 'kv_sync_duration_seconds_bucket{le="0.125",job="kv",instance="bad"}', values: 0x30 }
      - { series: 'kv_sync_duration_seconds_bucket{le="2.5",job="kv",instance="bad"}', values: 0+60x30 }
      - { series: 'kv_sync_duration_seconds_bucket{le="+Inf",job="kv",instance="bad"}', values: 0+60x30 }
      - { series: 'kv_sync_duration_seconds_bucket{le="0.125",job="kv",instance="good"}', values: 0+60x30 }
      - { series: 'kv_sync_duration_seconds_bucket{le="2.5",job="kv",instance="good"}', values: 0+60x30 }
      - { series: 'kv_sync_duration_seconds_bucket{le="+Inf",job="kv",instance="good"}', values: 0+60x30 }
      - { series: 'kv_disk_free_bytes{job="kv",instance="bad"}', values: 9x30 }
      - { series: 'kv_disk_size_bytes{job="kv",instance="bad"}', values: 100x30 }
      - { series: 'kv_disk_free_bytes{job="kv",instance="good"}', values: 11x30 }
      - { series: 'kv_disk_size_bytes{job="kv",instance="good"}', values: 100x30 }
      - { series: 'kv_storage_full{job="kv",instance="bad"}', values: 1x30 }
      - { series: 'kv_storage_full{job="kv",instance="good"}', values: 0x30 }
      - { series: 'kv_storage_suspects{job="kv",instance="bad"}', values: 1x30 }
      - { series: 'kv_storage_suspects{job="kv",instance="good"}', values: 1 1 0x28 }
      - { series: 'kv_storage_outdated{job="kv",instance="bad"}', values: 1x30 }
      - { series: 'kv_storage_outdated{job="kv",instance="good"}', values: 0x30 }
      - { series: 'kv_raft_replica_stopped{group="1",job="kv",instance="bad"}', values: 1x30 }
      - { series: 'kv_raft_replica_stopped{group="1",job="kv",instance="good"}', values: 0x30 }
      - { series: 'kv_raft_replica_rebuilt{group="1",job="kv",instance="bad"}', values: 0x9 1x20 }
      - { series: 'kv_raft_replica_rebuilt{group="1",job="kv",instance="good"}', values: 1x9 0x20 }
      - { series: 'kv_clock_error_seconds{job="kv",instance="bad"}', values: -3600x30 }
      - { series: 'kv_clock_error_seconds{job="kv",instance="good"}', values: 0x30 }
      - { series: 'kv_certificate_expiry_timestamp_seconds{job="kv",instance="bad"}', values: 86400x30 }
      - { series: 'kv_certificate_expiry_timestamp_seconds{job="kv",instance="good"}', values: 8640000x30 }
      - { series: 'kv_expiring_tokens{job="kv",instance="bad"}', values: 1x30 }
      - { series: 'kv_expiring_tokens{job="kv",instance="good"}', values: 0x30 }
    alert_rule_test:
      - alertname: KvNodeDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: bad }
            exp_annotations:
              summary: bad does not answer Prometheus.
              runbook_url: docs/runbook.md#lost-node
      - alertname: KvMemberSuspected
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: bad }
            exp_annotations:
              summary: bad does not hear from all members.
              runbook_url: docs/runbook.md#lost-node
      - alertname: KvLinkDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: bad }
            exp_annotations:
              summary: bad has no link to a member that is running.
              runbook_url: docs/runbook.md#cut-link
      - alertname: KvNoLeader
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, job: kv, instance: bad }
            exp_annotations:
              summary: bad knows no leader of one of its Raft groups.
              runbook_url: docs/runbook.md#lost-majority
      - alertname: KvNotReady
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: bad }
            exp_annotations:
              summary: bad is not ready; it may lag, or its disk may hang.
              runbook_url: docs/runbook.md#slow-disk-or-lagging-replica
      - alertname: KvRequestsFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, job: kv, instance: bad }
            exp_annotations:
              summary: More than 1 % of the requests at bad fail.
              runbook_url: docs/runbook.md#failing-requests
      - alertname: KvRequestsRefused
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: bad }
            exp_annotations:
              summary: Clients of bad exceed its limits.
              runbook_url: docs/runbook.md#failing-requests
      - alertname: KvSlowSyncs
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: bad }
            exp_annotations:
              summary: The disk of bad is slow.
              runbook_url: docs/runbook.md#slow-disk-or-lagging-replica
      - alertname: KvDiskNearlyFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: bad }
            exp_annotations:
              summary: Less than 10 % of the disk of bad is free.
              runbook_url: docs/runbook.md#full-disk
      - alertname: KvDiskFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, job: kv, instance: bad }
            exp_annotations:
              summary: bad refuses writes, because its disk is full.
              runbook_url: docs/runbook.md#full-disk
      - alertname: KvDataDamaged
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, job: kv, instance: bad }
            exp_annotations:
              summary: bad has damaged data that other replicas have not repaired.
              runbook_url: docs/runbook.md#damaged-disk
      - alertname: KvFolderOutdated
        eval_time: 20m
        exp_alerts:
          - exp_labels: { job: kv, instance: bad, severity: warning }
            exp_annotations:
              summary: bad has lost data that it had acknowledged, and has begun anew.
              runbook_url: docs/runbook.md#outdated-folder
      - alertname: KvReplicaStopped
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, group: "1", job: kv, instance: bad }
            exp_annotations:
              summary: bad does not serve Raft group 1, because its replicas differ.
              runbook_url: docs/runbook.md#replicas-disagree
      - alertname: KvReplicaRebuilt
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, group: "1", job: kv, instance: bad }
            exp_annotations:
              summary: bad had wrong data in Raft group 1, and was rebuilt.
              runbook_url: docs/runbook.md#replicas-disagree
      - alertname: KvClockWrong
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: bad }
            exp_annotations:
              summary: The clock of bad differs from those of the other members.
              runbook_url: docs/runbook.md#wrong-clock
      - alertname: KvCertificateExpires
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: bad }
            exp_annotations:
              summary: The certificate of bad expires within 14 days.
              runbook_url: docs/runbook.md#expiring-certificate
      - alertname: KvTokenExpires
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: bad }
            exp_annotations:
              summary: A client of bad has a token that expires within 14 days.
              runbook_url: docs/runbook.md#expiring-token
