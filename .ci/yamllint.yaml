---
extends: default
# The templates are YAML only after Helm has rendered them, which compat-tests/kubernetes/test_chart.py checks.
ignore: /kubernetes/chart/templates/
# The ignored files are older than the linter, or are copies of such a file. A new file gets no line here.
rules:
  line-length:
    max: 140
  braces:
    ignore: &log4j
      - /compat-tests/harness/kafka/log4j2.yaml
      - /crates/bench/kafka/log4j2.yaml
  brackets:
    ignore: *log4j
  document-start:
    ignore: |
      /compat-tests/image/compose-files/apache-cluster.yml
      /compat-tests/image/compose-files/apache.yml
      /compat-tests/image/compose-files/bitnami-plain.yml
      /compat-tests/image/compose-files/bitnami.yml
      /compat-tests/image/compose-files/confluent.yml
      /compat-tests/image/compose-files/wurstmeister.yml
      /compat-tests/harness/kafka/log4j2.yaml
      /crates/bench/kafka/log4j2.yaml
      /docker-compose.cluster.yml
      /docker-compose.yml
      /grafana/provisioning/dashboards/sordini.yml
      /grafana/provisioning/datasources/prometheus.yml
      /prometheus/prometheus.yml
      /tests/compose/apache.yml
      /tests/compose/bitnami.yml
      /tests/compose/confluent.yml
      /tests/compose/wurstmeister.yml
