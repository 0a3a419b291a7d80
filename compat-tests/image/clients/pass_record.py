"""Starts the image by Testcontainers, writes a record, and prints what a group reads. The argument `kraft` chooses that mode."""

import sys

from confluent_kafka import Consumer, Producer
from testcontainers.community.kafka import KafkaContainer

container = KafkaContainer("sordini:7.0.0").with_kraft() if "kraft" in sys.argv else KafkaContainer("sordini")
with container as kafka:
    servers = {"bootstrap.servers": kafka.get_bootstrap_server()}
    producer = Producer(servers)
    producer.produce("greetings", "hello")
    producer.flush(30)
    consumer = Consumer(servers | {"group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["greetings"])
    print("read", consumer.poll(30).value().decode())
    consumer.close()
