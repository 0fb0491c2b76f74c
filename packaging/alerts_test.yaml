# Run with "promtool test rules". Each alert must fire for the job "bad" and not for the job "good".
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="bad"}', values: 1 1 0x10}
      - {series: 'oncelog_build_info{job="bad"}', values: 1 1 stale}
      - {series: 'up{job="good"}', values: 1x10}
      - {series: 'oncelog_build_info{job="good"}', values: 1x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogDown",alertstate="firing"})
        eval_time: 10m
        exp_samples: &bad [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="bad"}', values: 0+60x10}
      - {series: 'oncelog_build_info{job="bad"}', values: 1x10}
      - {series: 'process_start_time_seconds{job="good"}', values: 0 60x9}
      - {series: 'oncelog_build_info{job="good"}', values: 1x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogRestarting",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_disk_free_bytes{job="bad"}', values: 250-1x60}
      - {series: 'oncelog_disk_size_bytes{job="bad"}', values: 1000x60}
      - {series: 'oncelog_disk_free_bytes{job="good"}', values: 250x60}
      - {series: 'oncelog_disk_size_bytes{job="good"}', values: 1000x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogDiskFilling",alertstate="firing"})
        eval_time: 60m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_disk_free_bytes{job="bad"}', values: 4x10}
      - {series: 'oncelog_disk_size_bytes{job="bad"}', values: 100x10}
      - {series: 'oncelog_disk_free_bytes{job="good"}', values: 6x10}
      - {series: 'oncelog_disk_size_bytes{job="good"}', values: 100x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogDiskAlmostFull",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_disk_budget_stage{job="bad"}', values: 2x10}
      - {series: 'oncelog_disk_budget_stage{job="good"}', values: 1x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogBudgetSlowing",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_disk_budget_stage{job="bad"}', values: 3x10}
      - {series: 'oncelog_disk_budget_stage{job="good"}', values: 1x10}
      - {series: 'oncelog_disk_budget_paused_fetches_total{job="good"}', values: 5x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogBudgetRefusing",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_fsync_duration_seconds_sum{job="bad"}', values: 0+60x20}
      - {series: 'oncelog_fsync_duration_seconds_count{job="bad"}', values: 0+60x20}
      - {series: 'oncelog_fsync_duration_seconds_sum{job="good"}', values: 0+1x20}
      - {series: 'oncelog_fsync_duration_seconds_count{job="good"}', values: 0+60x20}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogSlowFsyncs",alertstate="firing"})
        eval_time: 20m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_request_slow_total{job="bad"}', values: 0+60x20}
      - {series: 'oncelog_request_duration_seconds_count{job="bad"}', values: 0+600x20}
      - {series: 'oncelog_request_slow_total{job="good"}', values: 0+60x20}
      - {series: 'oncelog_request_duration_seconds_count{job="good"}', values: 0+6000x20}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogSlowRequests",alertstate="firing"})
        eval_time: 20m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_request_errors_total{error="KAFKA_STORAGE_ERROR",job="bad"}', values: 0+1x10}
      - {series: 'oncelog_request_errors_total{error="NOT_LEADER_OR_FOLLOWER",job="good"}', values: 0+9x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogRequestErrors",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_request_panics_total{job="bad"}', values: 0 0 1x8}
      - {series: 'oncelog_request_panics_total{job="good"}', values: 1x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogPanics",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_partition_oldest_open_transaction_seconds{job="bad"}', values: 0+60x10}
      - {series: 'oncelog_partition_oldest_open_transaction_seconds{job="good"}', values: 50x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogTransactionOpen",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_partition_oldest_open_transaction_seconds{job="bad"}', values: 900+60x10}
      - {series: 'oncelog_partition_oldest_open_transaction_seconds{job="good"}', values: 300+60x10}
      - {series: 'oncelog_partition_oldest_open_transaction_seconds{job="2pc"}', values: 900+60x10}
      - {series: 'oncelog_transaction_awaiting_owner_seconds{job="2pc"}', values: 900+60x10}
      - {series: 'oncelog_transaction_awaiting_owner_seconds{job="bad"}', values: 50x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogTransactionAwaitsOwner",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="2pc"}', value: 1}]
      - expr: count by (job) (ALERTS{alertname="OncelogTransactionHanging",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_consumer_group_lag_messages{job="bad"}', values: 0+500x40}
      - {series: 'oncelog_consumer_group_lag_messages{job="good"}', values: 50000x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogLagGrowing",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_consumer_group_lag_messages{job="bad"}', values: 5x30}
      - {series: 'oncelog_consumer_group_offset{job="bad"}', values: 7x30}
      - {series: 'oncelog_consumer_group_members{job="bad"}', values: 1x30}
      - {series: 'oncelog_consumer_group_lag_messages{job="good"}', values: 5x30}
      - {series: 'oncelog_consumer_group_offset{job="good"}', values: 7+1x30}
      - {series: 'oncelog_consumer_group_members{job="good"}', values: 1x30}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogConsumerStalled",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_share_lost_dead_letters_total{job="bad"}', values: 0 0 3x8}
      - {series: 'oncelog_share_lost_dead_letters_total{job="good"}', values: 3x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogDeadLettersLost",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_cleaner_max_dirty_percent{job="bad"}', values: 95x40}
      - {series: 'oncelog_cleaner_read_bytes_total{job="bad"}', values: 7x40}
      - {series: 'oncelog_cleaner_max_dirty_percent{job="good"}', values: 95x40}
      - {series: 'oncelog_cleaner_read_bytes_total{job="good"}', values: 7+9x40}
      - {series: 'oncelog_cleaner_uncleanable_partitions{job="good"}', values: 0x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogCleanerStuck",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'process_open_fds{job="bad"}', values: 90x10}
      - {series: 'process_max_fds{job="bad"}', values: 100x10}
      - {series: 'oncelog_build_info{job="bad"}', values: 1x10}
      - {series: 'process_open_fds{job="good"}', values: 90x10}
      - {series: 'process_max_fds{job="good"}', values: 200x10}
      - {series: 'oncelog_build_info{job="good"}', values: 1x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogFileDescriptors",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_tls_certificate_expiry_timestamp_seconds{job="bad"}', values: 1000000x10}
      - {series: 'oncelog_tls_certificate_expiry_timestamp_seconds{job="good"}', values: 2000000x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogCertificateExpiring",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_tls_authority_expiry_timestamp_seconds{job="bad"}', values: 9000000x10}
      - {series: 'oncelog_tls_authority_expiry_timestamp_seconds{job="good"}', values: 20000000x10}
      - {series: 'oncelog_tls_authority_expiry_timestamp_seconds{job="none"}', values: 0x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogAuthorityExpiring",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_tls_reload_failing{job="bad"}', values: 1x15}
      - {series: 'oncelog_tls_reload_failing{job="good"}', values: 1 0x14}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogCertificateNotReloaded",alertstate="firing"})
        eval_time: 15m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_authentications_total{result="failure",job="bad"}', values: 0+60x20}
      - {series: 'oncelog_authentications_total{result="failure",job="good"}', values: 0+1x20}
      - {series: 'oncelog_http_failed_logins_total{job="good"}', values: 9x20}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogLoginsFailing",alertstate="firing"})
        eval_time: 20m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_partition_offline{job="bad"}', values: 1x40}
      - {series: 'oncelog_partition_offline{job="good"}', values: 0x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogReplicaOffline",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_truncated_directories{job="bad"}', values: 1x40}
      - {series: 'oncelog_truncated_directories{job="good"}', values: 1x20 0x20}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogCommittedRecordsTruncated",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_transaction_markers_pending{job="bad"}', values: 1x40}
      - {series: 'oncelog_transaction_markers_pending{job="good"}', values: 0x37 1x2}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogMarkersStuck",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_controller_active{job="bad"}', values: 0x40}
      - {series: 'oncelog_controller_active{job="good"}', values: 1x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogNoController",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_controller_offline_partitions{job="bad"}', values: 1x40}
      - {series: 'oncelog_controller_active{job="bad"}', values: 1x40}
      - {series: 'oncelog_controller_offline_partitions{job="good"}', values: 0x40}
      - {series: 'oncelog_controller_active{job="good"}', values: 1x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogPartitionsOffline",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_replication_under_min_isr_partitions{job="bad"}', values: 1x40}
      - {series: 'oncelog_replication_under_min_isr_partitions{job="good"}', values: 0x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogUnderMinISR",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_controller_fenced_brokers{job="bad"}', values: 1x40}
      - {series: 'oncelog_controller_active{job="bad"}', values: 1x40}
      - {series: 'oncelog_controller_fenced_brokers{job="good"}', values: 0x40}
      - {series: 'oncelog_controller_active{job="good"}', values: 1x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogNodeFenced",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_controller_suspect{job="bad",suspect="2"}', values: 1x40}
      - {series: 'oncelog_controller_suspect{job="good",suspect="2"}', values: _x38 1 stale}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogNodeSuspect",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_controller_disputes{job="bad",kind="fork"}', values: 1x40}
      - {series: 'oncelog_controller_disputes{job="good",kind="fork"}', values: 0x40}
      - {series: 'oncelog_controller_disputes{job="good",kind="clone"}', values: 1x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogMetadataDisputed",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_controller_disputes{job="bad",kind="clone"}', values: 1x40}
      - {series: 'oncelog_controller_disputes{job="good",kind="clone"}', values: 0x40}
      - {series: 'oncelog_controller_disputes{job="good",kind="fork"}', values: 1x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogCopyRefused",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_controller_voters_reachable{job="bad"}', values: 2x40}
      - {series: 'oncelog_controller_voters{job="bad"}', values: 3x40}
      - {series: 'oncelog_controller_voters_reachable{job="good"}', values: 3x40}
      - {series: 'oncelog_controller_voters{job="good"}', values: 3x40}
      - {series: 'oncelog_controller_active_brokers{job="good"}', values: 12x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogVoterUnreachable",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_controller_voters{job="bad"}', values: 1x70}
      - {series: 'oncelog_controller_active{job="bad"}', values: 1x70}
      - {series: 'oncelog_controller_active_brokers{job="bad"}', values: 3x70}
      - {series: 'oncelog_controller_voters{job="good"}', values: 1x70}
      - {series: 'oncelog_controller_active{job="good"}', values: 1x70}
      - {series: 'oncelog_controller_active_brokers{job="good"}', values: 1x70}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogVoterCount",alertstate="firing"})
        eval_time: 70m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_controller_voters{job="bad"}', values: 4x70}
      - {series: 'oncelog_controller_active{job="bad"}', values: 1x70}
      - {series: 'oncelog_controller_active_brokers{job="bad"}', values: 1x70}
      - {series: 'oncelog_controller_voters{job="good"}', values: 3x70}
      - {series: 'oncelog_controller_active{job="good"}', values: 1x70}
      - {series: 'oncelog_controller_active_brokers{job="good"}', values: 4x70}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogVoterCount",alertstate="firing"})
        eval_time: 70m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_controller_fragile_internal_topics{job="bad"}', values: 1x40}
      - {series: 'oncelog_controller_active{job="bad"}', values: 1x40}
      - {series: 'oncelog_controller_moving_partitions{job="bad"}', values: 0x40}
      - {series: 'oncelog_balancer_planned_moves{job="bad"}', values: 0x40}
      - {series: 'oncelog_controller_fragile_internal_topics{job="good"}', values: 1x40}
      - {series: 'oncelog_controller_active{job="good"}', values: 1x40}
      - {series: 'oncelog_controller_moving_partitions{job="good"}', values: 0x20 5x20}
      - {series: 'oncelog_balancer_planned_moves{job="good"}', values: 5x20 0x20}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogInternalTopicFragile",alertstate="firing"})
        eval_time: 20m
        exp_samples: *bad
      - expr: count by (job) (ALERTS{alertname="OncelogInternalTopicFragile",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_controller_blocked_moves{job="bad",reason="broker_down"}', values: 2x40}
      - {series: 'oncelog_controller_active{job="bad"}', values: 1x40}
      - {series: 'oncelog_controller_blocked_moves{job="good",reason="broker_down"}', values: 0x40}
      - {series: 'oncelog_controller_active{job="good"}', values: 1x40}
      - {series: 'oncelog_controller_blocked_moves{job="good",instance="stale",reason="broker_down"}', values: 2x40}
      - {series: 'oncelog_controller_active{job="good",instance="stale"}', values: 0x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogMoveBlocked",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_balancer_blocked{job="bad"}', values: 1x40}
      - {series: 'oncelog_balancer_blocked{job="good"}', values: 0x35 1x4}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogBalancerBlocked",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_replication_under_replicated_partitions{job="bad"}', values: 1x40}
      - {series: 'oncelog_replication_under_replicated_partitions{job="good"}', values: 0x35 1x4}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogUnderReplicated",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_replication_isr_shrinks_total{job="bad"}', values: 0+1x40}
      - {series: 'oncelog_replication_isr_shrinks_total{job="good"}', values: 0x30 50x9}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogISRFlapping",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_controller_preferred_leader_imbalance{job="bad"}', values: 1x40}
      - {series: 'oncelog_controller_active{job="bad"}', values: 1x40}
      - {series: 'oncelog_controller_preferred_leader_imbalance{job="good"}', values: 0x40}
      - {series: 'oncelog_controller_active{job="good"}', values: 1x40}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogLeadersUnbalanced",alertstate="firing"})
        eval_time: 40m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_outbox_backlog_age_seconds{job="bad"}', values: 0+60x10}
      - {series: 'oncelog_outbox_backlog_age_seconds{job="good"}', values: 0x8 90 0}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogOutboxStalled",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_outbox_gap{job="bad"}', values: 0x8 1 1}
      - {series: 'oncelog_outbox_gap{job="good"}', values: 0x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogOutboxLostRows",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_mirror_cut_age_seconds{job="bad"}', values: 0+60x10}
      - {series: 'oncelog_mirror_problems{job="good"}', values: 0x8 1 0}
      - {series: 'oncelog_mirror_lag_seconds{job="good"}', values: 0x8 90 0}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogMirrorBehind",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_mirror_problems{job="bad"}', values: 0x5 1x5}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogMirrorBehind",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_mirror_lag_seconds{job="bad"}', values: 0+60x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogMirrorBehind",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_mirror_late_partitions{job="bad"}', values: 0x9 1}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogMirrorMissedRecords",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_mirror_lost_offsets_total{job="bad"}', values: 0x5 7x5}
      - {series: 'oncelog_mirror_lost_offsets_total{job="good"}', values: 7x10}
      - {series: 'oncelog_mirror_late_partitions{job="good"}', values: 0x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogMirrorMissedRecords",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_backup_age_seconds{job="bad"}', values: 0+60x12}
      - {series: 'oncelog_backup_interval_seconds{job="bad"}', values: 60x12}
      - {series: 'oncelog_backup_age_seconds{job="good"}', values: 0+60x12}
      - {series: 'oncelog_backup_interval_seconds{job="good"}', values: 0x12}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogBackupOld",alertstate="firing"})
        eval_time: 12m
        exp_samples: *bad
    alert_rule_test:
      - alertname: OncelogBackupOld
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: bad, severity: critical}
            exp_annotations:
              summary: The last backup of bad is 12m 0s old
              description: >-
                A restore would lose more than two intervals. "oncelog backup" names the cause, and
                the partition if one is in the way.
              runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogbackupold
  - interval: 1m
    input_series:
      - {series: 'oncelog_tiered_waiting_seconds{job="bad"}', values: 300+60x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogBucketFailing",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 2m
    input_series:
      - {series: 'oncelog_held{job="bad",what="cleanup"}', values: 1x10}
      - {series: 'oncelog_held{job="good",what="cleanup"}', values: 0x5 1x5}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogCleanupHeld",alertstate="firing"})
        eval_time: 20m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_bucket_damaged_objects{job="bad",instance="a"}', values: 0x2 2x3 0x4}
      - {series: 'oncelog_bucket_damaged_objects{job="bad",instance="b"}', values: 0x6 2x4}
      - {series: 'oncelog_bucket_damaged_objects{job="good"}', values: 0x6 1x2 0}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogBucketDamaged",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'oncelog_bucket_problems{job="bad"}', values: 0x5 1x5}
      - {series: 'oncelog_tiered_waiting_seconds{job="bad"}', values: 0x10}
      - {series: 'oncelog_bucket_problems{job="good"}', values: 0x8 1 0}
      - {series: 'oncelog_tiered_waiting_seconds{job="good"}', values: 30x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="OncelogBucketFailing",alertstate="firing"})
        eval_time: 10m
        exp_samples: *bad
