# A broker, a Prometheus that scrapes it, and a Grafana with its dashboard.
#
#   docker compose up
#
# Clients connect to localhost:9092, or to broker:19092 from another container. The console is at http://localhost:9480,
# Grafana at http://localhost:3000 and Prometheus at http://localhost:9090.
#
# The ports are published only for this machine, because whoever reaches them may change everything. To admit other machines,
# remove 127.0.0.1 from the port 9092, and advertise this machine's name in the place of localhost.

services:
  broker:
    image: sordini
    # Compose builds the image if it is missing, or with --build. No registry has it.
    build: .
    pull_policy: never
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:9404:9404"
      - "127.0.0.1:9480:9480"
    environment:
      # The first listener is for other containers, the second for programs on this machine.
      KAFKA_LISTENERS: PLAINTEXT://:19092,HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:19092,HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_SORDINI_CONSOLE_LISTENER: 0.0.0.0:9480
    volumes:
      - broker:/var/lib/kafka/data
    healthcheck:
      test: ["CMD", "sordini", "cluster", "cluster-id", "--bootstrap-server", "localhost:19092"]
      interval: 5s
      timeout: 2s
      retries: 12

  prometheus:
    image: prom/prometheus:v3.5.0
    ports:
      - "127.0.0.1:9090:9090"
    volumes:
      - ./prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.1.0
    ports:
      - "127.0.0.1:3000:3000"
    environment:
      # Everybody who can reach the port may look at the dashboards. Changing them needs a login.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/sordini.json
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/var/lib/grafana/dashboards:ro
    depends_on:
      - prometheus

volumes:
  broker:
  prometheus:
