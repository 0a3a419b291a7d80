---
# Tests of cluster-alerts.yml, for `promtool test rules`. Each check sees the alerts of all rules in that file.

rule_files:
  - ../cluster-alerts.yml

tests:
  - name: offline partitions are one alert for each cluster that has them
    interval: 1m
    input_series:
      - series: kafka_controller_kafkacontroller_offlinepartitionscount{job="a", namespace="x", instance="n1"}
        values: '2x9'
      - series: kafka_controller_kafkacontroller_offlinepartitionscount{job="a", namespace="x", instance="n2"}
        values: '2x9'
      - series: kafka_controller_kafkacontroller_offlinepartitionscount{job="a", namespace="y", instance="n1"}
        values: '0x9'
    promql_expr_test:
      - expr: &firing count without (alertstate) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="PartitionsAreOffline", severity="critical", job="a", namespace="x"}'
            value: 1

  - name: an unclean election fires for an hour, also if it came before the first scrape
    interval: 1m
    input_series:
      - series: kafka_controller_controllerstats_uncleanleaderelections_total{job="a", instance="n1"}
        values: '0x69 1x80'
      - series: kafka_controller_controllerstats_uncleanleaderelections_total{job="b", instance="n1"}
        values: '_x70 3x80'
      - series: kafka_controller_controllerstats_uncleanleaderelections_total{job="c", instance="n1"}
        values: '2x150'
    promql_expr_test:
      - expr: *firing
        eval_time: 75m
        exp_samples:
          - labels: '{alertname="UncleanLeaderWasElected", severity="warning", job="a"}'
            value: 1
          - labels: '{alertname="UncleanLeaderWasElected", severity="warning", job="b"}'
            value: 1
      - expr: *firing
        eval_time: 140m
        exp_samples: []

  - name: a short ISR fires although its leader changes
    interval: 1m
    input_series:
      - series: kafka_server_replicamanager_underreplicatedpartitions{job="a", instance="n1"}
        values: '1x9 0x9'
      - series: kafka_server_replicamanager_underreplicatedpartitions{job="a", instance="n2"}
        values: '0x9 1x9'
      - series: kafka_server_replicamanager_underminisrpartitioncount{job="a", instance="n1"}
        values: '0x13 1 1 0x3'
      - series: kafka_server_replicamanager_underminisrpartitioncount{job="a", instance="n2"}
        values: '0x15 1x3'
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 17m
        exp_samples:
          - labels: '{alertname="PartitionsAreUnderMinIsr", severity="critical", job="a"}'
            value: 1
          - labels: '{alertname="PartitionsAreUnderReplicated", severity="warning", job="a"}'
            value: 1

  - name: a rolling restart fires nothing
    interval: 1m
    input_series:
      - series: up{job="a", instance="n1"}
        values: '1 0x2 1x26'
      - series: up{job="a", instance="n2"}
        values: '1x5 0x2 1x21'
      - series: sordini_metrics_series_left_out{job="a", subject="node", instance="n1"}
        values: '0 stale _x2 0x26'
      - series: sordini_metrics_series_left_out{job="a", subject="node", instance="n2"}
        values: '0x5 stale _x2 0x21'
      - series: kafka_server_kafkaserver_brokerstate{job="a", instance="n1"}
        values: '6 stale _x2 1 3x25'
      - series: kafka_server_kafkaserver_brokerstate{job="a", instance="n2"}
        values: '3x4 6 stale _x2 2 3x20'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="n1"}
        values: '1 stale _x3 0x25'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="n2"}
        values: '0 0 1x3 stale _x2 0x21'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="n3"}
        values: '0x4 1x25'
      - series: kafka_server_replicamanager_underreplicatedpartitions{job="a", instance="n3"}
        values: '0 9x10 0x18'
      - series: kafka_server_replicamanager_underminisrpartitioncount{job="a", instance="n3"}
        values: '0x5 1 1 0x22'
      - series: kafka_controller_kafkacontroller_offlinepartitionscount{job="a", instance="n3"}
        values: '0 1 1 0x27'
      - series: kafka_server_replicafetchermanager_failedpartitionscount{job="a", instance="n3"}
        values: '0 1 1 0x27'
    promql_expr_test:
      - expr: &ever_fired count_over_time(ALERTS{alertstate="firing"}[2d])
        eval_time: 30m
        exp_samples: []

  - name: the controller of one cluster does not stand in for that of another
    interval: 1m
    input_series:
      - series: up{job="a", service="x", instance="n1"}
        values: '1x9'
      - series: sordini_metrics_series_left_out{job="a", subject="node", service="x", instance="n1"}
        values: '0x9'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", service="x", instance="n1"}
        values: '0x9'
      - series: up{job="a", service="y", instance="n2"}
        values: '1x9'
      - series: sordini_metrics_series_left_out{job="a", subject="node", service="y", instance="n2"}
        values: '0x9'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", service="y", instance="n2"}
        values: '1x9'
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="NoControllerIsActive", severity="critical", job="a", service="x"}'
            value: 1

  - name: a cluster whose nodes are all down is critical
    interval: 1m
    input_series:
      - series: up{job="a", instance="n1"}
        values: '1 0x99'
      - series: sordini_metrics_series_left_out{job="a", subject="node", instance="n1"}
        values: '0 stale'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="n1"}
        values: '1 stale'
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - labels: '{alertname="NoControllerIsActive", severity="critical", job="a"}'
            value: 1
      - expr: *firing
        eval_time: 90m
        exp_samples:
          - labels: '{alertname="NoControllerIsActive", severity="critical", job="a"}'
            value: 1
          - labels: '{alertname="NodeIsDown", severity="warning", job="a", instance="n1"}'
            value: 1

  - name: brokers whose controllers are not in their job fire only when they know no leader
    interval: 1m
    input_series:
      - series: up{job="a", instance="n1"}
        values: '1x19'
      - series: sordini_metrics_series_left_out{job="a", subject="node", instance="n1"}
        values: '0x19'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="n1"}
        values: '0x19'
      - series: kafka_server_raftmetrics_current_state{job="a", current_state="observer", instance="n1"}
        values: '1x19'
      - series: kafka_server_raftmetrics_current_leader{job="a", instance="n1"}
        values: '0x9 -1x9'
    promql_expr_test:
      - expr: *ever_fired
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 13m
        exp_samples:
          - labels: '{alertname="NoControllerIsActive", severity="critical", job="a"}'
            value: 1

  - name: a leader of the quorum that does not become active is no active controller
    interval: 1m
    input_series:
      - series: up{job="a", instance="n1"}
        values: '1x9'
      - series: sordini_metrics_series_left_out{job="a", subject="node", instance="n1"}
        values: '0x9'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="n1"}
        values: '0x9'
      - series: kafka_server_raftmetrics_current_state{job="a", current_state="leader", instance="n1"}
        values: '1x9'
      - series: kafka_server_raftmetrics_current_leader{job="a", instance="n1"}
        values: '1x9'
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="NoControllerIsActive", severity="critical", job="a"}'
            value: 1

  - name: two active controllers in one cluster fire
    interval: 1m
    input_series:
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="n1"}
        values: '1x9'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="n2"}
        values: '1x9'
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="SeveralControllersAreActive", severity="critical", job="a"}'
            value: 1

  - name: clusters that differ in one label each have their own active controller
    interval: 1m
    input_series:
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="n1"}
        values: '1x9'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="b", instance="n2"}
        values: '1x9'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", namespace="x", instance="n3"}
        values: '1x9'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", service="x", instance="n4"}
        values: '1x9'
    promql_expr_test:
      - expr: *ever_fired
        eval_time: 9m
        exp_samples: []

  - name: a target that is down fires only if it was a sordini node
    interval: 1m
    input_series:
      - series: up{job="a", instance="n1"}
        values: '1 0x9'
      - series: sordini_metrics_series_left_out{job="a", subject="node", instance="n1"}
        values: '0 stale'
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="n2"}
        values: '1x9'
      - series: up{job="a", instance="other"}
        values: '1 0x9'
      - series: up{job="b", instance="n1"}
        values: '1 0x9'
    promql_expr_test:
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - labels: '{alertname="NodeIsDown", severity="warning", job="a", instance="n1"}'
            value: 1

  - name: a start that does not end fires, also in a crash loop
    interval: 1m
    input_series:
      - series: kafka_server_kafkaserver_brokerstate{job="a", instance="n1"}
        values: '1x7 2x12'
      - series: kafka_server_kafkaserver_brokerstate{job="a", instance="n2"}
        values: '2x4 stale _ 2x4 stale _ 2x6'
      - series: kafka_server_kafkaserver_brokerstate{job="a", instance="n3"}
        values: '2x13 3x6'
    promql_expr_test:
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - labels: '{alertname="NodeIsStuckInStartup", severity="warning", job="a", instance="n1"}'
            value: 1
          - labels: '{alertname="NodeIsStuckInStartup", severity="warning", job="a", instance="n2"}'
            value: 1

  - name: a replica that does not follow again fires
    interval: 1m
    input_series:
      - series: kafka_server_replicafetchermanager_failedpartitionscount{job="a", instance="n1"}
        values: '1x9'
      - series: kafka_server_replicafetchermanager_failedpartitionscount{job="a", instance="n2"}
        values: '0x9'
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="ReplicaHasStoppedFollowing", severity="warning", job="a", instance="n1"}'
            value: 1

  - name: a growing lag fires in its own cluster, and resolves when it shrinks
    interval: 1m
    input_series:
      - series: kafka_consumergroup_lag_sum{job="a", consumergroup="g", topic="t", instance="n1"}
        values: '0+500x60 29000-1000x19'
      - series: kafka_consumergroup_lag_sum{job="b", consumergroup="g", topic="t", instance="n1"}
        values: '900000x80'
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: []
      - expr: *firing
        eval_time: 45m
        exp_samples:
          - labels: '{alertname="ConsumerLagKeepsGrowing", severity="warning", job="a", consumergroup="g", topic="t"}'
            value: 1
      - expr: *firing
        eval_time: 70m
        exp_samples: []

  - name: a growing lag fires although it moves to another coordinator
    interval: 1m
    input_series:
      - series: kafka_consumergroup_lag_sum{job="a", consumergroup="g", topic="t", instance="n1"}
        values: '0+500x24 stale'
      - series: kafka_consumergroup_lag_sum{job="a", consumergroup="g", topic="t", instance="n2"}
        values: '_x27 13500+500x30'
    promql_expr_test:
      - expr: *firing
        eval_time: 45m
        exp_samples:
          - labels: '{alertname="ConsumerLagKeepsGrowing", severity="warning", job="a", consumergroup="g", topic="t"}'
            value: 1

  - name: a lag that is steady, noisy, small or from one burst is not growing
    interval: 1m
    input_series:
      - series: kafka_consumergroup_lag_sum{job="a", consumergroup="steady", topic="t", instance="n1"}
        values: '900000x90'
      - series: kafka_consumergroup_lag_sum{job="a", consumergroup="noisy", topic="t", instance="n1"}
        values: '9000+900x3 9001+900x3 9002+900x3 9003+900x3 9004+900x3 9005+900x3 9006+900x3 9007+900x3 9008+900x3 9009+900x3 9010+900x3'
      - series: kafka_consumergroup_lag_sum{job="a", consumergroup="small", topic="t", instance="n1"}
        values: '0+10x90'
      - series: kafka_consumergroup_lag_sum{job="a", consumergroup="burst", topic="t", instance="n1"}
        values: '0x30 900000x60'
    promql_expr_test:
      - expr: *ever_fired
        eval_time: 90m
        exp_samples: []

  - name: skipped records fire for an hour, also after a change of the coordinator
    interval: 1m
    input_series:
      - series: sordini_consumergroup_skipped_records_total{job="a", consumergroup="g", topic="t", instance="n1"}
        values: '0x9 5000x9 stale'
      - series: sordini_consumergroup_skipped_records_total{job="a", consumergroup="g", topic="t", instance="n2"}
        values: '_x20 0x70'
      - series: sordini_consumergroup_skipped_records_total{job="a", consumergroup="long-ago", topic="t", instance="n1"}
        values: '70x40 0x50'
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 60m
        exp_samples:
          - labels: '{alertname="ConsumerSkippedRecords", severity="critical", job="a", consumergroup="g", topic="t"}'
            value: 1
      - expr: *firing
        eval_time: 75m
        exp_samples: []

  - name: a certificate warns a week before it expires, and is critical a day before
    interval: 1m
    input_series:
      - series: sordini_server_certificate_expiry_timestamp_seconds{job="a", listener="A", instance="n1"}
        values: '606600x60'
      - series: sordini_server_certificate_expiry_timestamp_seconds{job="a", listener="B", instance="n1"}
        values: '88200x60'
    promql_expr_test:
      - expr: *firing
        eval_time: 29m
        exp_samples:
          - labels: '{alertname="CertificateExpiresInAWeek", severity="warning", job="a", listener="B", instance="n1"}'
            value: 1
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - labels: '{alertname="CertificateExpiresInAWeek", severity="warning", job="a", listener="A", instance="n1"}'
            value: 1
          - labels: '{alertname="CertificateExpiresInAWeek", severity="warning", job="a", listener="B", instance="n1"}'
            value: 1
          - labels: '{alertname="CertificateExpiresInADay", severity="critical", job="a", listener="B", instance="n1"}'
            value: 1

  - name: a revocation list fires from six hours before it expires, and also afterwards
    interval: 1m
    input_series:
      - series: sordini_server_crl_expiry_timestamp_seconds{job="a", listener="A", instance="n1"}
        values: '23400x60'
      - series: sordini_server_crl_expiry_timestamp_seconds{job="a", listener="A", instance="n2"}
        values: '0x60'
    promql_expr_test:
      - expr: *firing
        eval_time: 29m
        exp_samples:
          - labels: '{alertname="RevocationListExpires", severity="critical", job="a", listener="A", instance="n2"}'
            value: 1
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - labels: '{alertname="RevocationListExpires", severity="critical", job="a", listener="A", instance="n1"}'
            value: 1
          - labels: '{alertname="RevocationListExpires", severity="critical", job="a", listener="A", instance="n2"}'
            value: 1

  - name: a late transaction fires unless it ends
    interval: 1m
    input_series:
      - series: kafka_server_replicamanager_partitionswithlatetransactionscount{job="a", instance="n1"}
        values: '1x9'
      - series: kafka_server_replicamanager_partitionswithlatetransactionscount{job="a", instance="n2"}
        values: '0x3 1x2 0x3'
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="TransactionHangs", severity="warning", job="a", instance="n1"}'
            value: 1

  - name: a blocked balancer fires across a failover, and a short wait does not
    interval: 1m
    input_series:
      - series: sordini_balancer_obstacles{job="a", instance="n1"}
        values: '1x29 0x39'
      - series: sordini_balancer_obstacles{job="a", instance="n2"}
        values: '0x31 1x37'
      - series: sordini_balancer_obstacles{job="b", instance="n1"}
        values: '0x19 1x49'
    promql_expr_test:
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - labels: '{alertname="BalancerIsBlocked", severity="warning", job="a"}'
            value: 1

  - name: an old recovery point fires across a move to another broker, and a short delay does not
    interval: 1m
    input_series:
      - series: sordini_mirror_recovery_point_age_seconds{job="a", mirror="east", instance="n1"}
        values: '0+60x8 stale'
      - series: sordini_mirror_recovery_point_age_seconds{job="a", mirror="east", instance="n2"}
        values: '_x10 600+60x5'
      - series: sordini_mirror_recovery_point_age_seconds{job="a", mirror="west", instance="n1"}
        values: '0+60x6 2x8'
    promql_expr_test:
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - labels: '{alertname="MirrorFallsBehind", severity="warning", job="a", mirror="east"}'
            value: 1

  - name: an incomplete copy fires, and one that retries does not
    interval: 1m
    input_series:
      - series: sordini_mirror_troubled_partitions{job="a", mirror="east", state="incomplete", instance="n1"}
        values: '2x10'
      - series: sordini_mirror_troubled_partitions{job="b", mirror="east", state="retrying", instance="n1"}
        values: '2x10'
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="MirrorIsIncomplete", severity="warning", job="a", mirror="east"}'
            value: 1
