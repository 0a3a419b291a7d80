"""The table of tiered storage in docs/benchmarks.md, which describes the method."""

import contextlib
import os
import pathlib
import statistics
import subprocess
import time
from collections.abc import Callable

from figures import figure, markdown, ratio, spread
from nodes import say
from tiering import stores
from tiering.broker import EARLIEST_LOCAL, LATEST_TIERED, Broker, Clients

SEGMENTS = 4
READERS = 100
READERS_S = 10
# The segments of the readers are smaller by this factor.
READERS_SHRINK = 8
CACHE_BYTES = 64 << 20
CACHE = {"rsm.config.fetch.chunk.cache.size": str(CACHE_BYTES)}
PLUG_IN_CACHE = CACHE | {
    "rsm.config.fetch.chunk.cache.class": f"{stores.AIVEN}.fetch.cache.MemoryChunkCache",
    "rsm.config.fetch.chunk.cache.prefetch.max.size": str(16 << 20),
}
# No round begins after this time, so that the whole takes less than five minutes.
LAST_ROUND_S = 140

# By the row's name and unit.
Figures = dict[tuple[str, str], float]


class Contender:
    """A broker, and the way to download its objects without it."""

    def __init__(self, broker: Broker, download: Callable[[str], float]) -> None:
        self.broker, self.clients, self.download, self.node = broker, broker.clients, download, broker.node
        # A process of its own, so that the consumer's garbage collection does not delay it.
        self.prober = Clients(broker.processes, broker.node)
        self.clients.require("create", "probe")
        self.idle_mib = self.node.memory_mib("VmRSS")
        self.rounds: list[Figures] = []

    def round(self, number: int, segment_bytes: int) -> Figures:
        first, second = f"first{number}", f"second{number}"
        starts, size = self.fill(first, SEGMENTS, segment_bytes)
        second_starts, _ = self.fill(second, SEGMENTS, segment_bytes)
        os.sync()
        local_s = self.clients.request("drain", first, starts[-1])
        began, cpu_s = time.monotonic(), self.node.cpu_s()
        self.clients.require("alter", first, "remote.storage.enable=true")
        self.await_copies(first, starts[-1])
        upload_s, upload_cpu_s = time.monotonic() - began, self.node.cpu_s() - cpu_s
        self.drop_local(first, starts[-1])

        bare_s = self.download(first)
        cpu_s = self.node.cpu_s()
        read_s = self.clients.request("drain", first, starts[-1])
        read_cpu_s = self.node.cpu_s() - cpu_s

        self.prober.require("probe", "probe")
        time.sleep(2)
        alone_ms = self.prober.request("p99")
        self.prober.require("probe", "probe")
        self.clients.require("alter", second, "remote.storage.enable=true")
        self.clients.request("drain", first, starts[-1])
        self.await_copies(second, second_starts[-1])
        meanwhile_ms = self.prober.request("p99")
        self.drop_local(second, second_starts[-1])
        return {
            ("one consumer reads remote segments", "MB/s"): size / 1e6 / read_s,
            ("the same consumer, while they were local", "MB/s"): size / 1e6 / local_s,
            ("a bare download of the same objects", "MB/s"): size / 1e6 / bare_s,
            ("the remote read, divided by the download", "times"): bare_s / read_s,
            ("broker CPU, remote read", "CPU-s/GB"): read_cpu_s / (size / 1e9),
            ("upload", "MB/s"): size / 1e6 / upload_s,
            ("broker CPU, upload", "CPU-s/GB"): upload_cpu_s / (size / 1e9),
            ("p99 of a producer, alone", "ms"): alone_ms,
            ("the same during an upload and a remote read", "ms"): meanwhile_ms,
        }

    def crowd(self, segment_bytes: int) -> Figures:
        starts, _ = self.fill("crowd", READERS, segment_bytes)
        self.clients.require("alter", "crowd", "remote.storage.enable=true")
        self.await_copies("crowd", starts[-1])
        self.drop_local("crowd", starts[-1])
        # Resets the peak of resident memory.
        pathlib.Path(f"/proc/{self.node.pid}/clear_refs").write_text("5")
        read = self.clients.request("crowd", "crowd", READERS_S, *starts[:READERS + 1])
        return {
            ("resident memory after the start", "MiB"): self.idle_mib,
            (f"resident memory with {READERS} readers, at most", "MiB"): self.node.memory_mib("VmHWM"),
            (f"the {READERS} readers together", "MB/s"): read["bytes"] / 1e6 / READERS_S,
            ("errors that they get", "count"): read["errors"],
        }

    def fill(self, topic: str, segments: int, segment_bytes: int) -> tuple[list[int], int]:
        """Returns the start offsets of all segments, and the size of the closed ones."""
        self.clients.require("create", topic, f"segment.bytes={segment_bytes}")
        self.clients.require("fill", topic, segments * segment_bytes)
        logs = sorted(self.broker.data.glob(f"{topic}-0/*.log"))
        return [int(log.stem) for log in logs], sum(log.stat().st_size for log in logs[:-1])

    def await_copies(self, topic: str, end: int) -> None:
        self.broker.node.until(f"{topic} is copied", lambda: self.clients.offset(topic, LATEST_TIERED) == end - 1, 120)

    def drop_local(self, topic: str, end: int) -> None:
        self.clients.require("alter", topic, "local.retention.bytes=1")
        self.broker.node.until(f"{topic} leaves the disk", lambda: self.clients.offset(topic, EARLIEST_LOCAL) == end)
        self.broker.node.until(f"the files of {topic} are gone", lambda: not any(self.broker.data.glob(f"{topic}-0/*.deleted")))
        os.sync()


