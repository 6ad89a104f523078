# Alert rules for Prometheus. They read only /metrics, and expect one job for each cluster.
groups:
  - name: moldau
    rules:
      - alert: MoldauNodeDown
        expr: up == 0 and on (job, instance) max_over_time(moldau_node_info[1d])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not responding."
          description: Check the process. The /readyz endpoint shows whether the node is still starting.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-node-is-down
      - alert: MoldauNodeNotReady
        expr: moldau_node_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready."
          description: The node's /readyz gives the reason.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-node-runs-but-does-not-work
      - alert: MoldauNodeUnhealthy
        expr: moldau_node_problems{kind="disk"} > 0 or moldau_node_problems{kind="fetch"} > 0 or moldau_node_problems{kind="metadata"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is running but unhealthy. Reason: {{ $labels.kind }}."
          description: Do not stop any other node. Run moldau cluster status for the next steps.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-node-runs-but-does-not-work
      - alert: MoldauClockWrong
        expr: moldau_node_problems{kind="clock"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from those of all other nodes."
          description: Retention may come late. Synchronize the clocks.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-node-runs-but-does-not-work
      - alert: MoldauDeadLettersBlocked
        expr: moldau_node_problems{kind="dead-letters"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write the dead letters of a share group."
          description: The group will stop receiving records. Run moldau cluster status for the reason.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-node-runs-but-does-not-work
      - alert: MoldauUploadsFenced
        expr: moldau_node_problems{kind="fenced"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is no longer allowed to write to its bucket."
          description: A restored cluster may be using the same bucket. Run moldau cluster status for the next steps.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#two-clusters-use-one-bucket
      - alert: MoldauNoActiveController
        expr: sum by (job) (moldau_controller_active) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no active controller."
          description: A majority of the controllers must be running and able to reach each other.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#two-of-three-nodes-are-gone
      - alert: MoldauFrequentQuorumElections
        expr: max by (job) (changes(moldau_quorum_epoch[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "The controllers of {{ $labels.job }} are holding frequent leader elections."
          description: Check their network and the latency of their disks.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#two-of-three-nodes-are-gone
      - alert: MoldauMetadataLogCorrupt
        expr: moldau_quorum_log_corrupt > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The metadata log of {{ $labels.instance }} is corrupt and has not been repaired."
          description: Start all controllers, and do not restart this node. Its log names the file or the offsets.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#the-metadata-log-is-corrupt
      - alert: MoldauMetadataLogRepaired
        expr: increase(moldau_quorum_log_repairs_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has repaired its metadata log."
          description: Nothing is lost. Check the disk.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#the-metadata-log-is-corrupt
      - alert: MoldauBrokerFenced
        expr: max by (job) (moldau_controller_fenced_brokers) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has fenced brokers ({{ $value }})."
          description: Start them, or unregister them if they are permanently gone.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-node-is-down
      - alert: MoldauOfflinePartitions
        expr: max by (job) (moldau_controller_offline_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has partitions without a leader ({{ $value }})."
          description: Find them with kafka-topics.sh --describe --unavailable-partitions, and start their brokers.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-partition-has-no-leader
      - alert: MoldauPartitionsBelowMinISR
        expr: sum by (job) (moldau_replica_under_min_isr_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has partitions that reject writes with acks=all ({{ $value }})."
          description: Find the missing replicas with kafka-topics.sh --describe --under-min-isr-partitions.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-node-is-down
      - alert: MoldauUnderReplicatedPartitions
        expr: sum by (job) (moldau_replica_under_replicated_partitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has under-replicated partitions ({{ $value }})."
          description: Look for a broker that is stopped or slow.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-node-is-down
      - alert: MoldauUncleanLeaderElection
        expr: increase(moldau_controller_unclean_elections_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has elected a leader that may lack committed records."
          description: Check whether producers must send records again.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#records-were-truncated
      - alert: MoldauOfflineReplicas
        expr: moldau_replica_offline > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has failed partition logs ({{ $value }})."
          description: Repair the disk and restart the node.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-disk-has-failed
      - alert: MoldauCorruptReplicas
        expr: moldau_replica_corrupt > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have corrupt records."
          description: They are repaired when another replica has the records. Check the disk.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#records-are-corrupt
      - alert: MoldauRecordsUnreadable
        expr: moldau_replica_unreadable_offsets > 0
        labels: {severity: critical}
        annotations:
          summary: "Consumers of {{ $labels.topic }}-{{ $labels.partition }} stop at {{ $value }} corrupt offsets from {{ $labels.first_offset }} on."
          description: No running replica can repair them. Start all replicas, or run moldau cluster salvage.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#consumers-stop-at-corrupt-records
      - alert: MoldauRecordsLost
        expr: moldau_replica_lost_offsets > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} offsets of {{ $labels.topic }}-{{ $labels.partition }} from {{ $labels.first_offset }} on are lost."
          description: A salvage has given them up, so consumers skip them. Only a backup can bring them back.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#records-are-corrupt
      - alert: MoldauRecordsTruncated
        expr: moldau_logstore_quarantine_tails > 0
        labels: {severity: critical}
        annotations:
          summary: "Replicas on {{ $labels.instance }} have truncated records that may have been committed."
          description: They stay in quarantine for a limited time. Save and discard them with moldau cluster quarantine.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#records-were-truncated
      - alert: MoldauDiskOffline
        expr: moldau_logstore_disk_offline > 0
        labels: {severity: critical}
        annotations:
          summary: "The directory {{ $labels.dir }} of {{ $labels.instance }} is offline."
          description: Repair, mount or replace its disk, and restart the node.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-disk-has-failed
      - alert: MoldauDiskFull
        expr: moldau_logstore_disk_full > 0
        labels: {severity: critical}
        annotations:
          summary: "The directory {{ $labels.dir }} of {{ $labels.instance }} is full and rejects writes."
          description: Enlarge the volume, lower the retention, or move replicas.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-disk-is-full
      - alert: MoldauDiskAlmostFull
        expr: moldau_logstore_disk_free_bytes / moldau_logstore_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has less than 10% free space in {{ $labels.dir }}."
          description: Enlarge the volume or lower the retention.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-disk-is-full
      - alert: MoldauDiskFillingUp
        expr: predict_linear(moldau_logstore_disk_free_bytes[6h], 24 * 3600) < 0 and moldau_logstore_disk_free_bytes / moldau_logstore_disk_size_bytes < 0.4
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk {{ $labels.dir }} of {{ $labels.instance }} will be full within a day."
          description: Enlarge the volume or lower the retention.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-disk-is-full
      - alert: MoldauCompactionStopped
        expr: moldau_logstore_uncompactable_logs > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} corrupt logs on {{ $labels.instance }} are not compacted."
          description: The node's log names them.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#records-are-corrupt
      - alert: MoldauFileDescriptorsLow
        expr: process_open_fds / process_max_fds > 0.9 and on (job, instance) moldau_node_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 90% of its file descriptors."
          description: Raise the limit or set max.connections.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-node-runs-out-of-file-descriptors
      - alert: MoldauCoordinatorUnavailable
        expr: moldau_coordinator_unavailable_partitions > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.coordinator }} coordinator on {{ $labels.instance }} has unavailable partitions ({{ $value }})."
          description: Check the node's log and the replicas of the internal topics.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-coordinator-does-not-respond
      - alert: MoldauCoordinatorMemoryHigh
        expr: moldau_coordinator_memory_bytes / (moldau_coordinator_memory_limit_bytes > 0) >= 0.7
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.coordinator }} coordinator on {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit."
          description: At the limit, new groups or transactional IDs are refused. Look for an application that abandons them.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#there-are-too-many-groups-or-transactional-ids
      - alert: MoldauGroupLagging
        expr: max by (job, group) (moldau_group_lag_seconds and moldau_group_members > 0) > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind."
          description: Check its consumers, or add more.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-consumer-group-is-behind
      - alert: MoldauGroupAhead
        expr: moldau_group_ahead_offsets > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has committed offsets beyond the end of their partitions ({{ $value }})."
          description: A partition may have been truncated, and the group would skip the next records. `moldau cluster` names the group.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-consumer-group-is-ahead-of-its-partition
      - alert: MoldauLagIncomplete
        expr: moldau_group_unmeasured_offsets + moldau_group_omitted_groups > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot report the lag of all its groups."
          description: Look for offline partitions, or delete abandoned groups.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-consumer-group-is-behind
      - alert: MoldauLongTransaction
        expr: moldau_txn_oldest_open_seconds > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A transaction on {{ $labels.instance }} has been open for over ten minutes."
          description: It blocks consumers with read_committed. Find it with kafka-transactions.sh list.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-transaction-stays-open
      - alert: MoldauBackupLate
        expr: min by (job) (moldau_backup_age_seconds) > 300
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The newest consistent backup is {{ $value | humanizeDuration }} old. A restore would lose all later writes."
          description: Run moldau cluster status to see the reason.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#the-backup-is-late
      - alert: MoldauUploadsStalled
        expr: moldau_tiered_stalled_partitions > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has tiered partitions whose uploads or deletions are stalled ({{ $value }}). Reason: {{ $labels.reason }}."
          description: Local disk usage will grow. Find the error in the node's log, and see the tiered storage guide.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#uploads-to-the-bucket-have-stopped
      - alert: MoldauTableStalled
        expr: moldau_table_problem > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The table of {{ $labels.topic }} is stalled or stopped on {{ $labels.instance }}. Cause: {{ $labels.cause }}."
          description: Run moldau tables status to see the error.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-table-waits-or-has-stopped
      - alert: MoldauTableNearRetention
        expr: moldau_table_retention_used_ratio > 0.5
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The table of {{ $labels.topic }} is lagging. Its oldest unread records have reached {{ $value | humanizePercentage }} of their retention time."
          description: Retention waits for moldau.compaction.hold.ms, so the disks fill. Then the table gets a gap.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-table-waits-or-has-stopped
      - alert: MoldauTableGap
        expr: max by (topic) (moldau_table_gap_offsets) > 0 unless max by (topic) (moldau_table_gap_offsets) <= max by (topic) (last_over_time(moldau_table_gap_offsets[1d] offset 1h))
        labels: {severity: warning}
        annotations:
          summary: "The topic {{ $labels.topic }} has deleted records before its table read them."
          description: moldau tables status lists the gaps.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-table-waits-or-has-stopped
      - alert: MoldauBucketReadsFailing
        expr: moldau_tiered_unreadable_objects > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Records in the bucket cannot be read on {{ $labels.instance }}."
          description: Consumers of old records are blocked. The node's log names the object; run moldau remote check.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#old-records-cannot-be-read
      - alert: MoldauBucketReadsQueued
        expr: min_over_time(moldau_tiered_waiting_loads[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Reads from the bucket have been queued on {{ $labels.instance }} for half an hour."
          description: Consumers of old records are slow. Raise moldau.remote.cache.bytes or remote.log.reader.threads.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#old-records-cannot-be-read
      - alert: MoldauMirrorStopped
        expr: moldau_mirror_stopped_partitions > 0 unless moldau_mirror_stopped_partitions{reason="paused"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has mirror partitions that are not being copied ({{ $value }}). Reason: {{ $labels.reason }}."
          description: Run moldau mirror status to see the topics and details.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-mirror-has-stopped
      - alert: MoldauMirrorBehind
        expr: max by (source) (moldau_mirror_lag_seconds) > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The mirror of {{ $labels.source }} is {{ $value | humanizeDuration }} behind. An emergency failover would lose the newer records."
          description: The mirror is paused, the link is too slow, or moldau.mirror.bytes.per.second is too low.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-mirror-has-stopped
      - alert: MoldauMirrorGroupsBehind
        expr: max by (source) (moldau_mirror_sync_age_seconds) > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The group offsets copied from {{ $labels.source }} are {{ $value | humanizeDuration }} old. After an emergency failover, consumers would reprocess records."
          description: Run moldau mirror status to see which partition or transaction is holding the offsets back.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-mirror-has-stopped
      - alert: MoldauMirrorProblem
        expr: max by (source) (moldau_mirror_problems) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The mirror of {{ $labels.source }} has a problem, or a promoted topic lacks records."
          description: moldau mirror status lists the problems.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#a-mirror-has-stopped
      - alert: MoldauInternalError
        expr: increase(moldau_server_panics_total[15m]) > 0 or increase(moldau_coordinator_panics_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has hit a bug."
          description: Please report it with the stack trace from the node's log.
          runbook_url: https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md#moldau-has-hit-a-bug
