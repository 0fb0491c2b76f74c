# Prometheus rules for Oncelog. Scrape /metrics on every node, with one job per cluster.
# The procedures that the descriptions name are in docs/operations.md.
groups:
  - name: oncelog
    rules:
      - alert: OncelogNoController
        expr: sum by (job) (oncelog_controller_active) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no controller"
          description: >-
            A majority of the nodes is down or cannot reach each other. Leaders cannot change, and
            writes with acks=all stop wherever a lost node counts as in sync. Start the missing
            nodes with their disks, or restore the network. See "The majority is lost". If every
            node is down, this metric is absent, so alert on "up" as well.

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

      - alert: OncelogVoterUnreachable
        expr: >-
          oncelog_controller_voters_reachable
          < oncelog_controller_active_brokers + oncelog_controller_fenced_brokers
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches only {{ $value }} voters"
          description: >-
            If no node is fenced, this one cannot connect to another's address in
            controller.quorum.voters. The cluster may work now and fail to elect a controller after
            the next restart. Check the firewall, the name and the certificate.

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

      - alert: OncelogISRFlapping
        expr: sum by (job) (changes(oncelog_replication_isr_shrinks_total[30m])) > 10
        labels: {severity: warning}
        annotations:
          summary: "Replicas of {{ $labels.job }} keep falling out of sync"
          description: >-
            Leaders have repeatedly dropped followers that lagged for replica.lag.time.max.ms. Each
            time, writes with acks=all wait that long. Look for a node with a saturated disk or
            network; the leaders' logs name the follower.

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

      - alert: OncelogReplicaOffline
        expr: sum by (job, instance) (oncelog_partition_offline) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are offline"
          description: >-
            A storage error or damaged files took these replicas offline. The node's log gives the
            cause. See "A partition is offline".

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
