---
# As written for strimzi/kafka with Apache Kafka 3: paths below /opt/kafka, and overrides of a sample file that is meant for ZooKeeper.
services:
  zookeeper:
    image: strimzi/kafka:0.40.0-kafka-3.7.0
    environment: {LOG_DIR: /tmp/logs}
    command: bin/zookeeper-server-start.sh config/zookeeper.properties
  kafka:
    image: strimzi/kafka:0.40.0-kafka-3.7.0
    depends_on: [zookeeper]
    ports: ["9092:9092"]
    volumes: ["data:/tmp/kafka-logs"]
    environment: {LOG_DIR: /tmp/logs}
    command: >
      bin/kafka-server-start.sh config/server.properties --override broker.id=2 --override zookeeper.connect=zookeeper:2181
      --override listeners=PLAINTEXT://:9092 --override advertised.listeners=PLAINTEXT://localhost:9092

volumes: {data: {}}
