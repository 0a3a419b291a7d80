---
# Alerts for a cluster. Name this file in `rule_files` of Prometheus. docs/alerts.md says what to do.
# The labels `namespace`, `job` and `service` tell clusters apart.
# Each selector ends with `{}` or `,}`: the Helm chart puts the labels of its release there.

groups:
  - name: sordini-cluster
    rules:
      # Every node exports the count of the whole cluster.
      - alert: PartitionsAreOffline
        expr: max by (namespace, job, service) (kafka_controller_kafkacontroller_offlinepartitionscount{}) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} partitions without a leader."
          description: Start the brokers that are down. `sordini leader-election --dry-run` says what each partition waits for.
          runbook: docs/alerts.md#partitionsareoffline

      # After an outage the elections come before the first scrape, so a counter that is new counts too.
      - alert: UncleanLeaderWasElected
        expr: >-
          count by (namespace, job, service) (
            increase(kafka_controller_controllerstats_uncleanleaderelections_total{}[1h]) > 0
            or (kafka_controller_controllerstats_uncleanleaderelections_total{} > 0
              unless kafka_controller_controllerstats_uncleanleaderelections_total{} offset 1h)
          )
        labels:
          severity: warning
        annotations:
          summary: "Partitions of {{ $labels.job }} have got leaders that may lack acknowledged records."
          description: The nodes' logs name the partitions, and the files with the records that were cut off.
          runbook: docs/alerts.md#uncleanleaderwaselected

      # Each leader counts its own partitions. The sum stays when leadership moves.
      - alert: PartitionsAreUnderMinIsr
        expr: sum by (namespace, job, service) (kafka_server_replicamanager_underminisrpartitioncount{}) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} refuses producers with acks=all in {{ $value }} partitions."
          description: >-
            Start the brokers that are down, and restart no other. `sordini topics --describe --under-min-isr-partitions` shows the ISRs.
          runbook: docs/alerts.md#partitionsareunderminisr

      - alert: PartitionsAreUnderReplicated
        expr: sum by (namespace, job, service) (kafka_server_replicamanager_underreplicatedpartitions{}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} partitions with a replica outside the ISR."
          description: Find the broker that the ISRs lack with `sordini topics --describe --under-replicated-partitions`. Restart no other.
          runbook: docs/alerts.md#partitionsareunderreplicated

      # The rule begins with `up`, because a node that is down or early in its start exports no count of active controllers.
      # Brokers that know the quorum's leader are exempt: their controllers can be in another job, or run Apache Kafka.
      - alert: NoControllerIsActive
        expr: >
          count by (namespace, job, service) (
            up{} and on (namespace, job, service, instance) last_over_time(sordini_metrics_series_left_out{subject="node",}[1d])
          )
          unless on (namespace, job, service) kafka_controller_kafkacontroller_activecontrollercount{} == 1
          unless on (namespace, job, service) (
            kafka_server_raftmetrics_current_leader{} >= 0
              and on (namespace, job, service, instance) kafka_server_raftmetrics_current_state{current_state="observer",}
          )
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has no active controller."
          description: Start the controllers that are down, with their own disks. If a majority runs, check the network between them.
          runbook: docs/alerts.md#nocontrollerisactive

      # After a failover, the last scrape of the former controller still counts for a moment.
      - alert: SeveralControllersAreActive
        expr: sum by (namespace, job, service) (kafka_controller_kafkacontroller_activecontrollercount{}) > 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} active controllers."
          description: Compare `sordini cluster cluster-id` of the nodes. The job may scrape two clusters, or one node twice.
          runbook: docs/alerts.md#severalcontrollersareactive

      # Every sordini node exports this series from its first scrape on, and no other program does.
      - alert: NodeIsDown
        expr: >
          up{} == 0
            and on (namespace, job, service, instance) last_over_time(sordini_metrics_series_left_out{subject="node",}[1d])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not respond to scrapes."
          description: Read the end of the node's log, and start it again. If it runs, Prometheus shows the error under Targets.
          runbook: docs/alerts.md#nodeisdown

      # The states 1 and 2 are starting and recovering. The range spans the failed scrapes of a crash loop.
      - alert: NodeIsStuckInStartup
        expr: last_over_time(kafka_server_kafkaserver_brokerstate{}[5m]) < 3
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has been starting for 15 minutes."
          description: Request /health/ready on its metrics port. The response says what the node waits for.
          runbook: docs/alerts.md#nodeisstuckinstartup

      - alert: ReplicaHasStoppedFollowing
        expr: kafka_server_replicafetchermanager_failedpartitionscount{} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has stopped fetching {{ $value }} partitions from their leaders."
          description: >-
            The broker's log names the partition and the error. Keep the replica's files, which may have records that the leader lacks.
          runbook: docs/alerts.md#replicahasstoppedfollowing

      # The lowest lag of the last five minutes is above the highest of 15 to 20 minutes ago. Noise or one burst does not keep that up.
      # `max by` makes one series of those of successive coordinators.
      - alert: ConsumerLagKeepsGrowing
        expr: >
          min_over_time(max by (namespace, job, service, consumergroup, topic) (kafka_consumergroup_lag_sum{})[5m:1m]) > 1000
            > max_over_time(max by (namespace, job, service, consumergroup, topic) (kafka_consumergroup_lag_sum{})[5m:1m] offset 15m)
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "The lag of the group {{ $labels.consumergroup }} on {{ $labels.topic }} keeps growing in {{ $labels.job }}."
          description: Check with `sordini groups --describe` that the group has members, and which partitions fall behind.
          runbook: docs/alerts.md#consumerlagkeepsgrowing

      - alert: ConsumerSkippedRecords
        expr: sum by (namespace, job, service, consumergroup, topic) (increase(sordini_consumergroup_skipped_records_total{}[1h])) > 0
        labels:
          severity: critical
        annotations:
          summary: "The group {{ $labels.consumergroup }} has skipped deleted records of {{ $labels.topic }} in {{ $labels.job }}."
          description: The records were deleted before the group read them. Its page in the console has their offsets.
          runbook: docs/alerts.md#consumerskippedrecords

      - alert: CertificateExpiresInAWeek
        expr: sordini_server_certificate_expiry_timestamp_seconds{} - time() < 7 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} is valid for less than a week."
          description: Write a new certificate in the place of the old file. If that is done, the node's log says why it was not loaded.
          runbook: docs/alerts.md#certificateexpiresinaweek

      - alert: CertificateExpiresInADay
        expr: sordini_server_certificate_expiry_timestamp_seconds{} - time() < 86400
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} is valid for less than a day."
          description: Write a new certificate in the place of the old file. If that is done, the node's log says why it was not loaded.
          runbook: docs/alerts.md#certificateexpiresinaday

      - alert: RevocationListExpires
        expr: sordini_server_crl_expiry_timestamp_seconds{} - time() < 6 * 3600
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A revocation list of {{ $labels.listener }} on {{ $labels.instance }} is valid for less than six hours."
          description: Renew the files of sordini.ssl.crl.location. By default an expired list locks out all certificates of its CA.
          runbook: docs/alerts.md#revocationlistexpires

      - alert: TransactionHangs
        expr: kafka_server_replicamanager_partitionswithlatetransactionscount{} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} leads {{ $value }} partitions with a transaction that is open beyond the longest timeout."
          description: >-
            Run `sordini transactions find-hanging` with this broker's id. Consumers with read_committed wait at that transaction.
          runbook: docs/alerts.md#transactionhangs

      # Only the active controller has obstacles. The range spans the 0 of a failover.
      - alert: BalancerIsBlocked
        expr: max by (namespace, job, service) (max_over_time(sordini_balancer_obstacles{}[5m])) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The balancer of {{ $labels.job }} has been blocked for an hour."
          description: >-
            `sordini balance --describe` names each obstacle with its partitions.
          runbook: docs/alerts.md#balancerisblocked

      # Only one broker reports a mirror's age. The range spans the move to another.
      - alert: MirrorFallsBehind
        expr: max by (namespace, job, service, mirror) (max_over_time(sordini_mirror_recovery_point_age_seconds{}[2m])) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The recovery point of mirror {{ $labels.mirror }} in {{ $labels.job }} is {{ $value | humanizeDuration }} old."
          description: >-
            A failover now would lose or repeat the work of that time. `sordini cluster-mirrors --describe` says what holds the point back.
          runbook: docs/alerts.md#mirrorfallsbehind

      # The other troubles of a copy hold the recovery point back, and this one does not.
      - alert: MirrorIsIncomplete
        expr: sum by (namespace, job, service, mirror) (sordini_mirror_troubled_partitions{state="incomplete",}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions of mirror {{ $labels.mirror }} in {{ $labels.job }} may keep deleted keys."
          description: >-
            The copies were more than delete.retention.ms behind a compacted source. `sordini cluster-mirrors --describe` marks them.
          runbook: docs/alerts.md#mirrorisincomplete
