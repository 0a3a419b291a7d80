---
# Alerts for tiered storage. Name this file in `rule_files` of Prometheus. docs/alerts.md says what to do.
# Each selector ends with `{}` or `,}`: the Helm chart puts the labels of its release there.

groups:
  - name: sordini-tiered-storage
    rules:
      - alert: TieredCopiesAreLate
        expr: sordini_remote_copy_lag_seconds{topic!="",} > 900
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "Segments of {{ $labels.topic }} wait for their copies on {{ $labels.instance }}, and its disk fills."
          description: Look at the bucket, at the copy quota, and for a transaction that stays open.
          runbook: docs/alerts.md#tieredcopiesarelate

      - alert: TieredCopiesFail
        expr: increase(kafka_server_brokertopicmetrics_remotecopyerrors_total{topic!="",}[10m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot copy segments of {{ $labels.topic }} to the bucket."
          description: The broker's log has the server's reason.
          runbook: docs/alerts.md#tieredcopiesfail

      - alert: TieredFetchesFail
        expr: increase(kafka_server_brokertopicmetrics_remotefetcherrors_total{topic!="",}[5m]) > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "Consumers cannot read old records of {{ $labels.topic }} from {{ $labels.instance }}."
          description: The broker's log has the server's reason, or the name of a damaged object.
          runbook: docs/alerts.md#tieredfetchesfail

      - alert: TieredSegmentsHaveNoOwner
        expr: sordini_remote_unowned_bytes{} > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The bucket has segments of a topic that is unknown or not tiered."
          description: They may be the only copy of their records. `sordini tiered verify` lists them.
          runbook: docs/alerts.md#tieredsegmentshavenoowner
