---
# Alerts for the disks of log directories. Name this file in `rule_files` of Prometheus. docs/alerts.md says what to do.
# Each selector ends with `{}` or `,}`: the Helm chart puts the labels of its release there.

groups:
  - name: sordini-disks
    rules:
      - alert: DiskIsNearlyFull
        expr: >
          sordini_log_directory_usable_bytes{} - sordini_log_directory_reserve_bytes{}
            < 0.1 * sordini_log_directory_total_bytes{}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Producers can use less than 10% of {{ $labels.logDirectory }} on {{ $labels.instance }}."
          description: Enlarge the disk, or move partitions off it. The console names the topics that grow.
          runbook: docs/alerts.md#diskisnearlyfull

      - alert: DiskFillsUp
        expr: >
          predict_linear(sordini_log_directory_usable_bytes{}[1h], 6 * 3600) < sordini_log_directory_reserve_bytes{}
            and sordini_log_directory_usable_bytes{} < 0.4 * sordini_log_directory_total_bytes{}
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.logDirectory }} on {{ $labels.instance }} is full within six hours at the rate of the last hour."
          description: The console names the topics that grow, and their producers.
          runbook: docs/alerts.md#diskfillsup

      - alert: DiskIsFull
        expr: sordini_log_directory_full{} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} refuses producers in {{ $labels.logDirectory }}."
          description: Enlarge the disk, or move partitions off it. Writes then resume by themselves.
          runbook: docs/alerts.md#diskisfull

      - alert: SegmentsAreDamaged
        expr: sordini_scrub_damaged_segments{} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.logDirectory }} on {{ $labels.instance }} has segments that are not repaired."
          description: Start any replica that is away. The broker's log names the files and the offsets.
          runbook: docs/alerts.md#segmentsaredamaged

      - alert: ReplicasCannotBeCopied
        expr: sordini_scrub_blocked_copies{} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            Compacted replicas in {{ $labels.logDirectory }} on {{ $labels.instance }} cannot rejoin their ISR: {{ $labels.reason }}.
          description: >-
            They must copy their records anew. With no_room, free the space of one segment.
            With leader, the broker's log says what the leader cannot serve.
          runbook: docs/alerts.md#replicascannotbecopied

      - alert: DiskHasDamagedFiles
        expr: increase(sordini_scrub_found_total{}[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Damaged files were found in {{ $labels.logDirectory }} on {{ $labels.instance }}."
          description: The broker repairs them. Check the disk, which may be failing.
          runbook: docs/alerts.md#diskhasdamagedfiles

      - alert: LogDirectoryHangs
        expr: sordini_log_directory_hung{} == 1
        labels:
          severity: critical
        annotations:
          summary: "Writes to {{ $labels.logDirectory }} on {{ $labels.instance }} do not return."
          description: Check the file system and its device. The broker uses the directory again when it responds.
          runbook: docs/alerts.md#logdirectoryhangs

      - alert: LogDirectoryIsOffline
        expr: kafka_log_logmanager_logdirectoryoffline{} == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.logDirectory }} on {{ $labels.instance }} has failed."
          description: The broker's log has the call that failed. The directory stays offline until the broker restarts.
          runbook: docs/alerts.md#logdirectoryisoffline
