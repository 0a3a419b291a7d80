---
# As written for confluentinc/cp-kafka 7: brokers that know of each other only through ZooKeeper.
x-environment: &environment
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3

services:
  kafka1:
    image: confluentinc/cp-kafka:7.6.0
    environment: {<<: *environment, KAFKA_BROKER_ID: 1, KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka1:9092"}
  kafka2:
    image: confluentinc/cp-kafka:7.6.0
    environment: {<<: *environment, KAFKA_BROKER_ID: 2, KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka2:9092"}
  kafka3:
    image: confluentinc/cp-kafka:7.6.0
    environment: {<<: *environment, KAFKA_BROKER_ID: 3, KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka3:9092"}