def measure(jars: pathlib.Path | None, segment_bytes: int, rounds: int, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
    began = time.monotonic()
    contenders = [start(program, jars, processes, directory / program) for program in ("sordini", "kafka")]
    for number in range(1 + rounds):
        if number > 1 and time.monotonic() > began + LAST_ROUND_S:
            break
        for contender in contenders[::-1] if number % 2 else contenders:
            figures = contender.round(number, segment_bytes)
            say(f"{contender.broker.node.program}, {f'round {number}' if number else 'warm-up'}: {' '.join(map(figure, figures.values()))}")
            contender.rounds += [figures] * (number > 0)
    for contender in contenders:
        contender.rounds[0] |= contender.crowd(max(segment_bytes // READERS_SHRINK, 1 << 20))
    print(f"\n{table(contenders[0].rounds, contenders[1].rounds)}\n")
    store = "SeaweedFS, and Aiven's plug-in for Kafka" if jars else "A directory, and LocalTieredStorage for Kafka"
    print(f"Median (least to most) of {len(contenders[0].rounds)} runs, in turns. Memory is from one run. {store}.\n")


def start(program: str, jars: pathlib.Path | None, processes: contextlib.ExitStack, directory: pathlib.Path) -> Contender:
    directory.mkdir()
    if jars:
        server = stores.SeaweedFs(processes, directory / "s3")
        settings = server.settings(jars) | PLUG_IN_CACHE
    elif program == "kafka":
        settings = stores.local_tiered_storage(directory / "remote")
    else:
        settings = stores.built_in(directory / "remote") | CACHE

    def download(topic: str) -> float:
        keys = server.segment_keys(topic) if jars else [str(log) for log in directory.glob(f"remote/**/{topic}-*/**/*.log")]
        began = time.monotonic()
        if jars:
            server.download(keys)
        else:
            subprocess.run(["cat", *keys], stdout=subprocess.DEVNULL, check=True)
        return time.monotonic() - began

    broker = Broker(processes, directory)
    broker.start(program, settings, jvm={})
    return Contender(broker, download)


def table(sordini: list[Figures], kafka: list[Figures]) -> str:
    rows = [["work", "unit", "sordini", "Kafka", "ratio"]]
    for row in sordini[0]:
        ours, theirs = ([figures[row] for figures in rounds if row in figures] for rounds in (sordini, kafka))
        rows.append([*row, spread(ours), spread(theirs), ratio(statistics.median(ours), statistics.median(theirs))])
    return markdown(rows)
