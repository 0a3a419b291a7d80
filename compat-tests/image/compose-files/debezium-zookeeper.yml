---
# As written for debezium/kafka 2: no variable begins with KAFKA_, and each broker advertises its container's address.
services:
  zookeeper:
    image: debezium/zookeeper:2.6
  kafka1:
    image: debezium/kafka:2.6
    ports: ["9092:9092"]
    volumes: ["data1:/kafka/data"]
    environment: {BROKER_ID: 1, ZOOKEEPER_CONNECT: "zookeeper:2181"}
  kafka2:
    image: debezium/kafka:2.6
    ports: ["9093:9092"]
    volumes: ["data2:/kafka/data"]
    environment: {BROKER_ID: 2, ZOOKEEPER_CONNECT: "zookeeper:2181"}
  kafka3:
    image: debezium/kafka:2.6
    ports: ["9094:9092"]
    volumes: ["data3:/kafka/data"]
    environment: {BROKER_ID: 3, ZOOKEEPER_CONNECT: "zookeeper:2181"}

volumes: {data1: {}, data2: {}, data3: {}}
