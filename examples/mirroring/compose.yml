---
# Two clusters of one node each, for the failover in docs/mirroring.md.
#
#   cd examples/mirroring && docker compose up --detach --wait
#
# Clients on this machine connect to localhost:9092 for east and to localhost:9093 for west. The clusters reach each other at east:19092
# and west:19092. Their consoles are at http://localhost:9480 and http://localhost:9481.
#
# The ports are published only for this machine, because whoever reaches them may change everything. To admit other machines,
# remove 127.0.0.1 from the ports 9092 and 9093, and advertise this machine's name in the place of localhost.

x-node: &node
  image: sordini
  # No registry has the image.
  pull_policy: never
  healthcheck:
    test: ["CMD", "sordini", "cluster", "cluster-id", "--bootstrap-server", "localhost:19092"]
    interval: 5s
    timeout: 2s
    retries: 12

x-environment: &environment
  KAFKA_LISTENERS: PLAINTEXT://:19092,HOST://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_LOG_DIRS: /var/lib/kafka/data
  KAFKA_SORDINI_CONSOLE_LISTENER: 0.0.0.0:9480
  # The tools in a container call its own cluster.
  KAFKA_BOOTSTRAP_SERVERS: localhost:19092

services:
  east:
    <<: *node
    # Compose builds the image if it is missing, or with --build. Only one service builds it, because builds of one name can collide.
    build: ../..
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9480:9480"]
    environment:
      <<: *environment
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://east:19092,HOST://localhost:9092
    volumes: ["east:/var/lib/kafka/data", "./west.properties:/mirrors/west.properties:ro"]

  west:
    <<: *node
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9481:9480"]
    environment:
      <<: *environment
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://west:19092,HOST://localhost:9093
    volumes: ["west:/var/lib/kafka/data", "./east.properties:/mirrors/east.properties:ro"]

volumes:
  east:
  west:
