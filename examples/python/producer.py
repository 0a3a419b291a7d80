"""Writes ten orders, and fails unless the cluster acknowledges them all."""

import os

from confluent_kafka import KafkaError, KafkaException, Message, Producer


def main() -> None:
    producer = Producer({
        "bootstrap.servers": os.environ.get("KAFKA_BOOTSTRAP_SERVERS", "localhost:9092"),
        "acks": "all",
        # Off by default. Without it, a retry can write a record twice.
        "enable.idempotence": True,
        # By default the client waits 61 s for a frozen broker.
        "request.timeout.ms": 5000,
        "socket.timeout.ms": 5000,
        "delivery.timeout.ms": 60000,
        # Gives a key the same partition as the Java client does.
        "partitioner": "murmur2_random",
    })
    for number in range(10):
        producer.produce("orders", key=f"customer-{number}", value=f"order {number} from python", on_delivery=check_delivery)
    producer.flush()
    print("wrote 10 orders")


def check_delivery(error: KafkaError | None, _message: Message) -> None:
    if error is not None:
        raise KafkaException(error)


if __name__ == "__main__":
    main()
