# Prometheus rules for Oncelog. Scrape /metrics on every node, with one job per cluster or single node.
# Each runbook_url leads to the alert's paragraph in the installed manual; point them at your own copy.
# "promtool test rules alerts_test.yaml" in the source tree tests them.
groups:
  - name: oncelog-node
    rules:
      - alert: OncelogDown
        expr: >-
          up == 0 and on (job, instance) max_over_time(oncelog_build_info[1d])
          or up{job=~".*oncelog.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: >-
            The node is stopped, unreachable, or refuses the login of Prometheus.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogdown

      - alert: OncelogRestarting
        expr: >-
          changes(process_start_time_seconds[30m]) > 2 and on (job, instance) oncelog_build_info
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 30 minutes"
          description: >-
            The process keeps ending. Its log or the kernel's tells why.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogrestarting

      - alert: OncelogDiskFilling
        expr: >-
          oncelog_disk_free_bytes / oncelog_disk_size_bytes < 0.3
          and predict_linear(oncelog_disk_free_bytes[2h], 6 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.log_dir }} on {{ $labels.instance }} fills within six hours"
          description: >-
            Less than 30% is free, and the trend of the last two hours uses up the rest.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogdiskfilling

      - alert: OncelogDiskAlmostFull
        expr: oncelog_disk_free_bytes / oncelog_disk_size_bytes < 0.05
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.log_dir }} on {{ $labels.instance }} has {{ $value | humanizePercentage }}
            free
          description: >-
            Producers get KAFKA_STORAGE_ERROR once it is full.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogdiskalmostfull

      - alert: OncelogBudgetSlowing
        expr: oncelog_disk_budget_stage == 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} slows producers to stay within its disk budget"
          description: >-
            Deleting does not free enough space. "oncelog disk" shows why.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogbudgetslowing

      - alert: OncelogBudgetRefusing
        expr: >-
          oncelog_disk_budget_stage == 3
          or rate(oncelog_disk_budget_paused_fetches_total[5m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses records, because its disk budget is used up"
          description: >-
            Producers get KAFKA_STORAGE_ERROR, or its replicas have stopped copying.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogbudgetrefusing

      - alert: OncelogSlowFsyncs
        expr: >-
          rate(oncelog_fsync_duration_seconds_sum[5m])
          / rate(oncelog_fsync_duration_seconds_count[5m]) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "An fsync on {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: >-
            The disk is saturated or failing.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogslowfsyncs

      - alert: OncelogSlowRequests
        expr: >-
          rate(oncelog_request_slow_total[5m])
          / rate(oncelog_request_duration_seconds_count[5m]) > 0.05
          and rate(oncelog_request_slow_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of {{ $labels.api }} on {{ $labels.instance }} are
            slow
          description: >-
            They take slow.request.ms beyond the wait that they asked for.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogslowrequests

      - alert: OncelogRequestErrors
        expr: >-
          sum by (job, instance, api, error) (rate(oncelog_request_errors_total{error=~
          "KAFKA_STORAGE_ERROR|UNKNOWN_SERVER_ERROR|CORRUPT_MESSAGE|REQUEST_TIMED_OUT"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} answers {{ $labels.api }} with {{ $labels.error }}"
          description: >-
            Clients have been getting this error for five minutes.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogrequesterrors

      - alert: OncelogPanics
        expr: increase(oncelog_request_panics_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A request on {{ $labels.instance }} has hit a bug"
          description: >-
            Its connection was closed. The log has the stack.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogpanics

      - alert: OncelogTransactionOpen
        expr: max by (job, topic) (oncelog_partition_oldest_open_transaction_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            A transaction has blocked {{ $labels.topic }} for {{ $value | humanizeDuration }}
          description: >-
            The last stable offset is stalled, and with it every read_committed consumer.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogtransactionopen

      - alert: OncelogTransactionHanging
        # The second threshold is lower, because another node reports it at another time.
        expr: >-
          max by (job, topic) (oncelog_partition_oldest_open_transaction_seconds) > 1200
          unless max by (job, topic) (oncelog_transaction_awaiting_owner_seconds) > 1080
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A transaction in {{ $labels.topic }} has outlived the longest timeout"
          description: >-
            It will not end by itself, and blocks read_committed consumers and compaction.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogtransactionhanging

      - alert: OncelogTransactionAwaitsOwner
        expr: max by (job, topic) (oncelog_transaction_awaiting_owner_seconds) > 1200
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A transaction in {{ $labels.topic }} waits for an application that is down"
          description: >-
            It has no timeout, and blocks read_committed consumers. An abort may lose its records.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogtransactionawaitsowner

      - alert: OncelogLagGrowing
        expr: >-
          sum by (job, group, topic) (min_over_time(oncelog_consumer_group_lag_messages[5m]))
          > 1000 + sum by (job, group, topic)
          (max_over_time(oncelog_consumer_group_lag_messages[5m] offset 15m))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.group }} is {{ $value | humanize }} records behind in {{ $labels.topic }}
          description: >-
            Its lag has been growing for half an hour.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#onceloglaggrowing

      - alert: OncelogConsumerStalled
        expr: >-
          count by (job, group, topic) (oncelog_consumer_group_lag_messages > 0
          and changes(oncelog_consumer_group_offset[5m]) == 0)
          and on (job, group) oncelog_consumer_group_members > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.group }} is stalled in {{ $value }} partitions of {{ $labels.topic }}
          description: >-
            It has members and records to read, but commits nothing.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogconsumerstalled

      - alert: OncelogDeadLettersLost
        expr: increase(oncelog_share_lost_dead_letters_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gave up records without a dead letter"
          description: >-
            A dead letter queue refuses them. The log has the reason.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogdeadletterslost

      - alert: OncelogCleanerStuck
        expr: >-
          oncelog_cleaner_uncleanable_partitions > 0
          or oncelog_cleaner_max_dirty_percent > 90
          and increase(oncelog_cleaner_read_bytes_total[30m]) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Compaction on {{ $labels.instance }} has stopped for some logs"
          description: >-
            They grow without bound.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogcleanerstuck

      - alert: OncelogFileDescriptors
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) oncelog_build_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors
          description: >-
            At the limit it accepts no connections and opens no segments.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogfiledescriptors

      - alert: OncelogCertificateExpiring
        expr: oncelog_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: >-
            The {{ $labels.store }} of {{ $labels.listener }} on {{ $labels.instance }} expires soon
          description: >-
            {{ $value | humanizeDuration }} remain. Then new connections fail.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogcertificateexpiring

      - alert: OncelogAuthorityExpiring
        expr: (oncelog_tls_authority_expiry_timestamp_seconds > 0) - time() < 180 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate authority of {{ $labels.instance }} expires soon"
          description: >-
            {{ $value | humanizeDuration }} remain to give every client a new one.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogauthorityexpiring

      - alert: OncelogCertificateNotReloaded
        expr: oncelog_tls_reload_failing == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.listener }} on {{ $labels.instance }} cannot load its new TLS files"
          description: >-
            It keeps the previous ones, but would not start again.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogcertificatenotreloaded

      - alert: OncelogLoginsFailing
        expr: >-
          rate(oncelog_authentications_total{result="failure"}[5m]) > 0.1
          or rate(oncelog_http_failed_logins_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} logins a second"
          description: >-
            A client has outdated credentials, or someone is guessing.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogloginsfailing

      - alert: OncelogReplicaOffline
        expr: sum by (job, instance) (oncelog_partition_offline) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are offline"
          description: >-
            A storage error or damaged files took these replicas offline. The node's log gives the
            cause. See "A partition is offline".
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogreplicaoffline

      - alert: OncelogCommittedRecordsTruncated
        expr: sum by (job, instance) (oncelog_truncated_directories) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has truncated committed records"
          description: >-
            A new leader lacked acknowledged records, so consumers no longer get them. This node
            keeps them in {{ $value }} directories, which "oncelog doctor" names. Produce again what
            you need. Removing the directories ends the alert.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogcommittedrecordstruncated

      - alert: OncelogMarkersStuck
        expr: min_over_time(oncelog_transaction_markers_pending[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Transactions on {{ $labels.instance }} cannot complete"
          description: >-
            A commit or abort is decided, but its marker has not reached every partition, which
            blocks read_committed consumers there. The coordinator retries until it succeeds. Check
            for partitions that are offline or under min ISR, and that the nodes reach each other's
            inter-broker listener.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogmarkersstuck

  - name: oncelog
    rules:
      - alert: OncelogNoController
        expr: sum by (job) (oncelog_controller_active) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no controller"
          description: >-
            A majority of the voters is down or cannot reach each other. Leaders cannot change, and
            writes with acks=all stop wherever a lost node counts as in sync. Start the missing
            nodes with their disks, or restore the network. See "The majority is lost".
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelognocontroller

      - alert: OncelogPartitionsOffline
        expr: >-
          max by (job) (oncelog_controller_offline_partitions and oncelog_controller_active == 1) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no leader"
          description: >-
            These partitions can be neither read nor written, because no running replica is known
            to have all acknowledged records. "oncelog cluster" names the nodes that may lead them.
            Start one of those. An unclean election ends the outage at the price of lost records.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogpartitionsoffline

      - alert: OncelogUnderMinISR
        expr: sum by (job) (oncelog_replication_under_min_isr_partitions) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} reject writes with acks=all"
          description: >-
            Fewer replicas than min.insync.replicas are in sync. Producers get NOT_ENOUGH_REPLICAS,
            and records written with acks=1 stay hidden from consumers. "oncelog cluster" shows
            which nodes are missing, and how far they are behind.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogunderminisr

      - alert: OncelogNodeFenced
        expr: >-
          max by (job) (oncelog_controller_fenced_brokers and oncelog_controller_active == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }} are fenced"
          description: >-
            A node has been out for longer than a restart takes. Its partitions have moved, but a
            cluster of three does not survive a second failure. Start the node, or follow "Replace a
            dead node" if its disk is lost.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelognodefenced

      - alert: OncelogNodeSuspect
        expr: max by (job, suspect, evidence) (max_over_time(oncelog_controller_suspect[2m])) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.suspect }} of {{ $labels.job }} is suspect"
          description: >-
            The other nodes have taken over its partitions, because {{ $labels.evidence }}. A
            cluster of three does not survive a second failure. Repair the disk or the network.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelognodesuspect

      - alert: OncelogMetadataDisputed
        expr: max by (job, kind) (oncelog_controller_disputes{kind!~"clone|emptied|outdated"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The nodes of {{ $labels.job }} disagree about their cluster ({{ $labels.kind }})"
          description: >-
            A disk has gone back in time, or was emptied. Delete nothing, and follow the advice of
            oncelog cluster.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogmetadatadisputed

      - alert: OncelogCopyRefused
        expr: max by (job, kind) (oncelog_controller_disputes{kind=~"clone|emptied|outdated"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has refused a copied or emptied node ({{ $labels.kind }})"
          description: >-
            A clone, or a node without its disk, has started and was stopped. oncelog cluster shows
            its address, and what to do.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogcopyrefused

      - alert: OncelogVoterUnreachable
        expr: oncelog_controller_voters_reachable < oncelog_controller_voters
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches only {{ $value }} voters"
          description: >-
            A voter is down, or this node cannot connect to its controller listener. The cluster
            may work now and fail to elect a controller after the next restart. Start the voter, or
            check the firewall, the name and the certificate.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogvoterunreachable

      - alert: OncelogVoterCount
        expr: >-
          max by (job) ((oncelog_controller_voters and oncelog_controller_active == 1)
          and (oncelog_controller_voters % 2 == 0
          or oncelog_controller_voters == 1 and oncelog_controller_active_brokers > 1))
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} voters instead of three or five"
          description: >-
            One or two voters tolerate no failure, and four no more than three. A change of the
            voters was probably left unfinished. "oncelog cluster" names the next step.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogvotercount

      - alert: OncelogInternalTopicFragile
        expr: >-
          max by (job) (oncelog_controller_fragile_internal_topics
          and oncelog_controller_active == 1) > 0
          unless max by (job) (oncelog_controller_moving_partitions) > 0
          unless max by (job) (oncelog_balancer_planned_moves) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value }} internal topics of {{ $labels.job }} would not survive the loss of a node
          description: >-
            One failure could stop transactions or groups, or lose their acknowledged commits.
            "oncelog cluster" names the topics and the commands that correct them.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#onceloginternaltopicfragile

      - alert: OncelogMoveBlocked
        expr: >-
          max by (job, reason) (oncelog_controller_blocked_moves
          and on (job, instance) oncelog_controller_active == 1) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} reassignments of {{ $labels.job }} are blocked: {{ $labels.reason }}"
          description: >-
            These moves wait for a node or a replica that is offline. The old replicas stay until
            they end. "oncelog cluster" names the partitions and the node.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogmoveblocked

      - alert: OncelogBalancerBlocked
        expr: max by (job) (oncelog_balancer_blocked) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The balancer of {{ $labels.job }} waits for an operator"
          description: >-
            Replicas cannot be rebuilt or drained, or a node cannot leave. "oncelog cluster balance"
            says why, and what to do.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogbalancerblocked

      - alert: OncelogUnderReplicated
        expr: sum by (job) (oncelog_replication_under_replicated_partitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} are under-replicated"
          description: >-
            Clients are served, but these partitions have fewer copies than they should. This is
            expected while a new node copies its data. Run "oncelog cluster" twice to see whether
            the gap shrinks, and restart no other node until it has closed.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogunderreplicated

      - alert: OncelogISRFlapping
        expr: sum by (job) (changes(oncelog_replication_isr_shrinks_total[30m])) > 10
        labels: {severity: warning}
        annotations:
          summary: "Replicas of {{ $labels.job }} keep falling out of sync"
          description: >-
            Leaders have repeatedly dropped followers that lagged for replica.lag.time.max.ms. Each
            time, writes with acks=all wait that long. Look for a node with a saturated disk or
            network; the leaders' logs name the follower.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogisrflapping

      - alert: OncelogLeadersUnbalanced
        expr: >-
          max by (job) (oncelog_controller_preferred_leader_imbalance
          and oncelog_controller_active == 1) > 0
          unless sum by (job) (oncelog_replication_under_replicated_partitions) > 0
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} lack their preferred leader"
          description: >-
            All replicas are in sync, but leaders have not moved back after a restart, so some nodes
            carry more load. Set auto.leader.rebalance.enable=true, or run kafka-leader-election as
            in "Restart one by one".
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogleadersunbalanced

  - name: oncelog-mirror
    rules:
      - alert: OncelogMirrorBehind
        expr: >-
          max by (job) (oncelog_mirror_problems) > 0
          or max by (job) (oncelog_mirror_lag_seconds) > 60
          or max by (job) (oncelog_mirror_cut_age_seconds) > 60
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The mirror {{ $labels.job }} does not keep up with its source"
          description: >-
            A forced promotion would lose more than a minute, or a part of the source is not being
            copied. "oncelog mirror" names the cause.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogmirrorbehind

      - alert: OncelogMirrorMissedRecords
        expr: >-
          sum by (job) (increase(oncelog_mirror_lost_offsets_total[1h])) > 0
          or max by (job) (oncelog_mirror_late_partitions) > 0
        labels: {severity: critical}
        annotations:
          summary: "The source of {{ $labels.job }} has had records that were not copied"
          description: >-
            It deleted them before the mirror fetched them, or a client has written to it after the
            move. "oncelog mirror" says which.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogmirrormissedrecords

  - name: oncelog-kubernetes
    rules:
      - alert: OncelogCleanupHeld
        expr: oncelog_held{what="cleanup"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Nothing expires on {{ $labels.instance }}"
          description: >-
            The pod waits for the declaration or the settings of its release. Its disk fills
            meanwhile. Its log says what to do.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogcleanupheld

  - name: oncelog-bucket
    rules:
      - alert: OncelogBackupOld
        expr: >-
          min by (job) (oncelog_backup_age_seconds)
          > 2 * max by (job) (oncelog_backup_interval_seconds > 0) + 300
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            The last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old
          description: >-
            A restore would lose more than two intervals. "oncelog backup" names the cause, and the
            partition if one is in the way.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogbackupold

      - alert: OncelogBucketFailing
        expr: >-
          oncelog_tiered_waiting_seconds > 600
          or (oncelog_tiered_waiting_seconds and oncelog_bucket_problems > 0)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use its bucket"
          description: >-
            Segments are not copied, or tiered records cannot be read. Tiered topics stay on the disk
            meanwhile; a segment has waited {{ $value | humanizeDuration }}. "oncelog backup" names
            the cause.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogbucketfailing

      - alert: OncelogBucketDamaged
        expr: max by (job) (oncelog_bucket_damaged_objects) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The bucket of {{ $labels.job }} has missing or corrupt objects"
          description: >-
            The last backup or a tier needs them, and no node has uploaded them again. "oncelog
            backup" names the first one and the remedy.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogbucketdamaged

  - name: oncelog-outbox
    rules:
      - alert: OncelogOutboxStalled
        expr: oncelog_outbox_backlog_age_seconds > 60 or oncelog_outbox_database_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The outbox of {{ $labels.instance }} is not being relayed"
          description: >-
            Its first row has waited for minutes, or the relay cannot read the table. The relay's
            log has the cause, and for a bad row the statement that corrects it.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogoutboxstalled
      - alert: OncelogOutboxLostRows
        expr: oncelog_outbox_gap == 1
        labels: {severity: critical}
        annotations:
          summary: "The brokers have lost rows that {{ $labels.instance }} had relayed"
          description: >-
            The brokers have gone back in time, and the relay has not kept those rows. Its log says
            which they are.
          runbook_url: file:///usr/share/doc/oncelog/docs/alerts.md#oncelogoutboxlostrows
