"""Prints each order at least once, until none has arrived for ten seconds."""

import os
from contextlib import closing

from confluent_kafka import Consumer, KafkaException

IDLE_TIMEOUT_S = 10


def main() -> None:
    consumer = Consumer({
        "bootstrap.servers": os.environ.get("KAFKA_BOOTSTRAP_SERVERS", "localhost:9092"),
        "group.id": "python-readers",
        "auto.offset.reset": "earliest",
        "enable.auto.offset.store": False,
        "isolation.level": "read_committed",
        # By default the client waits 61 s for a frozen broker.
        "socket.timeout.ms": 5000,
    })
    with closing(consumer):
        # Raises if no broker responds, which poll does not tell from an empty topic.
        consumer.list_topics("orders", timeout=IDLE_TIMEOUT_S)
        consumer.subscribe(["orders"])
        while (order := consumer.poll(IDLE_TIMEOUT_S)) is not None:
            if order.error() is not None:
                raise KafkaException(order.error())
            key, value = order.key() or b"", order.value() or b""
            print(f"{key.decode()}: {value.decode()}", flush=True)
            # Store the offset after the work, so that a crash loses no order. The client commits it in the background, and on close.
            consumer.store_offsets(order)


if __name__ == "__main__":
    main()
