"""A producer with acks=all that counts its records.

    ledger.py write TOPIC FILE [KEY=VALUE]...    writes until its standard input ends, and notes each record's outcome in FILE
    ledger.py check TOPIC FILE [KEY=VALUE]...    reads the topic, and prints the counts as JSON
"""

import collections
import json
import secrets
import select
import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

INTERVAL_S = 0.01
TIMEOUT_S = 120


def write(topic, path, settings):
    producer = Producer(settings | {"enable.idempotence": True, "acks": "all", "message.timeout.ms": TIMEOUT_S * 1000})
    with open(path, "a", buffering=1) as ledger:
        def note(error, message):
            print("failed" if error else "acknowledged", message.value().decode(), message.latency() or 0, file=ledger)

        while not select.select([sys.stdin], [], [], INTERVAL_S)[0]:
            value = secrets.token_hex(8)
            producer.produce(topic, key=value, value=value, on_delivery=note)
            producer.poll(0)
        sys.exit(producer.flush(TIMEOUT_S) != 0)


def check(topic, path, settings):
    consumer = Consumer(settings | {"group.id": "ledger", "enable.auto.commit": False, "enable.partition.eof": True})
    unread = set(consumer.list_topics(topic, TIMEOUT_S).topics[topic].partitions)
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in unread])
    read, deadline = collections.Counter(), time.monotonic() + TIMEOUT_S
    while unread and time.monotonic() < deadline:
        for message in consumer.consume(1000, 0.2):
            if not message.error():
                read[message.value().decode()] += 1
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unread.discard(message.partition())
    with open(path) as ledger:
        rows = [line.split() for line in ledger]
    acknowledged = {value for outcome, value, _ in rows if outcome == "acknowledged"}
    print(json.dumps({"acknowledged": len(acknowledged), "failed": len(rows) - len(acknowledged), "lost": len(acknowledged - set(read)),
                      "twice": read.total() - len(read), "longest wait in s": round(max(float(row[2]) for row in rows), 2)}))


command, topic, path, *pairs = sys.argv[1:]
settings = {"log_level": 0, "broker.address.family": "v4"} | dict(pair.split("=", 1) for pair in pairs)
{"write": write, "check": check}[command](topic, path, settings)
