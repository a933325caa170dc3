# Alert rules for nodes that Prometheus scrapes in the job "kv". Each names its section of the runbook: put the address
# of your copy in front of these paths.
groups:
  - name: kv
    rules:
      - alert: KvNodeDown
        expr: up{job="kv"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus."
          runbook_url: docs/runbook.md#lost-node
      - alert: KvMemberSuspected
        expr: kv_peers_alive < kv_members - 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not hear from all members."
          runbook_url: docs/runbook.md#lost-node
      - alert: KvLinkDown
        expr: kv_peers_linked < kv_peers_alive
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no link to a member that is running."
          runbook_url: docs/runbook.md#cut-link
      - alert: KvNoLeader
        expr: min without (group) (kv_raft_leader_known) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows no leader of one of its Raft groups."
          runbook_url: docs/runbook.md#lost-majority
      - alert: KvNotReady
        expr: kv_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready; it may lag, or its disk may hang."
          runbook_url: docs/runbook.md#slow-disk-or-lagging-replica
      - alert: KvRequestsFail
        expr: sum without (keyspace, outcome) (rate(kv_requests_total{outcome=~"failed|unknown"}[5m])) / sum without (keyspace, outcome) (rate(kv_requests_total[5m])) > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "More than 1 % of the requests at {{ $labels.instance }} fail."
          runbook_url: docs/runbook.md#failing-requests
      - alert: KvRequestsRefused
        expr: sum without (cause) (rate(kv_requests_refused_total[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Clients of {{ $labels.instance }} exceed its limits."
          runbook_url: docs/runbook.md#failing-requests
      - alert: KvSlowSyncs
        expr: histogram_quantile(0.99, rate(kv_sync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow."
          runbook_url: docs/runbook.md#slow-disk-or-lagging-replica
      - alert: KvDiskNearlyFull
        expr: kv_disk_free_bytes / kv_disk_size_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Less than 10 % of the disk of {{ $labels.instance }} is free."
          runbook_url: docs/runbook.md#full-disk
      - alert: KvDiskFull
        expr: kv_storage_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses writes, because its disk is full."
          runbook_url: docs/runbook.md#full-disk
      - alert: KvDataDamaged
        expr: kv_storage_suspects > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has damaged data that other replicas have not repaired."
          runbook_url: docs/runbook.md#damaged-disk
      - alert: KvFolderOutdated
        expr: kv_storage_outdated == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has lost data that it had acknowledged, and has begun anew."
          runbook_url: docs/runbook.md#outdated-folder
      - alert: KvReplicaStopped
        expr: kv_raft_replica_stopped == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not serve Raft group {{ $labels.group }}, because its replicas differ."
          runbook_url: docs/runbook.md#replicas-disagree
      - alert: KvReplicaRebuilt
        expr: kv_raft_replica_rebuilt == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} had wrong data in Raft group {{ $labels.group }}, and was rebuilt."
          runbook_url: docs/runbook.md#replicas-disagree
      - alert: KvClockWrong
        expr: abs(kv_clock_error_seconds) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from those of the other members."
          runbook_url: docs/runbook.md#wrong-clock
      - alert: KvCertificateExpires
        expr: kv_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 14 days."
          runbook_url: docs/runbook.md#expiring-certificate
      - alert: KvTokenExpires
        expr: kv_expiring_tokens > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A client of {{ $labels.instance }} has a token that expires within 14 days."
          runbook_url: docs/runbook.md#expiring-token
