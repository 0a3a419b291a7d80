---
# As written for bitnami/kafka: KAFKA_OPTS names the JAAS file that the image generates from the variables.
services:
  kafka:
    image: bitnami/kafka:3.3
    ports:
      - "9092:9092"
    environment:
      KAFKA_CFG_LISTENERS: SASL_PLAINTEXT://:9092
      KAFKA_CFG_ADVERTISED_LISTENERS: SASL_PLAINTEXT://localhost:9092
      KAFKA_CFG_SASL_ENABLED_MECHANISMS: PLAIN
      KAFKA_CLIENT_USERS: alice
      KAFKA_CLIENT_PASSWORDS: alice-secret
      KAFKA_OPTS: -Djava.security.auth.login.config=/opt/bitnami/kafka/config/kafka_jaas.conf
    volumes:
      - data:/bitnami

volumes:
  data:
