---
# As written for debezium/kafka 3: its own variables, a listener CONTROLLER that no other variable names, and its paths.
services:
  kafka:
    image: debezium/kafka:3.0
    ports: ["9092:9092"]
    volumes: ["data:/kafka/data"]
    environment:
      CLUSTER_ID: orders-cluster
      NODE_ID: 7
      NODE_ROLE: combined
      ADVERTISED_HOST_NAME: localhost
      CREATE_TOPICS: "orders:1:1"
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_CONTROLLER_QUORUM_VOTERS: 7@kafka:9093
      KAFKA_LISTENERS: PLAINTEXT://kafka:9092,CONTROLLER://kafka:9093
    healthcheck:
      test: /kafka/bin/kafka-topics.sh --bootstrap-server kafka:9092 --list | grep orders
      interval: 1s

volumes: {data: {}}
