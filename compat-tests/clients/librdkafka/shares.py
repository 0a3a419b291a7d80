"""librdkafka's scenarios with share groups. A group has its topic's name, and begins at the topic's first record."""

import sys
import threading
from collections import defaultdict

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer
from confluent_kafka.admin import AlterConfigOpType, ResourceType
from scenarios import BASE, alter_config, create, numbers, produce, values
from talk import broker, eventually, same, scenario


class Member:
    """A member of a share group, with all that came to it."""

    def __init__(self, topic, mode="implicit"):
        self.records = []
        self.consumer = ShareConsumer(BASE | {"group.id": topic, "max.poll.records": 10, "share.acknowledgement.mode": mode})
        self.consumer.subscribe([topic])

    def poll(self):
        polled = [message for message in self.consumer.poll(0.05) if not message.error()]
        self.records += polled
        return polled

    def commit(self):
        """Whether the broker has confirmed all that was acknowledged since the last time."""
        failures = [failure for failure in self.consumer.commit_sync().values() if failure]
        for failure in failures:
            print(failure, file=sys.stderr)
        return not failures

    def close(self):
        self.consumer.close()


def begin(topic):
    create(topic)
    alter_config(ResourceType.GROUP, topic, ("share.auto.offset.reset", AlterConfigOpType.SET, "earliest"))


def send(topic, first, last):
    """In batches of ten, of which a member takes whole ones."""
    produce(topic, numbers(first, last), batch_num_messages=10)


@scenario
def share_group(topic):
    begin(topic)
    a, b = Member(topic), Member(topic)
    sent = 0

    def turn():
        nonlocal sent
        if sent < 500 or not (a.records and b.records):
            send(topic, sent, sent + 10)
            sent += 10
        a.poll()
        b.poll()
        same(len(a.records) + len(b.records) >= sent, True)
        same(bool(sent >= 500 and a.records and b.records), True)

    eventually(turn, 60)
    same((a.commit(), b.commit()), (True, True))
    same(sorted(values(a.records + b.records)), numbers(0, sent))
    a.close()
    b.close()
    broker("restart")
    send(topic, sent, sent + 5)
    c = Member(topic)

    def rest():
        c.poll()
        same(len(c.records) >= 5, True)

    eventually(rest)
    same(values(c.records), numbers(sent, sent + 5))
    c.close()


def answer(offset, delivery):
    if offset == 9 or offset in (3, 4, 5) and delivery == 1:
        return AcknowledgeType.RELEASE
    return AcknowledgeType.REJECT if offset in (6, 7, 8) else AcknowledgeType.ACCEPT


@scenario
def share_acknowledge(topic):
    begin(topic)
    send(topic, 0, 10)
    member = Member(topic, "explicit")
    deliveries = defaultdict(list)

    def until(offset, times):
        for message in member.poll():
            deliveries[message.offset()].append(message.delivery_count())
            member.consumer.acknowledge(message, answer(message.offset(), message.delivery_count()))
        same(member.commit(), True)
        same(len(deliveries[offset]), times)

    eventually(lambda: until(9, 5))
    send(topic, 10, 11)
    eventually(lambda: until(10, 1))
    member.close()
    same(dict(deliveries), {offset: [1, 2] if offset in (3, 4, 5) else [1] for offset in range(11)} | {9: [1, 2, 3, 4, 5]})


@scenario
def share_kill_9(topic):
    begin(topic)
    member = Member(topic, "explicit")
    seen, confirmed = set(), set()

    def take():
        try:
            taken = []
            for message in member.poll():
                if message.offset() in confirmed:
                    raise AssertionError(f"{message.offset()} again")
                taken.append(message.offset())
                member.consumer.acknowledge(message)
            seen.update(taken)
            if member.commit():
                confirmed.update(taken)
        except KafkaException as away:
            print(away, file=sys.stderr)

    def until(kill, wanted):
        take()
        if kill.ident is None and len(confirmed) >= wanted:
            kill.start()
        same(kill.ident is not None and not kill.is_alive() and len(seen) == len_sent, True)

    for round in range(3):
        len_sent = round * 1000 + 1000
        send(topic, round * 1000, len_sent)
        kill, wanted = threading.Thread(target=broker, args=("kill",)), len(confirmed) + 300
        eventually(lambda: until(kill, wanted), 120)
    send(topic, 3000, 3001)  # what was not confirmed can come again, and is older than this one

    def last():
        take()
        same(3000 in confirmed, True)

    eventually(last)
    member.close()
    same(len(seen), 3001)
    return f"{len(confirmed)} confirmed"
