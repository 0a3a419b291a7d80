"""Prints librdkafka's log, until a subscription that begins after the producer's start has brought its metrics into a scrape.

The argument is the broker's container.
"""

import logging
import subprocess
import sys
import urllib.request

from confluent_kafka import Producer


def poll_until_scraped(line):
    while not any(line(it) for it in urllib.request.urlopen("http://127.0.0.1:9404/metrics").read().decode().splitlines()):
        producer.poll(0.5)


logging.basicConfig(stream=sys.stdout, level=logging.INFO)
producer = Producer({"bootstrap.servers": "localhost:9092", "broker.address.family": "v4", "logger": logging.getLogger()})
producer.produce("greetings", "hello")
poll_until_scraped(lambda it: 'request="GetTelemetrySubscriptions"' in it and not it.endswith(" 0"))
subscribe = "sordini client-metrics -b :9092 --alter --name all --metrics * --interval 500"
subprocess.run(["docker", "exec", sys.argv[1], *subscribe.split()], check=True, stdout=subprocess.DEVNULL)
poll_until_scraped(lambda it: it.startswith("kafka_client_producer"))
producer.poll(0)
