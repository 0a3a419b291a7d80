"""The wheel, its fixture and its errors."""

import importlib.metadata
import os
import pathlib
import subprocess
import sys
import urllib.request

import pytest

import sordini

ISOLATED = """
import pytest
from confluent_kafka import Consumer, Producer

@pytest.mark.parametrize("number", range(500))
def test_own_record(sordini_broker, number):
    servers = {"bootstrap.servers": sordini_broker.bootstrap_servers}
    producer = Producer(servers)
    producer.produce("t", str(number))
    assert producer.flush(60) == 0
    consumer = Consumer(servers | {"group.id": "g", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10})
    consumer.subscribe(["t"])
    record = consumer.poll(60)
    consumer.close()
    assert (record.offset(), int(record.value())) == (0, number)
"""


def test_500_tests_on_eight_workers_each_have_a_new_broker(pytester):
    pytester.makepyfile(ISOLATED)
    pytester.runpytest_subprocess("-n", "8").assert_outcomes(passed=500)


@pytest.mark.parametrize("head", ["def test_it(sordini_broker):", "def test_it():\n    with sordini.Cluster():"])
def test_a_failed_test_shows_the_log(pytester, head):
    pytester.makepyfile(f"import sordini\n{head} assert False")
    pytester.runpytest_subprocess().stdout.fnmatch_lines(["node 1: *INFO*"])


@pytest.mark.parametrize("body", [
    "with sordini.Cluster(): pytest.fail()",
    # The group coordinator waits for a second broker, so the start does not end.
    "signal.alarm(3); sordini.Cluster(config={'offsets.topic.replication.factor': 2})",
])
def test_a_timeout_shows_the_log(pytester, body):
    head = "import pytest, signal, sordini\nsignal.signal(signal.SIGALRM, lambda *_: pytest.fail())"
    pytester.makepyfile(f"{head}\ndef test_it():\n    {body}")
    pytester.runpytest_subprocess().stdout.fnmatch_lines(["*INFO*Kafka Server started*"])


def test_an_unknown_key_gives_a_warning_and_no_process_shows_its_value():
    with pytest.warns(UserWarning, match=r"retention\.ms"), sordini.Cluster(config={"retention.ms": "s3cret\\ \n"}):
        assert "s3cret" not in subprocess.check_output(["ps", "-eww", "-o", "args"], text=True)


def test_the_binary_is_found_in_a_target_directory(tmp_path):
    [wheel] = pathlib.Path(__file__).parent.parent.glob("*.whl")
    subprocess.run([sys.executable, "-m", "pip", "install", "-q", "--no-index", "--target", tmp_path, wheel], check=True)
    program = "import sordini; sordini.Cluster().close()"
    subprocess.run([os.path.realpath(sys.executable), "-S", "-c", program], env={"PYTHONPATH": tmp_path}, check=True)


def test_a_wrong_setting_raises_the_brokers_message():
    with pytest.raises(sordini.Error, match=r"num\.partitions"):
        sordini.Cluster(config={"num.partitions": "many"})


def test_a_cluster_serves_after_a_refused_call():
    with sordini.Cluster(topics={"t": 2}, config={"auto.create.topics.enable": False}, schema_registry=True) as cluster:
        with pytest.raises(sordini.Error, match="no node 2"):
            cluster.kill(2)
        assert cluster.leader("t", 1) == 1
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        assert direct.open(f"{cluster.schema_registry_url}/subjects").read() == b"[]"
    assert not cluster.dir.exists()
    with pytest.raises(sordini.Error, match="closed"):
        cluster.kill(1)


def test_the_wheel_has_a_description():
    assert "sordini_broker" in importlib.metadata.metadata("sordini")["Description"]


def test_auditwheel_agrees_with_the_tag():
    [wheel] = pathlib.Path(__file__).parent.parent.glob("*.whl")
    shown = subprocess.check_output([sys.executable, "-m", "auditwheel", "show", wheel], text=True)
    assert f'platform tag: "{wheel.stem.split("-")[-1]}"' in " ".join(shown.split())
