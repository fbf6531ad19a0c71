# Alert rules for Prometheus. prometheus.yml has the three jobs that they expect.
# `odradek manual RUNBOOK` prints the page that the annotation `runbook` of an alert names.
groups:
  # One rule for each finding of `odradek cluster health`, which also names the nodes and partitions.
  - name: odradek-health
    rules:
      - alert: OdradekNoQuorum
        expr: max by (cluster) (odradek_health_findings{finding="no-quorum"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No controller leads the quorum."
          runbook: docs/operating/no-quorum.md
      - alert: OdradekPartitionsOffline
        expr: max by (cluster) (odradek_health_findings{finding="partitions-offline"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader that serves."
          runbook: docs/operating/health.md#partitions
      - alert: OdradekPartitionsBelowMinIsr
        expr: max by (cluster) (odradek_health_findings{finding="partitions-below-min-isr"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions reject writes with acks=all."
          runbook: docs/operating/health.md#partitions
      - alert: OdradekPartitionsStalled
        expr: max by (cluster) (odradek_health_findings{finding="partitions-stalled"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have a leader and make no progress."
          runbook: docs/operating/health.md#partitions
      - alert: OdradekDiskFull
        expr: max by (cluster) (odradek_health_findings{finding="disk-full"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A disk is full, and its node takes no records."
          runbook: docs/operating/disk-full.md
      - alert: OdradekDiskFailed
        expr: max by (cluster) (odradek_health_findings{finding="disk-failed"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A data directory has failed."
          runbook: docs/operating/replace-disk.md
      - alert: OdradekCertificateExpired
        expr: max by (cluster) (odradek_health_findings{finding="certificate-expired"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A certificate has expired."
          runbook: docs/operating/tls.md
      - alert: OdradekMachineFault
        expr: max by (cluster) (odradek_health_findings{finding="machine-fault"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The nodes have observed a fault of a machine."
          runbook: docs/operating/health.md#a-machine-has-a-fault
      - alert: OdradekNodeDown
        expr: max by (cluster) (odradek_health_findings{finding="node-down"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes are down."
          runbook: docs/operating/health.md#a-node-is-down
      - alert: OdradekVoterLost
        expr: max by (cluster) (odradek_health_findings{finding="voter-lost"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The node of a voter runs with a new data directory, and does not vote."
          runbook: docs/operating/replace-disk.md
      - alert: OdradekQuorumAtRisk
        expr: max by (cluster) (odradek_health_findings{finding="quorum-at-risk"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One more loss stops the quorum."
          runbook: docs/operating/add-remove-nodes.md
      - alert: OdradekControllerNotVoter
        expr: max by (cluster) (odradek_health_findings{finding="controller-not-voter"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A controller does not vote."
          runbook: docs/operating/add-remove-nodes.md
      - alert: OdradekPartitionsUnderReplicated
        expr: max by (cluster) (odradek_health_findings{finding="partitions-under-replicated"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions have a replica out of sync."
          runbook: docs/operating/health.md#partitions
      - alert: OdradekElectionWaits
        expr: max by (cluster) (odradek_health_findings{finding="election-waits"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions wait for a replica that has their records."
          runbook: docs/operating/lost-records.md#a-partition-waits
      - alert: OdradekDataLoss
        expr: max by (cluster) (odradek_health_findings{finding="data-loss"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} losses of records in unclean elections are not dismissed."
          runbook: docs/operating/lost-records.md
      - alert: OdradekRecordsHeld
        expr: max by (cluster) (odradek_health_findings{finding="records-held"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Brokers hold records of which no other copy is known."
          runbook: docs/operating/lost-records.md#records-are-held
      - alert: OdradekQuarantine
        expr: max by (cluster) (odradek_health_findings{finding="quarantine"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} damaged logs are not served."
          runbook: docs/operating/damage.md
      - alert: OdradekInternalTopicReplicas
        expr: max by (cluster) (odradek_health_findings{finding="internal-topic-replicas"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "An internal topic has too few replicas."
          runbook: docs/operating/cluster.md#too-few-replicas-of-an-internal-topic
      - alert: OdradekBucketLost
        expr: max by (cluster) (odradek_health_findings{finding="bucket-lost"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The bucket has lost records of {{ $value }} partitions."
          runbook: docs/operating/tiered-storage.md#when-objects-are-lost
      - alert: OdradekBucketUnconfirmed
        expr: max by (cluster) (odradek_health_findings{finding="bucket-unconfirmed"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas cannot read records back from the bucket, or take long to, so disks fill."
          runbook: docs/operating/tiered-storage.md#when-records-stay-on-the-disks
      - alert: OdradekBucketFailing
        expr: max by (cluster) (odradek_health_findings{finding="bucket-failing"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The bucket fails for {{ $value }} brokers, whose disks fill."
          runbook: docs/operating/tiered-storage.md#when-the-bucket-fails
      - alert: OdradekInvalidDefaults
        expr: max by (cluster) (odradek_health_findings{finding="invalid-defaults"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Brokers have defaults that a topic or a group could not have."
          runbook: docs/operating/configuration.md#defaults-of-topics-and-groups
      - alert: OdradekCompactionBehind
        expr: max by (cluster) (odradek_health_findings{finding="compaction-behind"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Compaction does not keep up on {{ $value }} brokers."
          runbook: docs/operating/health.md#compaction-is-behind
      - alert: OdradekBucketBehind
        expr: max by (cluster) (odradek_health_findings{finding="bucket-behind"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The uploads of {{ $value }} brokers do not keep up."
          runbook: docs/operating/tiered-storage.md#when-the-bucket-fails
      - alert: OdradekBucketHeld
        expr: max by (cluster) (odradek_health_findings{finding="bucket-held"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The bucket does not agree with the cluster, so {{ $value }} brokers hold back deletions."
          runbook: docs/operating/tiered-storage.md#when-deletions-are-held
      - alert: OdradekDiskNearlyFull
        expr: max by (cluster) (odradek_health_findings{finding="disk-nearly-full"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "At most 5% of a disk is free."
          runbook: docs/operating/disk-full.md
      - alert: OdradekHangingTransaction
        expr: max by (cluster) (odradek_health_findings{finding="hanging-transaction"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} transactions hang, and stop consumers with read_committed."
          runbook: docs/operating/health.md#a-transaction-hangs
      - alert: OdradekMirrorStopped
        expr: max by (cluster) (odradek_health_findings{finding="mirror-stopped"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mirror is stalled in {{ $value }} partitions."
          runbook: docs/operating/moving-from-kafka.md#a-partition-is-stalled
      - alert: OdradekCertificateExpiring
        expr: max by (cluster) (odradek_health_findings{finding="certificate-expiring"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A certificate is about to expire."
          runbook: docs/operating/tls.md
      - alert: OdradekRestartWouldFail
        expr: max by (cluster) (odradek_health_findings{finding="restart-would-fail"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A node could not start again, because its certificates, keys or passwords no longer load."
          runbook: docs/operating/tls.md
      - alert: OdradekDefaultsDiffer
        expr: max by (cluster) (odradek_health_findings{finding="defaults-differ"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The nodes have different defaults for topics."
          runbook: docs/operating/health.md#defaults-differ
      - alert: OdradekUpgradeUnfinished
        expr: max by (cluster) (odradek_health_findings{finding="upgrade-unfinished"}) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "An upgrade is not finished."
          runbook: docs/operating/upgrades.md
      - alert: OdradekHealthUnknown
        expr: max by (cluster) (odradek_health_status{status="unknown"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node answers, or too little can be checked."
          runbook: docs/operating/health.md#what-it-needs
      - alert: OdradekHealthNotScraped
        expr: up{job="odradek-health"} == 0 or absent(up{job="odradek-health"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The monitor does not answer, so the rules above cannot fire."
          runbook: docs/operating/health.md#metrics

  # From the lag monitor. `odradek group describe GROUP --status` says why a group suffers.
  - name: odradek-groups
    rules:
      # The monitor decides what a stall is, and counts crash loops too. A group without consumers raises no alert,
      # because a nightly job looks the same.
      - alert: OdradekGroupStalled
        expr: max by (cluster, consumergroup) (odradek_group_stalled_partitions{job="odradek-lag"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The consumers of {{ $labels.consumergroup }} make no progress in {{ $value }} partitions."
          runbook: docs/operating/health.md#a-group-has-stalled
      # The gauge is 0 unless that age keeps rising across the group's commits, and its lag does not shrink.
      - alert: OdradekGroupFallsBehind
        expr: max by (cluster, consumergroup) (odradek_group_ageing_seconds{job="odradek-lag"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumergroup }} falls behind: a record has waited for {{ $value | humanizeDuration }}."
          runbook: docs/operating/health.md#a-group-falls-behind
      - alert: OdradekGroupUnreadable
        expr: >-
          max by (cluster, consumergroup) (odradek_group_unreadable{job="odradek-lag"}) > 0
          or max by (cluster) (odradek_lag_group_list_incomplete{job="odradek-lag"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The monitor cannot read {{ or $labels.consumergroup `some groups` }}, so alerts may be missing."
          runbook: docs/operating/health.md#a-group-cannot-be-read
      - alert: OdradekGroupLostRecords
        expr: max by (cluster, consumergroup) (odradek_group_lost_records{job="odradek-lag"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} records were deleted before the group {{ $labels.consumergroup }} read them."
          runbook: docs/operating/health.md#a-group-has-lost-records
      - alert: OdradekGroupSkippedRecords
        expr: max by (cluster, consumergroup) (odradek_group_skipped_records{job="odradek-lag"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.consumergroup }} has skipped {{ $value }} records that a reset can still recover."
          runbook: docs/operating/health.md#a-group-has-lost-records
      # While the monitor is down, OdradekHealthNotScraped says so.
      - alert: OdradekLagNotScraped
        expr: >-
          (up{job="odradek-lag"} == 0 or absent(up{job="odradek-lag"}))
          unless on (cluster) up{job="odradek-health"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus gets no metrics of groups from the monitor, so no alert about a group can fire."
          runbook: docs/operating/health.md#alerts-and-the-dashboard

  # From the nodes' own metrics. These rules name the node, and need no monitor.
  - name: odradek-nodes
    rules:
      - alert: OdradekNodeNotScraped
        expr: up{job="odradek"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          runbook: docs/operating/health.md#a-node-is-down
      - alert: OdradekNoActiveController
        expr: sum by (cluster) (kafka_controller_kafkacontroller_activecontrollercount{job="odradek"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No controller that answers is active."
          runbook: docs/operating/no-quorum.md
      - alert: OdradekNodeDiskFull
        expr: odradek_disk_full{job="odradek"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full."
          runbook: docs/operating/disk-full.md
      - alert: OdradekNodeDiskFillsUp
        expr: >-
          predict_linear(odradek_disk_free_bytes{job="odradek"}[6h], 86400) < 0
          and odradek_disk_free_bytes{job="odradek"} / odradek_disk_bytes{job="odradek"} < 0.4
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day."
          runbook: docs/operating/disk-full.md
      - alert: OdradekNodeBucket
        expr: odradek_bucket_failing{job="odradek"} + odradek_bucket_behind{job="odradek"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The bucket fails for {{ $labels.instance }}, or its uploads do not keep up."
          runbook: docs/operating/tiered-storage.md#when-the-bucket-fails
      - alert: OdradekNodeBucketLost
        expr: odradek_bucket_lost_offsets{job="odradek"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot read {{ $value }} offsets from the bucket: objects are lost."
          runbook: docs/operating/tiered-storage.md#when-objects-are-lost
      - alert: OdradekNodeQuarantine
        expr: odradek_quarantined_logs{job="odradek"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not serve {{ $value }} damaged logs."
          runbook: docs/operating/damage.md
      - alert: OdradekNodeCertificateExpires
        expr: odradek_certificate_expiry_timestamp_seconds{job="odradek"} - time() < 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} for {{ $labels.listener }} expires within a day."
          runbook: docs/operating/tls.md
      - alert: OdradekNodeTotalNearlyFull
        expr: odradek_limit_used{job="odradek"} / odradek_limit{job="odradek"} > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has used nine tenths of {{ $labels.setting }}."
          runbook: docs/operating/resource-limits.md
