"""Follows pages of docs/ as a reader does. The commands and files are taken from the pages themselves."""

import re
import signal
import subprocess

from harness import PATIENCE_S, ROOT, SORDINI
from harness.checks import holds, same
from manual.hosts import network, own_network

pytestmark = own_network("openssl")


def test_security():
    """The ten commands, in one shell and without a pause, end with alice reading her record."""
    text = page("security")
    (host,) = machines("broker")
    directory = host.directory("/home/reader")
    for name, content in re.findall(r"Save them as `(.+?)`:\n\n```properties\n(.*?)```", text, re.DOTALL):
        (directory / name).write_text(content)
    commands = re.findall(r"^    (\S.*)", text, re.MULTILINE)
    same(len(commands), 10)
    script = "\n".join(["set -exo pipefail", "cd /home/reader", *commands]) + " >read"
    host.run("bash", "-c", script)
    same((directory / "read").read_text(), "hello\n")


def test_cluster():
    """Three copies of the file make a cluster, whose topics have three replicas and survive a node."""
    text = page("cluster")
    first_lines, rest = re.search(r"```properties\n(.*?\n.*?\n)(.*?)```", section(text, "Start"), re.DOTALL).groups()
    nodes = machines(*(f"kafka{number}.example.com" for number in (1, 2, 3)))
    for number, node in enumerate(nodes, 1):
        (node.directory("/etc/sordini") / "server.properties").write_text(first_lines.replace("1", str(number)) + rest)
        node.directory("/var/lib/sordini")
        node.start("sordini", "/etc/sordini/server.properties")
    first = nodes[0]
    first.wait_for(lambda: same(tool(first, "cluster list-endpoints").count(".example.com"), 3))
    for command in prompted(section(text, "Start")):
        first.run("sh", "-c", command)
    first.wait_for(lambda: holds(tool(first, "topics --describe --topic orders"), "ReplicationFactor: 3"))
    tool(first, "produce --topic orders", "hello\n")
    elect, under_replicated = prompted(section(text, "When a node fails"))
    first.run("sh", "-c", elect)
    nodes[2].end(signal.SIGKILL)
    first.wait_for(lambda: holds(first.run("sh", "-c", under_replicated), "orders"))
    same(tool(first, "consume --topic orders --from-beginning --max-messages 1"), "hello\n")


def test_queues():
    """Every command of the page succeeds, and the consumer gets a record."""
    (host,) = machines("broker")
    host.start("sh", "-c", "cd /tmp && exec sordini")
    host.wait_for(lambda: tool(host, "topics --list"))
    create, consume, *others = prompted(page("queues"))
    host.run("sh", "-c", create)
    consumer = subprocess.Popen(host.command("sh", "-c", f"{consume} --max-messages 1"), text=True,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def feed():
        # A new group gets only the records that are written after its first fetch.
        tool(host, "produce --topic jobs", "hello\n")
        same(consumer.poll() is None, False)

    host.wait_for(feed)
    holds(consumer.communicate(timeout=PATIENCE_S)[0], "hello\n")
    printed = "".join(host.run("sh", "-c", command) for command in others)
    holds(" ".join(printed.split()), "GROUP TOPIC PARTITION START-OFFSET LAG workers jobs 0")


def test_tiered():
    """The records of the quick start leave the disk, and are read from the directory. The binary needs the feature `tiered`."""
    text = section(page("tiered-storage"), "Quick start")
    (host,) = machines("broker")
    name, content = re.search(r"settings as `(.+?)`:\n\n```properties\n(.*?)```", text, re.DOTALL).groups()
    (host.directory("/home/reader") / name).write_text(content)
    mkdir, start, create, produce, objects, offsets, consume = prompted(text)

    def run(command):
        return host.run("sh", "-c", f"cd /home/reader && {command}")

    run(mkdir)
    host.start("sh", "-c", f"cd /home/reader && exec {start}")
    host.wait_for(lambda: tool(host, "topics --list"))
    run(create)
    run(produce)
    host.wait_for(lambda: same(run(offsets), "history:0:100000\n"))
    holds(run(objects), ".rsm-manifest")
    same(run(consume), "1\n2\n3\n")


def test_registry():
    """The quick start writes and reads an Avro record, and a record without a schema is refused."""
    text = section(page("schema-registry"), "Quick start")
    (host,) = machines("broker")
    name, content = re.search(r"schema as `(.+?)`:\n\n```json\n(.*?)```", text, re.DOTALL).groups()
    (host.directory("/home/reader") / name).write_text(content)
    start, *commands, refused = (f"cd /home/reader && {command}" for command in prompted(text))
    host.start("sh", "-c", start.replace("&&", "&& exec"))
    host.wait_for(lambda: tool(host, "topics --list"))
    registered, _, _, consumed = (host.run("sh", "-c", command) for command in commands)
    holds(text, registered)
    same(consumed, '{"id":4711,"item":"cello"}\n')
    holds(host.run("sh", "-c", f"{refused} 2>&1; test $? = 1"), "schema id")


def page(name):
    return (ROOT / "docs" / f"{name}.md").read_text()


def section(text, heading):
    return text.split(f"\n## {heading}\n")[1].split("\n## ")[0]


def prompted(text):
    """The commands that stand behind a `$`."""
    return re.findall(r"^ +\$ (.*)", text.replace("\\\n", ""), re.MULTILINE)


def machines(*names):
    hosts = network(names)
    for host in hosts:
        host.mount(SORDINI, "/usr/local/bin/sordini")
    return hosts


def tool(host, arguments, input=""):
    return host.run("sordini", *arguments.split(), "--bootstrap-server", "localhost:9092", input=input)
