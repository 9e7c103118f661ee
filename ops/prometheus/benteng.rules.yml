# Alerts of a Benteng site, for Prometheus 2.x. One scrape job named `benteng` over the HTTP doors of all nodes,
# path /metrics, with the token of a user who may read the site's status. Each alert names its runbook.
groups:
  - name: benteng
    rules:
      - alert: BentengNodeDown
        expr: >-
          up{job="benteng"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.instance }} does not answer"
          runbook: ops/runbooks/node-down.md
      - alert: BentengNoLeader
        expr: >-
          max by (job) (benteng_raft_knows_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No node knows a leader: nothing is written, nothing is read"
          runbook: ops/runbooks/no-leader.md
      - alert: BentengNodeCutOff
        expr: >-
          benteng_raft_knows_leader == 0 and on (job) max by (job) (benteng_raft_knows_leader) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.instance }} hears no leader, though the others do"
          runbook: ops/runbooks/no-leader.md
      - alert: BentengCopiesShort
        expr: >-
          max by (job) (benteng_site_chunks_short) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} chunks lack a copy"
          runbook: ops/runbooks/copies-short.md
      - alert: BentengMoveTakesLong
        expr: >-
          max by (job) (benteng_site_groups_moving) > 0
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} placement groups are still on their way"
          runbook: ops/runbooks/copies-short.md
      - alert: BentengDiskUnderReserve
        expr: >-
          benteng_disk_under_reserve == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.instance }} takes no chunks: its disk is full"
          runbook: ops/runbooks/disk-full.md
      - alert: BentengSnapshotWaitsForRoom
        expr: >-
          benteng_raft_snapshot_lacks_bytes > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.instance }} cannot catch up: its disk lacks at least {{ $value | humanize1024 }}B"
          runbook: ops/runbooks/disk-full.md
      - alert: BentengOnlyDeletes
        expr: >-
          max by (job) (benteng_site_takes_only_deletes) == 1
        labels:
          severity: critical
        annotations:
          summary: "The site refuses writes: the nodes that run and have room are no quorum"
          runbook: ops/runbooks/disk-full.md
      - alert: BentengDamageFound
        expr: >-
          increase(benteng_objects_scrub_found_total[1h]) > 0 or benteng_objects_chunks_quarantined > 0
          or increase(benteng_objects_scrub_segments_found_total[1h]) > 0
          or increase(benteng_raft_log_scrub_found_total[1h]) > 0
          or increase(benteng_journal_released_damaged_total[1h]) > 0
          or increase(benteng_kv_merged_damaged_total[1h]) > 0
          or delta(benteng_kv_given_up[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.instance }} found damage in its chunks, its log or its tables"
          runbook: ops/runbooks/damage.md
      - alert: BentengCopiesNotAuthentic
        expr: >-
          increase(benteng_objects_copies_not_authentic_total[1h]) > 0
        labels:
          severity: critical
        annotations:
          summary: "Copies whose checksums are right do not authenticate"
          runbook: ops/runbooks/damage.md
      - alert: BentengStateDamaged
        expr: >-
          benteng_kv_bears_damage > 0
        labels:
          severity: critical
        annotations:
          summary: "The state of node {{ $labels.instance }} is damaged, and not mended yet"
          runbook: ops/runbooks/damage.md
      - alert: BentengReplicasDiffer
        expr: >-
          benteng_objects_rows_differing > 0
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.instance }} differs from other replicas in {{ $value }} rows"
          runbook: ops/runbooks/replicas-differ.md
      - alert: BentengScrubLate
        expr: >-
          benteng_objects_scrub_finished_seconds_ago > benteng_scrub_period_seconds + 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.instance }} has not read all of its bytes for {{ $value | humanizeDuration }}"
          runbook: ops/runbooks/scrub-late.md
      - alert: BentengSlowDisk
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(benteng_journal_sync_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "One fsync in a hundred takes longer than {{ $value }} s on {{ $labels.instance }}"
          runbook: ops/runbooks/slow-disk.md
      - alert: BentengDiskHangs
        expr: >-
          benteng_disk_hung_seconds > 30
        labels:
          severity: critical
        annotations:
          summary: "A write has waited for {{ $value }} s for the disk of {{ $labels.instance }}"
          runbook: ops/runbooks/slow-disk.md
      - alert: BentengNodeStraggles
        expr: >-
          sum by (job, holder, work) (rate(benteng_objects_stragglers_passed_total[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.holder }} is so much slower than the others that {{ $labels.work }} go around it"
          runbook: ops/runbooks/slow-disk.md
      - alert: BentengLogGrows
        expr: >-
          benteng_raft_last_log_index - benteng_raft_purged_log_index > 500000
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The Raft log of {{ $labels.instance }} is not purged"
          runbook: ops/runbooks/log-grows.md
      - alert: BentengBehind
        expr: >-
          benteng_raft_last_log_index - benteng_raft_applied_log_index > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} applies {{ $value }} entries behind its log"
          runbook: ops/runbooks/log-grows.md
      # By time, not by entries: a quiet site writes few.
      - alert: BentengReplicaLags
        expr: >-
          benteng_raft_applied_log_index < on (job) group_left max by (job) (benteng_raft_applied_log_index offset 5m)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not applied what another node had five minutes ago"
          runbook: ops/runbooks/log-grows.md
      - alert: BentengClocksApart
        expr: >-
          benteng_site_time_off_seconds > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Site time and the nodes' clocks differ by {{ $value }} s"
          runbook: ops/runbooks/clocks-apart.md
      - alert: BentengClockOff
        expr: >-
          abs(benteng_clock_off_seconds) > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} s off from those of the others"
          runbook: ops/runbooks/clocks-apart.md
      - alert: BentengCertificateEnds
        expr: >-
          benteng_certificate_expires_seconds < 14 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          runbook: ops/runbooks/certificates.md
      # It is not replaced in place: a new site must be paid for, formed and filled.
      - alert: BentengAuthorityEnds
        expr: >-
          max by (job) (benteng_certificate_expires_seconds{certificate="authority"}) < 3 * 365 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The site's authority ends in {{ $value | humanizeDuration }}: plan a new site"
          runbook: ops/runbooks/certificates.md
      - alert: BentengErrors
        expr: >-
          sum by (job) (rate(benteng_s3_requests_total{status=~"5.."}[5m])) / sum by (job) (rate(benteng_s3_requests_total[5m])) > 0.01
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the S3 requests fail"
          runbook: ops/runbooks/errors.md
      - alert: BentengDefect
        expr: >-
          increase(benteng_panics_total[15m]) > 0 or increase(benteng_objects_dead_marks_on_live_attempts_total[15m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} met a defect of Benteng"
          runbook: ops/runbooks/defect.md
      # A node that aborts takes its counters with it, and is back before BentengNodeDown fires.
      # Two starts may be an upgrade and its way back.
      - alert: BentengRestarts
        expr: >-
          changes(benteng_process_start_time_seconds[6h]) > 2
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} was started anew {{ $value }} times in six hours"
          runbook: ops/runbooks/defect.md
      - alert: BentengPeersTurnedAway
        expr: >-
          increase(benteng_rpc_handshake_failures_total[5m]) > 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} turns nodes away"
          runbook: ops/runbooks/peers-turned-away.md
      - alert: BentengLogLinesLost
        expr: increase(benteng_log_lines_lost_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write its log"
          runbook: ops/runbooks/lines-lost.md
      # `or` keeps all three, as their labels differ; `+` gives nothing if one is missing.
      # S3 refuses a bad key before it knows the operation.
      - alert: BentengLoginsRefused
        expr: >-
          sum by (job) (increase(benteng_http_logins_refused_total[5m])
          or increase(benteng_sql_logins_refused_total[5m])
          or increase(benteng_s3_requests_total{operation="Unsupported",status="403"}[5m])) > 100
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} logins were refused in five minutes"
          runbook: ops/runbooks/logins-refused.md
