---
# Tests of tiered-alerts.yml, for `promtool test rules`. Each check sees the alerts of all rules in that file.

rule_files:
  - ../tiered-alerts.yml

tests:
  - name: late copies fire for their topic and cluster, and not for the broker's total
    interval: 1m
    input_series:
      - series: sordini_remote_copy_lag_seconds{job="a", topic="t", instance="n1"}
        values: '901x20'
      - series: sordini_remote_copy_lag_seconds{job="a", instance="n1"}
        values: '901x20'
      - series: sordini_remote_copy_lag_seconds{job="b", topic="t", instance="n1"}
        values: '900x20'
    promql_expr_test:
      - expr: &firing count without (alertstate) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - labels: '{alertname="TieredCopiesAreLate", severity="critical", job="a", topic="t", instance="n1"}'
            value: 1
      - expr: *firing
        eval_time: 14m
        exp_samples: []

  - name: copies that keep failing fire
    interval: 1m
    input_series:
      - series: kafka_server_brokertopicmetrics_remotecopyerrors_total{job="a", topic="t", instance="n1"}
        values: '0+1x30'
      - series: kafka_server_brokertopicmetrics_remotecopyerrors_total{job="a", instance="n1"}
        values: '0+1x30'
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="TieredCopiesFail", severity="warning", job="a", topic="t", instance="n1"}'
            value: 1

  - name: fetches that keep failing fire
    interval: 1m
    input_series:
      - series: kafka_server_brokertopicmetrics_remotefetcherrors_total{job="a", topic="t", instance="n1"}
        values: '0+1x30'
      - series: kafka_server_brokertopicmetrics_remotefetcherrors_total{job="a", instance="n1"}
        values: '0+1x30'
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="TieredFetchesFail", severity="critical", job="a", topic="t", instance="n1"}'
            value: 1

  - name: one failed copy or fetch does not fire
    interval: 1m
    input_series:
      - series: kafka_server_brokertopicmetrics_remotecopyerrors_total{job="a", topic="t", instance="n1"}
        values: '0x9 1x30'
      - series: kafka_server_brokertopicmetrics_remotefetcherrors_total{job="a", topic="t", instance="n1"}
        values: '0x9 1x30'
    promql_expr_test:
      - expr: &ever_fired count_over_time(ALERTS{alertstate="firing"}[2d])
        eval_time: 40m
        exp_samples: []

  - name: segments without an owner fire after an hour
    interval: 1m
    input_series:
      - series: sordini_remote_unowned_bytes{job="a", instance="n1"}
        values: '1x70'
      - series: sordini_remote_unowned_bytes{job="a", instance="n2"}
        values: '0x70'
    promql_expr_test:
      - expr: *ever_fired
        eval_time: 59m
        exp_samples: []
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - labels: '{alertname="TieredSegmentsHaveNoOwner", severity="warning", job="a", instance="n1"}'
            value: 1
