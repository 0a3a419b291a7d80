# Three nodes. Each is a broker and a controller, and any of them can fail.
#
#   docker compose -f docker-compose.cluster.yml up
#
# Clients on this machine connect to localhost:9092, localhost:9093 or localhost:9094, other containers to kafka1:19092.
# The console is at http://localhost:9480, 9481 and 9482, and each shows the whole cluster.
#
# The ports are published only for this machine, because whoever reaches them may change everything. To admit other machines,
# remove 127.0.0.1 from the ports 9092 to 9094, and advertise this machine's name in the place of localhost.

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
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka1:19093,2@kafka2:19093,3@kafka3:19093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_LISTENERS: PLAINTEXT://:19092,HOST://:9092,CONTROLLER://:19093
  KAFKA_LOG_DIRS: /var/lib/kafka/data
  KAFKA_SORDINI_CONSOLE_LISTENER: 0.0.0.0:9480

services:
  kafka1:
    <<: *node
    # Compose builds the image if it is missing, or with --build. Only one service builds it, because builds of one name can collide.
    build: .
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9480:9480"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka1:19092,HOST://localhost:9092
    volumes: ["kafka1:/var/lib/kafka/data"]

  kafka2:
    <<: *node
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9481:9480"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka2:19092,HOST://localhost:9093
    volumes: ["kafka2:/var/lib/kafka/data"]

  kafka3:
    <<: *node
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:9482:9480"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka3:19092,HOST://localhost:9094
    volumes: ["kafka3:/var/lib/kafka/data"]

volumes:
  kafka1:
  kafka2:
  kafka3:
