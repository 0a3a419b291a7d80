"""A leader fails while a client writes. Each writer yields a number when the cluster has acknowledged it."""

import asyncio
import concurrent.futures
import contextlib
import itertools
import pathlib
import subprocess

import aiokafka
import confluent_kafka
import kafka
import pytest

import sordini

# Only a timeout tells a client that its leader is frozen.
TIMEOUT_MS = 3000


def librdkafka(servers):
    producer = confluent_kafka.Producer({"bootstrap.servers": servers, "enable.idempotence": True, "socket.timeout.ms": TIMEOUT_MS})
    errors = []
    for number in itertools.count():
        producer.produce("t", b"%d" % number, on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        if errors.pop() is None:
            yield number


def kafka_python(servers):
    with contextlib.closing(kafka.KafkaProducer(bootstrap_servers=servers, acks="all", request_timeout_ms=TIMEOUT_MS)) as producer:
        for number in itertools.count():
            producer.send("t", b"%d" % number).get()
            yield number


def aio(servers):
    async def start():
        producer = aiokafka.AIOKafkaProducer(bootstrap_servers=servers, enable_idempotence=True, request_timeout_ms=TIMEOUT_MS)
        await producer.start()
        return producer

    with asyncio.Runner() as runner:
        producer = runner.run(start())
        try:
            for number in itertools.count():
                runner.run(producer.send_and_wait("t", b"%d" % number))
                yield number
        finally:
            runner.run(producer.stop())


def kafkajs(servers):
    command, pipe = ["node", pathlib.Path(__file__).with_name("writer.mjs"), servers, str(TIMEOUT_MS)], subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, bufsize=0) as node:
        for number in itertools.count():
            node.stdin.write(b"%d\n" % number)
            yield int(node.stdout.readline())


@pytest.mark.timeout(180)
@pytest.mark.parametrize("writer", [librdkafka, kafka_python, aio, kafkajs])
@pytest.mark.parametrize(("fault", "cure"), [("kill", "start"), ("stop", "start"), ("freeze", "thaw")])
def test_every_acknowledged_record_is_read(writer, fault, cure):
    with sordini.Cluster(nodes=3, topics={"t": 1}) as cluster:
        with contextlib.closing(writer(cluster.bootstrap_servers)) as numbers, concurrent.futures.ThreadPoolExecutor() as pool:
            acknowledged = set(itertools.islice(numbers, 20))
            leader = cluster.leader("t", 0)
            failing = pool.submit(getattr(cluster, fault), leader)
            while not failing.done():
                acknowledged.add(next(numbers))
            failing.result()
            acknowledged.update(itertools.islice(numbers, 20))
            assert cluster.leader("t", 0) != leader
            getattr(cluster, cure)(leader)

        settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": "g"}
        with contextlib.closing(confluent_kafka.Consumer(settings)) as consumer:
            consumer.assign([confluent_kafka.TopicPartition("t", 0, 0)])
            while acknowledged and (record := consumer.poll(30)) is not None:
                acknowledged.discard(int(record.value()))
        assert not acknowledged
