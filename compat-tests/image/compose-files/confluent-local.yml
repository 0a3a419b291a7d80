---
# As written for confluentinc/confluent-local, which knows the listeners CONTROLLER and PLAINTEXT_HOST, and advertises localhost.
services:
  kafka:
    image: confluentinc/confluent-local:7.6.0
    ports: ["9092:9092"]
    volumes: ["data:/tmp/kraft-combined-logs"]
    environment:
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:29093
      KAFKA_LISTENERS: PLAINTEXT://kafka:29092,CONTROLLER://kafka:29093,PLAINTEXT_HOST://0.0.0.0:9092

volumes: {data: {}}
