"""The events that disturb a cluster. The clients never pause for one."""

import signal
import time
from collections.abc import Callable, Iterator
from random import Random

from exactly_once.cluster import Cluster, Setup


def restart_all(cluster: Cluster, random: Random) -> None:
    """The signals rarely reach the nodes at one instant. The last one then gets partitions whose coordinators are unavailable."""
    cluster.restart(random.sample(cluster.nodes, len(cluster.nodes)), signal.SIGTERM, last_delay_s=random.uniform(0, 1))


def rolling_restart(cluster: Cluster, random: Random) -> None:
    """An operator waits for full ISRs before the next node, but not for the clients."""
    for node in random.sample(cluster.nodes, len(cluster.nodes)):
        cluster.restart([node], signal.SIGTERM)
        cluster.judge.require("in-sync")


def freeze(cluster: Cluster, random: Random) -> None:
    """sordini fences a silent node after about a second, so the node wakes before, during or after its fencing."""
    node = random.choice(cluster.nodes)
    node.send(signal.SIGSTOP)
    time.sleep(random.uniform(0.5, 2.5))
    node.send(signal.SIGCONT)


EVENTS: dict[str, Callable[[Cluster, Random], None]] = {
    "restart": lambda cluster, random: cluster.restart([random.choice(cluster.nodes)], signal.SIGTERM),
    "restart-all": restart_all,
    "rolling-restart": rolling_restart,
    "kill": lambda cluster, random: cluster.restart([random.choice(cluster.nodes)], signal.SIGKILL),
    "freeze": freeze,
    "election": lambda cluster, _: cluster.judge.require("election"),
    "move": lambda cluster, random: cluster.judge.require("move", random.randrange(1000)),
    "new-topic": lambda cluster, _: cluster.judge.require("new-topic"),
    "delete-records": lambda cluster, _: cluster.judge.require("delete-records"),
    "refusal": lambda cluster, _: cluster.judge.require("refusal"),
    "read-compacted": lambda cluster, _: cluster.judge.require("read-compacted"),
}
NEED_SEVERAL_NODES = ("restart-all", "rolling-restart", "election", "move")
# In these events a leader stops without handing its partitions over.
UNPLANNED = ("restart-all", "kill", "freeze")


def play(kind: str, cluster: Cluster, random: Random) -> None:
    EVENTS[kind](cluster, random)
    cluster.await_recovery(
        is_outage=kind in ("restart-all", "kill") or (kind == "restart" and len(cluster.nodes) == 1),
        # Apache Kafka also loses such records in a planned change of leader.
        may_lose_acks_1=kind in UNPLANNED or cluster.broker == "kafka")


def possible(kinds: list[str], setup: Setup) -> list[str]:
    return [kind for kind in kinds if setup.node_count > 1 or kind not in NEED_SEVERAL_NODES]


def schedule(kinds: list[str], random: Random) -> Iterator[str]:
    """Each kind occurs once before any repeats, so that a short run has many kinds."""
    while True:
        yield from random.sample(kinds, len(kinds))
