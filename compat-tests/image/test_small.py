"""Containers with 128 MiB of memory, and no swap."""

import pathlib

import pytest

from harness.checks import holds, same
from harness.commands import attempt, run
from image.engine import IMAGE, IN_ENGINE, Container, kcat, read

pytestmark = IN_ENGINE

LIMIT = ("--memory", "128m", "--memory-swap", "128m", "-p", "9092:9092", "-e", "KAFKA_LOG_CLEANER_BACKOFF_MS=100")
TOOL = "--bootstrap-server localhost:9092"
COMPACTION_TIMEOUT_S = 900


@pytest.mark.short
def test_defaults() -> None:
    """The defaults follow the limit of the container's control group."""
    holds(Container(*LIMIT).serving().exec("sordini config"), "log.cleaner.dedupe.buffer.size=16777216  (built in)")


def test_many_keys() -> None:
    """Six million keys are compacted in several passes, and each stays."""
    count = 6_000_000
    broker = Container(*LIMIT).serving()
    broker.exec(f"sordini topics {TOOL} --create --topic keys")
    run("sh", "-c", f"seq {count} | sed 's/$/:v/' | kcat -b localhost:9092 -Xbroker.address.family=v4 -t keys -P -K: -z lz4")
    compact(broker, "keys", count)
    same(run("sh", "-c", "kcat -b localhost:9092 -Xbroker.address.family=v4 -t keys -C -e -q | wc -l"), f"{count + 1}\n")


def test_large_record() -> None:
    """A record of 950 MB in a small zstd batch is compacted away. With a window that does not fit, such a batch is refused."""
    broker = Container(*LIMIT).serving()
    broker.exec(f"sordini topics {TOOL} --create --topic zeros")
    with pathlib.Path("zeros").open("wb") as zeros:
        zeros.truncate(950_000_000)
    produce = ("-t", "zeros", "-P", "-k", "key", "-z", "zstd", "-Xmessage.max.bytes=1000000000", "-Xqueue.buffering.max.kbytes=2000000")
    kcat(*produce, "zeros")
    kcat("-t", "zeros", "-P", "-k", "key", input="newer\n")
    compact(broker, "zeros", 2)
    same(read("zeros"), ["newer", "last"])

    settings = ("compression.zstd.level=22", "max.request.size=200000000", "buffer.memory=400000000")
    command = (f"head -c 150000000 /dev/zero | tr '\\0' a | sed s/^/key:/ | sordini produce {TOOL} --topic zeros --compression-codec zstd "
               "--reader-property parse.key=true --reader-property key.separator=: "
               + " ".join(f"--command-property {setting}" for setting in settings))
    holds(attempt("docker", "run", "--network", f"container:{broker.id}", IMAGE, "sh", "-c", command).stderr, "InvalidRecordException")
    holds(broker.log(), "decompress to more than 8388608 bytes")
    print(f"peak: {broker.peak_mib()} MiB")


def test_full_journals() -> None:
    """A start after a power cut replays journals that a node with more memory has filled."""
    broker = Container("-p", "9092:9092", "-v", "data:/var/lib/kafka/data").serving()
    broker.exec(f"sordini topics {TOOL} --create --topic synced --config flush.messages=1")
    values = [f"{number:0100000}" for number in range(1300)]
    kcat("-t", "synced", "-P", "-Xbatch.num.messages=1", "-Xmax.in.flight=1", input="\n".join(values))
    # The lock file says that the machine has not restarted.
    holds(broker.exec("du -cm /var/lib/kafka/data/.sordini_journal_*; : >/var/lib/kafka/data/.lock"), "_1")
    broker.stop("KILL")
    broker = Container(*LIMIT, "-v", "data:/var/lib/kafka/data").serving()
    holds(broker.log(), "replayed the journal")
    print(f"peak after the replay: {broker.peak_mib()} MiB")
    same(read("synced") == values, True)


def compact(broker: Container, topic: str, end_offset: int) -> None:
    """Compacts the topic up to its end, and adds the record `last`."""
    configs = "cleanup.policy=compact,segment.ms=1,min.cleanable.dirty.ratio=0"
    broker.exec(f"sordini configs {TOOL} --topic {topic} --alter --add-config {configs}")
    kcat("-t", topic, "-P", "-k", "last", input="last\n")
    broker.wait_for_log(f" to={end_offset} ", COMPACTION_TIMEOUT_S)
    print(f"peak after {broker.log().count(' compacted ')} passes: {broker.peak_mib()} MiB")
