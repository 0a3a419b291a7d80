---
# As written for debezium/kafka 3: the listeners, also the controller's, are left to the image.
x-environment: &environment
  CLUSTER_ID: orders-cluster
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka1:9093,2@kafka2:9093,3@kafka3:9093

services:
  kafka1:
    image: debezium/kafka:3.0
    ports: ["9092:9092"]
    volumes: ["data1:/kafka/data"]
    environment: {<<: *environment, NODE_ID: 1, NODE_ROLE: combined}
  kafka2:
    image: debezium/kafka:3.0
    ports: ["9093:9092"]
    volumes: ["data2:/kafka/data"]
    environment: {<<: *environment, NODE_ID: 2, NODE_ROLE: combined}
  kafka3:
    image: debezium/kafka:3.0
    ports: ["9094:9092"]
    volumes: ["data3:/kafka/data"]
    environment: {<<: *environment, NODE_ID: 3, NODE_ROLE: combined}

volumes: {data1: {}, data2: {}, data3: {}}
