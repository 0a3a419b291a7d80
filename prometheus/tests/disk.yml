---
# Tests of disk-alerts.yml, for `promtool test rules`. Each check sees the alerts of all rules in that file.

rule_files:
  - ../disk-alerts.yml

tests:
  - name: a disk is nearly full by the space above its reserve, in its own cluster
    interval: 1m
    input_series:
      - series: sordini_log_directory_usable_bytes{job="a", logDirectory="/d", instance="n1"}
        values: '1400x90'
      - series: sordini_log_directory_total_bytes{job="a", logDirectory="/d", instance="n1"}
        values: '10000x90'
      - series: sordini_log_directory_reserve_bytes{job="a", logDirectory="/d", instance="n1"}
        values: '500x90'
      - series: sordini_log_directory_usable_bytes{job="b", logDirectory="/d", instance="n1"}
        values: '1600x90'
      - series: sordini_log_directory_total_bytes{job="b", logDirectory="/d", instance="n1"}
        values: '10000x90'
      - series: sordini_log_directory_reserve_bytes{job="b", logDirectory="/d", instance="n1"}
        values: '500x90'
    promql_expr_test:
      - expr: &firing count without (alertstate) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="DiskIsNearlyFull", severity="warning", job="a", logDirectory="/d", instance="n1"}'
            value: 1
      - expr: *firing
        eval_time: 4m
        exp_samples: []

  - name: a disk that fills within six hours fires
    interval: 1m
    input_series:
      - series: sordini_log_directory_usable_bytes{job="a", logDirectory="/d", instance="n1"}
        values: '3900-15x90'
      - series: sordini_log_directory_total_bytes{job="a", logDirectory="/d", instance="n1"}
        values: '10000x90'
      - series: sordini_log_directory_reserve_bytes{job="a", logDirectory="/d", instance="n1"}
        values: '500x90'
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - labels: '{alertname="DiskFillsUp", severity="warning", job="a", logDirectory="/d", instance="n1"}'
            value: 1
      - expr: *firing
        eval_time: 14m
        exp_samples: []

  - name: a disk that fills slowly, or has much room left, does not fire
    interval: 1m
    input_series:
      - series: sordini_log_directory_usable_bytes{job="a", logDirectory="/d", instance="n1"}
        values: '3900-5x90'
      - series: sordini_log_directory_total_bytes{job="a", logDirectory="/d", instance="n1"}
        values: '10000x90'
      - series: sordini_log_directory_reserve_bytes{job="a", logDirectory="/d", instance="n1"}
        values: '500x90'
      - series: sordini_log_directory_usable_bytes{job="a", logDirectory="/d", instance="n2"}
        values: '9000-40x90'
      - series: sordini_log_directory_total_bytes{job="a", logDirectory="/d", instance="n2"}
        values: '10000x90'
      - series: sordini_log_directory_reserve_bytes{job="a", logDirectory="/d", instance="n2"}
        values: '500x90'
    promql_expr_test:
      - expr: &ever_fired count_over_time(ALERTS{alertstate="firing"}[2d])
        eval_time: 90m
        exp_samples: []

  - name: a disk that stays full fires
    interval: 1m
    input_series:
      - series: sordini_log_directory_full{job="a", logDirectory="/d", instance="n1"}
        values: '1x5'
      - series: sordini_log_directory_full{job="a", logDirectory="/d", instance="n2"}
        values: '0 0 1 0 0'
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="DiskIsFull", severity="critical", job="a", logDirectory="/d", instance="n1"}'
            value: 1

  - name: repaired damage is a warning, and lasting damage is critical
    interval: 1m
    input_series:
      - series: sordini_scrub_found_total{job="a", logDirectory="/d", instance="n1"}
        values: '0 1x6'
      - series: sordini_scrub_damaged_segments{job="a", logDirectory="/d", instance="n1"}
        values: '0 1 0x5'
      - series: sordini_scrub_damaged_segments{job="a", logDirectory="/d", instance="n2"}
        values: '0 1x6'
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="DiskHasDamagedFiles", severity="warning", job="a", logDirectory="/d", instance="n1"}'
            value: 1
          - labels: '{alertname="SegmentsAreDamaged", severity="critical", job="a", logDirectory="/d", instance="n2"}'
            value: 1

  - name: a copy that stays blocked fires with its reason
    interval: 1m
    input_series:
      - series: sordini_scrub_blocked_copies{job="a", logDirectory="/d", instance="n1", reason="no_room"}
        values: '0 1x6'
      - series: sordini_scrub_blocked_copies{job="a", logDirectory="/d", instance="n1", reason="leader"}
        values: '0 1 0x5'
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="ReplicasCannotBeCopied", severity="warning", job="a", logDirectory="/d", instance="n1", reason="no_room"}'
            value: 1

  - name: a hung directory fires at once
    interval: 1m
    input_series:
      - series: sordini_log_directory_hung{job="a", logDirectory="/d", instance="n1"}
        values: '0 1'
      - series: sordini_log_directory_hung{job="a", logDirectory="/d", instance="n2"}
        values: '0 0'
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="LogDirectoryHangs", severity="critical", job="a", logDirectory="/d", instance="n1"}'
            value: 1

  - name: an offline directory fires at once
    interval: 1m
    input_series:
      - series: kafka_log_logmanager_logdirectoryoffline{job="a", logDirectory="/d", instance="n1"}
        values: '0 1'
      - series: kafka_log_logmanager_logdirectoryoffline{job="a", logDirectory="/e", instance="n1"}
        values: '0 0'
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="LogDirectoryIsOffline", severity="critical", job="a", logDirectory="/d", instance="n1"}'
            value: 1
