"""The places for remote segments: the settings that select each, and its layout."""

import contextlib
import json
import pathlib
import re
import subprocess

from harness import CACHE, ROOT
from harness.checks import Failure
from harness.ports import free_ports

AIVEN = "io.aiven.kafka.tieredstorage"
# The parts of an object `.indexes` in their order, by their names in the manifest, with the suffixes of LocalTieredStorage.
INDEXES = {
    "offset": ".index",
    "timestamp": ".timeindex",
    "producerSnapshot": ".snapshot",
    "leaderEpoch": ".leader_epoch_checkpoint",
    "transaction": ".txnindex",
}
CHUNK_BYTES = 4 << 20
LOCAL_ROOT = "kafka-tiered-storage"
ID = r"[\w-]{22}"


def local_tiered_storage(directory: pathlib.Path) -> dict[str, str]:
    directory.mkdir(exist_ok=True)
    return {
        "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
        "remote.log.storage.manager.class.path": f"{CACHE}/local-tiered-storage/*",
        "rsm.config.dir": str(directory),
    }


def built_in(directory: pathlib.Path) -> dict[str, str]:
    directory.mkdir(exist_ok=True)
    return {"rsm.config.storage.root": str(directory)}


def plug_in(jars: pathlib.Path, backend: str) -> dict[str, str]:
    return {
        "remote.log.storage.manager.class.name": f"{AIVEN}.RemoteStorageManager",
        "remote.log.storage.manager.class.path": f"{jars}/*",
        "rsm.config.storage.backend.class": f"{AIVEN}.storage.{backend}",
        "rsm.config.chunk.size": str(CHUNK_BYTES),
    }


def segment_sizes(directory: pathlib.Path, topic: str) -> dict[str, list[int]]:
    """The sizes of a topic's remote segments by their start offsets, in either layout. A copy that was repeated has two."""
    sizes: dict[str, list[int]] = {}
    for pattern in (f"{LOCAL_ROOT}/{topic}-0-*/*.log", f"{topic}-*/0/*.log"):
        with contextlib.suppress(FileNotFoundError):
            for log in directory.glob(pattern):
                sizes.setdefault(str(int(log.name.partition("-")[0])), []).append(log.stat().st_size)
    return sizes


def convert_to_objects(local: pathlib.Path, objects: pathlib.Path) -> None:
    """Moves the segments of LocalTieredStorage into the layout of Aiven's plug-in."""
    for log in list(local.glob(f"{LOCAL_ROOT}/*/*.log")):
        name = re.fullmatch(rf"(.+)-(\d+)-({ID})", log.parent.name)
        assert name
        target = objects / f"{name[1]}-{name[3]}" / name[2] / log.name
        target.parent.mkdir(parents=True, exist_ok=True)
        joined, places = b"", dict[str, dict[str, int] | None].fromkeys(INDEXES)
        for index, suffix in INDEXES.items():
            if (file := log.with_suffix(suffix)).exists():
                places[index] = {"position": len(joined), "size": file.stat().st_size}
                joined += file.read_bytes()
                file.unlink()
        size = log.stat().st_size
        chunks = {
            "type": "fixed",
            "originalChunkSize": CHUNK_BYTES,
            "originalFileSize": size,
            "transformedChunkSize": CHUNK_BYTES,
            "finalTransformedChunkSize": (size - 1) % CHUNK_BYTES + 1,
        }
        log.rename(target)
        target.with_suffix(".indexes").write_bytes(joined)
        manifest = {"version": "1", "chunkIndex": chunks, "segmentIndexes": places, "compression": False}
        target.with_suffix(".rsm-manifest").write_text(json.dumps(manifest))


def convert_to_local(objects: pathlib.Path, local: pathlib.Path) -> None:
    """The way back."""
    for log in list(objects.glob("*/*/*.log")):
        name = re.fullmatch(rf"(.+)-({ID})", log.parent.parent.name)
        assert name
        target = local / LOCAL_ROOT / f"{name[1]}-{log.parent.name}-{name[2]}" / log.name
        target.parent.mkdir(parents=True, exist_ok=True)
        joined = log.with_suffix(".indexes").read_bytes()
        for index, place in json.loads(log.with_suffix(".rsm-manifest").read_text())["segmentIndexes"].items():
            if place:
                target.with_suffix(INDEXES[index]).write_bytes(joined[place["position"]:][:place["size"]])
        log.rename(target)


class SeaweedFs:
    """An S3 server on the loopback interface, with the bucket and the keys of scripts/seaweedfs."""

    def __init__(self, processes: contextlib.ExitStack, directory: pathlib.Path) -> None:
        pairs = free_ports(40)
        port = next(first for first in pairs if {first + 2, first + 4, first + 6} <= set(pairs))
        self.endpoint = f"http://127.0.0.1:{port}"
        command = [f"{ROOT}/scripts/seaweedfs", "run", str(directory), str(port)]
        server = processes.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        processes.callback(server.kill)
        assert server.stdout
        if not any(line.startswith("ready") for line in server.stdout):
            raise Failure(f"SeaweedFS has not started: see {directory}/log")

    def settings(self, jars: pathlib.Path) -> dict[str, str]:
        return plug_in(jars, "s3.S3Storage") | {
            "rsm.config.storage.s3.bucket.name": "tiered",
            "rsm.config.storage.s3.region": "us-east-1",
            "rsm.config.storage.s3.endpoint.url": self.endpoint,
            "rsm.config.storage.s3.path.style.access.enabled": "true",
            "rsm.config.storage.aws.access.key.id": "test",
            "rsm.config.storage.aws.secret.access.key": "testtest",
        }

    def segment_keys(self, topic: str) -> list[str]:
        listing = self.get(f"{self.endpoint}/tiered?list-type=2&prefix={topic}-")
        return sorted(re.findall(r"<Key>([^<]*\.log)</Key>", listing))

    def get(self, url: str) -> str:
        signature = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "test:testtest", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        command = ["curl", "--silent", "--show-error", "--fail", "--noproxy", "*", *signature, url]
        return subprocess.check_output(command, text=True)
