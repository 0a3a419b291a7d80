#!/usr/bin/env python3
"""Real clients against real brokers: every client runs every scenario of scenarios.md.

    run [--broker sordini|kafka|both] [--client NAME]... [--scenario ID]... [--ci] [--write]
    run --suite NAME [--broker ...] [--write]        a client library's own test suite
    run --nodes 3 ...                                the same against a cluster, with three replicas of every partition

Each client gets a broker of its own with an empty directory, and a topic per scenario. Both brokers are
started with the same server.properties. How a client program is asked and answers: talk/README.md.

--logins   instead of the other scenarios those with logins and TLS, which more clients run
--nodes    how many nodes the cluster has, 1 or 3
--ci       what is not installed is a failure, not a skip
--write    put the outcome into the tables of results.md
--keep     leave the brokers' directories, with their logs, also if nothing has failed
"""

import argparse
import contextlib
import fcntl
import itertools
import os
import pathlib
import queue
import re
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time

HERE = pathlib.Path(__file__).resolve().parent
CACHE = pathlib.Path(os.environ.get("COMPAT_CACHE", "~/.cache/sordini/compat")).expanduser()
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", HERE.parent / "target"))
BINARY = os.environ.get("SORDINI") or str(TARGET / "release/sordini")
CLUSTER_ID = "sordini-compat-testsAA"  # what kafka/broker formats directories with
# Below the range from which the kernel takes ports for outgoing connections: a client's own connection
# must not be able to sit on the broker's port while the broker is down between a kill and a start.
PORTS = range(int(os.environ.get("COMPAT_PORT", "21300")), 32768, 2)
CLIENTS = ["kcat", "librdkafka", "java", "kafka-tools", "franz-go", "kafka-go", "kafka-python", "confluent-rust"]
LOGIN_CLIENTS = ["kcat", "librdkafka", "java", "franz-go", "sarama", "kafka-go", "kafka-python", "kafkajs"]
SUITES = ["franz-go", "franz-go:tls", "kafka-go", "kafka-python", "librdkafka", "librdkafka:share", "librdkafka:security"]
START_TIMEOUT = 600
WAIT_TIMEOUT = 60
SCENARIO_TIMEOUT = 300
TIMEOUTS = {"idempotent-kills": 600, "group-kill-9": 1200, "groups-admin": 600, "streams-group": 600, "txn-kill-9": 1500, "txn-streams": 600,
            "verifiable": 1800}
SUITE_TIMEOUT = 3600
# Tests of librdkafka that fail for a reason that results.md explains, and their messages. Any other message fails the run.
KNOWN_FAILURES = {
    "0097": [
        r"Unexpected SSL error message, got: .*alert certificate required",
        r"Expected _SSL or _ALL_BROKERS_DOWN error codes, got: Local: Broker transport failure",
    ],
    "0142": [
        r"rdkafka error: .*OAUTHBEARER mechanism handshake failed: .*not valid in current SASL state",
        r"Unexpected error: Local: Broker transport failure: .*SaslAuthenticateRequest failed",
    ],
}
BROKERS = {"kafka": "Apache Kafka", "sordini": "sordini"}
# The columns of results.md, by the word with which a client program reports the outcome.
SUITE_OUTCOMES = {"PASS": "pass", "SKIP": "skip", "FAIL": "fail"}
SCENARIO_OUTCOMES = {"PASS": "pass", "FAIL": "fail", "NONE": "no such function"}

PROPERTIES = """\
process.roles=broker,controller
node.id={node}
controller.quorum.voters={voters}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}
advertised.listeners=PLAINTEXT://127.0.0.1:{port}
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
log.dirs={data}
offsets.topic.replication.factor=1
offsets.topic.num.partitions=4
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
group.consumer.heartbeat.interval.ms=1000
group.consumer.min.heartbeat.interval.ms=1000
group.consumer.session.timeout.ms=6000
group.consumer.min.session.timeout.ms=6000
group.share.heartbeat.interval.ms=1000
group.share.min.heartbeat.interval.ms=1000
group.share.session.timeout.ms=6000
group.share.min.session.timeout.ms=6000
group.streams.heartbeat.interval.ms=1000
group.streams.min.heartbeat.interval.ms=1000
group.streams.session.timeout.ms=6000
group.streams.min.session.timeout.ms=6000
group.streams.initial.rebalance.delay.ms=0
log.cleaner.backoff.ms=1000
"""

# For clients that log in, by a password or a certificate. Ports are filled in by the broker's own.
LOGINS = {
    "listeners": "PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port},SASL_PLAINTEXT://127.0.0.1:{sasl_port},"
                 "SSL://127.0.0.1:{ssl_port},SASL_SSL://127.0.0.1:{sasl_ssl_port}",
    "advertised.listeners": "PLAINTEXT://127.0.0.1:{port},SASL_PLAINTEXT://127.0.0.1:{sasl_port},SSL://127.0.0.1:{ssl_port},"
                            "SASL_SSL://127.0.0.1:{sasl_ssl_port}",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL",
    "ssl.keystore.type": "PEM",
    "ssl.keystore.location": f"{CACHE}/certificates/broker.pem",
    "ssl.truststore.type": "PEM",
    "ssl.truststore.location": f"{CACHE}/certificates/ca.pem",
    "listener.name.ssl.ssl.client.auth": "required",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
} | {
    f"listener.name.{listener}.{mechanism}.sasl.jaas.config": f"org.apache.kafka.common.security.{module} required{options};"
    for listener in ("sasl_plaintext", "sasl_ssl")
    for mechanism, module, options in (
        ("plain", "plain.PlainLoginModule", ' user_adminplain="admin-secret"'),
        ("scram-sha-256", "scram.ScramLoginModule", ""),
        ("scram-sha-512", "scram.ScramLoginModule", ""),
        ("oauthbearer", "oauthbearer.OAuthBearerLoginModule", " unsecuredValidatorPrincipalClaimName=sub"),
    )
}
SCRAM = "--add-scram SCRAM-SHA-256=[name=adminscram256,password=admin-secret-256] --add-scram SCRAM-SHA-512=[name=adminscram512,password=admin-secret-512]"

# For the scenario with delegation tokens.
TOKENS = {"delegation.token.secret.key": "token-secret"}

# These scenarios share a second broker, so that all others run without an authorizer and without quotas.
SECURED_SCENARIOS = {"tools-scram", "tools-quotas", "tools-tokens", "tools-acls"}
SECURED = TOKENS | {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:adminplain",  # the broker is anonymous to its controller
}

# What a cluster of three has in addition.
REPLICATED = {
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
    "share.coordinator.state.topic.replication.factor": "3",
    "share.coordinator.state.topic.min.isr": "2",
}


class Broker:
    """One broker process: started by BROKER/broker, which becomes it by exec, and ended by its pid."""

    replicas = 1

    def __init__(self, kind, directory, port=None, node="1", ports=None, **settings):
        self.prepare(kind, directory, ports or plain_ports(int(port or free_port())), node, settings)
        self.start()

    def prepare(self, kind, directory, ports, node, settings):
        self.kind = kind
        self.ports, self.port = ports, ports["port"]
        self.bootstrap = f"127.0.0.1:{self.port}"
        self.data = directory / "data"
        self.log = open(directory / "broker.log", "ab")
        self.properties = directory / "server.properties"
        voters = f"{node}@127.0.0.1:{ports['controller_port']}"
        text = PROPERTIES.format(node=node, data=self.data, voters=voters, **ports)
        settings = dict(line.split("=", 1) for line in text.splitlines()) | (LOGINS if "sasl_port" in ports else {}) | settings
        settings = {key: re.sub(r"\{(\w+)\}", lambda name: str(ports[name[1]]), value) for key, value in settings.items()}
        self.properties.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))

    def start(self):
        self.launch()
        self.await_answer()

    def launch(self):
        command = [HERE / self.kind / "broker", self.properties]
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log)

    def await_answer(self):
        deadline = time.monotonic() + START_TIMEOUT
        while not (api_keys(self.port) and listens(self.process.pid, self.port)):
            if self.process.poll() is not None:
                raise Failure(f"{self.kind} ended with {self.process.returncode}: see {self.log.name}")
            if deadline < time.monotonic():
                self.end(signal.SIGKILL)
                raise Failure(f"{self.kind} does not answer on port {self.port}: see {self.log.name}")
            time.sleep(0.02)

    def end(self, how):
        if self.process.poll() is None:
            self.process.send_signal(how)
        try:
            self.process.wait(START_TIMEOUT)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise Failure(f"{self.kind} did not end within {START_TIMEOUT} s of {how.name}") from None

    def again(self, how):
        self.end(how)
        self.start()

    def died(self):
        """How a process ended that nobody has ended, or None."""
        return self.process.poll()


class Cluster:
    """Several nodes, each a broker and a controller. A client is told of all of them, and one after the other is ended."""

    replicas = 3

    def __init__(self, kind, directory, ports, node="1", **settings):
        self.kind = kind
        ids = [int(node) + at for at in range(len(ports))]
        voters = ",".join(f"{node}@127.0.0.1:{own['controller_port']}" for node, own in zip(ids, ports))
        settings = REPLICATED | settings | {"controller.quorum.voters": voters}
        self.nodes = []
        for node, own in zip(ids, ports):
            (directory / str(node)).mkdir()
            broker = Broker.__new__(Broker)
            broker.prepare(kind, directory / str(node), own, str(node), settings)
            self.nodes.append(broker)
        self.ports, self.port, self.data = self.nodes[0].ports, self.nodes[0].port, self.nodes[0].data
        self.bootstrap = ",".join(node.bootstrap for node in self.nodes)
        self.next = 0
        self.start()

    def start(self):
        """All at once: none is of use alone."""
        stopped = [node for node in self.nodes if getattr(node, "process", None) is None or node.died() is not None]
        for node in stopped:
            node.launch()
        for node in stopped:
            node.await_answer()

    def end(self, how):
        for node in self.nodes:
            if node.died() is None:
                node.process.send_signal(how)
        for node in self.nodes:
            node.end(how)

    def again(self, how):
        node = self.nodes[self.next]
        self.next = (self.next + 1) % len(self.nodes)
        node.again(how)

    def died(self):
        return next((node.died() for node in self.nodes if node.died() is not None), None)


def start_brokers(kind, directory, count, port=None, **settings):
    """Brokers that clients can log in to, the first at `port` if it is given."""
    free = free_ports(3 * count)
    ports = [login_ports(*free[at:at + 3]) for at in range(0, 3 * count, 3)]
    if port:
        ports[0] |= login_ports(int(port), *free[1:3])
    return Broker(kind, directory, ports=ports[0], **settings) if count == 1 else Cluster(kind, directory, ports, **settings)


def plain_ports(port):
    return {"port": port, "controller_port": port + 1}


def login_ports(port, second, third):
    """Of three pairs. The tests of kafka-go want SASL_PLAINTEXT right behind PLAINTEXT."""
    return {"port": port, "sasl_port": port + 1, "controller_port": second, "ssl_port": second + 1, "sasl_ssl_port": third,
            "kerberos_port": third + 1}


@contextlib.contextmanager
def realm():
    """Runs a Kerberos realm, which brokers and clients find by the environment. Yields the settings of a broker in it."""
    why = prepare(HERE / "talk" / "realm")
    if why:
        raise Failure(why)
    with tempfile.TemporaryDirectory(prefix="compat-realm-") as directory:
        os.environ.update(REALM=directory, KRB5_CONFIG=f"{directory}/krb5.conf", KRB5CCNAME=f"{directory}/tickets", KRB5RCACHEDIR=directory)
        port = free_port()
        center = subprocess.Popen([HERE / "talk" / "realm", str(port)], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        try:
            while not listens(center.pid, port):
                if center.poll() is not None:
                    raise Failure(f"no Kerberos realm: {center.stderr.read().strip()}")
                time.sleep(0.02)
            # A listener of its own, because a ticket names a host and the other listeners advertise an address.
            yield {
                "listeners": LOGINS["listeners"] + ",KERBEROS://127.0.0.1:{kerberos_port}",
                "advertised.listeners": LOGINS["advertised.listeners"] + ",KERBEROS://localhost:{kerberos_port}",
                "listener.security.protocol.map": LOGINS["listener.security.protocol.map"] + ",KERBEROS:SASL_PLAINTEXT",
                "sasl.kerberos.service.name": "kafka",
                "listener.name.kerberos.sasl.enabled.mechanisms": "GSSAPI",
                "listener.name.kerberos.gssapi.sasl.jaas.config":
                    "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true "
                    f'keyTab="{directory}/kafka.keytab" principal="kafka/localhost@EXAMPLE.COM";',
            }
        finally:
            center.kill()
            center.wait()


class Failure(Exception):
    """What a person has to look at, in one line."""


def until(what, is_so):
    began = time.monotonic()
    while not is_so():
        if began + WAIT_TIMEOUT < time.monotonic():
            raise Failure(f"not within {WAIT_TIMEOUT} s: {what}")
        time.sleep(0.02)
    print(f"{what}: {time.monotonic() - began:.2f} s", flush=True)


def check(what, is_so):
    if not is_so:
        raise Failure(f"not so: {what}")
    print(what, flush=True)


def kafka_tool(name, *arguments):
    """The output of one of Apache Kafka's tools, by the name of its class. `kafka-tools/client prepare` fetches them."""
    command = ["java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{CACHE}/kafka-tools/*", name, *arguments]
    done = subprocess.run(command, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    if done.returncode:
        raise Failure(f"{name}: {done.stdout.strip()}")
    return done.stdout


def free_port():
    return free_ports(1)[0]


def free_ports(count):
    """The first pairs of free ports; held by nobody until the brokers bind them, so one runner per range."""
    found = []
    for port in PORTS:
        try:
            for candidate in (port, port + 1):
                with socket.socket() as probe:
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    probe.bind(("127.0.0.1", candidate))
            found.append(port)
        except OSError:
            continue
        if len(found) == count:
            return found
    raise Failure(f"no free port from {PORTS.start}")


def api_keys(port):
    """The API keys an ApiVersions request is answered with, what a client sends first; none if it is not answered."""
    request = struct.pack(">hhih", 18, 0, 7, -1)
    try:
        with socket.create_connection(("127.0.0.1", port), 1) as connection:
            connection.sendall(struct.pack(">i", len(request)) + request)
            (size,) = struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))
            answer = connection.recv(size, socket.MSG_WAITALL)
            return {key for key, _, _ in struct.iter_unpack(">hhh", answer[10:])}
    except (OSError, struct.error):
        return set()


def listens(pid, port):
    """Whether the process itself holds the listening socket: an answer alone could be a stranger's."""
    inodes = set()
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        for line in pathlib.Path(table).read_text().splitlines()[1:]:
            field = line.split()
            if field[3] == "0A" and int(field[1].rsplit(":", 1)[1], 16) == port:
                inodes.add(f"socket:[{field[9]}]")
    try:
        return any(os.readlink(entry) in inodes for entry in pathlib.Path(f"/proc/{pid}/fd").iterdir())
    except OSError:
        return False


def logins(broker):
    """Where the programs find what is for logins: at the first broker."""
    addresses = {name: f"127.0.0.1:{broker.ports[key]}" for name, key in
                 (("SASL_PLAINTEXT", "sasl_port"), ("SSL", "ssl_port"), ("SASL_SSL", "sasl_ssl_port")) if key in broker.ports}
    if "kerberos_port" in broker.ports:
        addresses["KERBEROS"] = f"localhost:{broker.ports['kerberos_port']}"
    return addresses | {"CERTIFICATES": str(CACHE / "certificates")}


class Client:
    """A client program: scenario ids go in, one answer for each comes out."""

    def __init__(self, name, broker, directory):
        self.broker = broker
        self.has_restarted_broker = False
        environment = os.environ | {
            "BOOTSTRAP": broker.bootstrap,
            "DATA": str(broker.data),
            "REPLICAS": str(broker.replicas),
            "COMPAT_CACHE": str(CACHE),
            "COMPAT_BROKER": broker.kind,
        } | logins(broker)
        self.process = subprocess.Popen(
            [HERE / name / "client", "run"], cwd=directory, env=environment, text=True, bufsize=1,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=open(directory / "client.log", "ab"),
            start_new_session=True,  # so that what a script has started ends with it
        )
        self.lines = queue.Queue()
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        for line in self.process.stdout:
            self.lines.put(line.rstrip("\n"))
        self.lines.put(None)

    def run(self, scenario):
        deadline = time.monotonic() + TIMEOUTS.get(scenario, SCENARIO_TIMEOUT)
        try:
            self.say(scenario)
            while True:
                line = self.lines.get(timeout=max(0, deadline - time.monotonic()))
                if line is None:
                    self.end()
                    return "FAIL", "the client program ended"
                word, _, rest = line.partition(" ")
                if word in ("PASS", "FAIL", "NONE", "SKIP"):
                    return word, rest[:300]
                if word == "BROKER":
                    self.broker.again({"restart": signal.SIGTERM, "kill": signal.SIGKILL}[rest])
                    self.has_restarted_broker = True
                    self.say("ok")
        except queue.Empty:
            self.end()
            return "FAIL", "no answer in time"
        except BrokenPipeError:
            self.end()
            return "FAIL", "the client program ended"

    def say(self, line):
        self.process.stdin.write(line + "\n")

    def alive(self):
        return self.process.poll() is None

    def end(self):
        try:
            os.killpg(self.process.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        self.process.wait()


@contextlib.contextmanager
def exclusively(path):
    """Runs with ports of their own can go on side by side, but they share the cache. They share results.md too."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(path, "a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def prepare(script):
    """Install and build what a program needs; the reason why not, if it cannot be had."""
    with exclusively(CACHE / "prepare.lock"):
        done = subprocess.run(
            [script, "prepare"], env=os.environ | {"COMPAT_CACHE": str(CACHE)}, text=True, start_new_session=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )
    if done.returncode == 0:
        return None
    lines = done.stdout.strip().splitlines()
    return lines[-1] if lines else f"{script} prepare ended with {done.returncode}"


def run_client(kind, name, scenarios, nodes, keep):
    """Yield (scenario, outcome, detail, seconds)."""
    for secured, some in itertools.groupby(scenarios, lambda scenario: scenario in SECURED_SCENARIOS):
        yield from run_on_broker(kind, name, list(some), nodes, keep, SECURED if secured else {})


def run_on_broker(kind, name, scenarios, nodes, keep, settings):
    """The broker lives as long as the list of scenarios."""
    directory = pathlib.Path(tempfile.mkdtemp(prefix=f"compat-{kind}-{name}-"))
    broker = client = None
    around = contextlib.ExitStack()
    try:
        if "login-delegation-token" in scenarios:
            settings = settings | TOKENS
        has_kerberos = "login-gssapi" in scenarios and (kind == "kafka" or subprocess.call([HERE / kind / "broker", "has-gssapi"]) == 0)
        if has_kerberos:
            settings = settings | around.enter_context(realm())
        broker = start_brokers(kind, directory, nodes, **settings)
        for scenario in scenarios:
            if scenario == "login-gssapi" and not has_kerberos:
                yield scenario, "SKIP", "the binary is built without the feature gssapi", 0
                continue
            if client is None or not client.alive():
                client = Client(name, broker, directory)
            began = time.monotonic()
            outcome, detail = client.run(scenario)
            # The Go clients fail some requests on a connection from before a restart. The next scenario must not inherit one.
            if client.has_restarted_broker:
                client.end()
            if broker.died() is not None:
                outcome, detail = "FAIL", f"{kind} ended with {broker.died()}; {detail}"
                broker.start()
            keep = keep or outcome == "FAIL"
            yield scenario, outcome, detail, time.monotonic() - began
    finally:
        if client:
            client.end()
        around.close()
        if broker:
            broker.end(signal.SIGTERM)
        if keep:
            print(f"# {kind} {name}: {directory}")
        else:
            shutil.rmtree(directory, ignore_errors=True)


def run_suite(kind, name, nodes, keep):
    """The outcomes of a client's own tests (test name -> PASS, FAIL or SKIP), and the names of those that have failed unexpectedly.

    `name` can have a part, as in librdkafka:share.
    """
    client, _, part = name.partition(":")
    script = HERE / client / "suite"
    directory = pathlib.Path(tempfile.mkdtemp(prefix=f"compat-{kind}-{name.replace(':', '-')}-"))
    environment = os.environ | {"COMPAT_CACHE": str(CACHE), "PART": part, "NODES": str(nodes)}
    asked = subprocess.run([script, "settings"], env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout
    settings = dict(line.split("=", 1) for line in asked.splitlines())
    broker = start_brokers(kind, directory, nodes, **settings)
    has_passed = False
    try:
        environment |= {"BOOTSTRAP": broker.bootstrap, "REPLICAS": str(broker.replicas)} | logins(broker)
        with open(directory / "suite.log", "wb") as log:
            process = subprocess.Popen(
                [script, "run"], cwd=directory, env=environment, text=True, start_new_session=True,
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log,
            )
            watch = threading.Timer(SUITE_TIMEOUT, os.killpg, (process.pid, signal.SIGKILL))
            watch.start()
            outcomes = {}
            try:
                for line in process.stdout:
                    outcome, _, test = line.rstrip("\n").partition(" ")
                    if outcome in ("PASS", "FAIL", "SKIP"):
                        outcomes[test] = outcome
                        if outcome == "FAIL":
                            print(f"{test} {name} {kind} FAIL", flush=True)
                process.wait()
            finally:
                watch.cancel()
                # Ctrl-C does not reach the suite's own session.
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        # A suite that is killed or crashes says nothing about its remaining tests.
        if process.returncode < 0 or process.returncode and "FAIL" not in outcomes.values():
            raise Failure(f"the suite {name} has exited with {process.returncode}")
        if broker.died() is not None:
            raise Failure(f"{kind} has exited with {broker.died()} during the suite {name}")
        log = (directory / "suite.log").read_text(errors="replace")
        unexpected = [test for test, outcome in outcomes.items() if outcome == "FAIL" and not is_known_failure(test, log)]
        has_passed = not unexpected
        return outcomes, unexpected
    finally:
        broker.end(signal.SIGTERM)
        if keep or not has_passed:
            print(f"# {kind} {name}: {directory}")
        else:
            shutil.rmtree(directory, ignore_errors=True)


def is_known_failure(test, log):
    """Whether all of the test's failures are known. librdkafka prints a failure's message on the line after the test's name."""
    number = test.rpartition("/")[2].partition("_")[0]
    messages = re.findall(rf'### Test "{re.escape(number)}_.*\n(.*)', log)
    return bool(messages) and all(any(re.search(known, message) for known in KNOWN_FAILURES.get(number, [])) for message in messages)


def run_suites(arguments, kinds):
    rows = {}
    bad = 0
    for name in [known(name, SUITES) for name in arguments.suite]:
        why = prepare(HERE / name.partition(":")[0] / "suite")
        if why:
            raise Failure(f"{name}: {why}")
        for kind in kinds:
            began = time.monotonic()
            by_test, unexpected = run_suite(kind, name, arguments.nodes, arguments.keep)
            outcomes = list(by_test.values())
            score = ", ".join(f"{outcomes.count(word)} {word.lower()}" for word in SUITE_OUTCOMES)
            print(f"# {name} suite, {kind}: {score} ({len(unexpected)} unexpected), {time.monotonic() - began:.0f} s", flush=True)
            bad += bool(unexpected or not outcomes) and kind == "sordini"
            if outcomes:
                rows[name, kind] = {word: str(outcomes.count(word)) for word in SUITE_OUTCOMES}
    if arguments.write:
        with exclusively(Table.page):
            table = Table({1: "suites", 3: "suites of three nodes"}[arguments.nodes], "suite", SUITE_OUTCOMES)
            table.rows |= rows
            table.write(SUITES)
    return bad


def scenario_ids(nodes, logins):
    """The first column of the tables in scenarios.md: the one list. Its last sections name those for several nodes, and those for logins."""
    single, rest = (HERE / "scenarios.md").read_text().split("\n## Three nodes\n")
    several, last = rest.split("\n## Logins\n")
    ids = re.findall(r"^\| `([a-z0-9-]+)` \|", last if logins else single, re.MULTILINE)
    return ids if nodes == 1 or logins else [known(named, ids) for named in re.findall(r"`([a-z0-9-]+)`", several)]


class Table:
    """A table of results.md between two markers, with a column for each outcome.

    A scenario or a suite has a row for each broker that it was run with, or one for both if their outcomes are the same and
    nothing fails. What was never run is therefore absent. What was not run this time stays as it was.
    """

    page = HERE / "results.md"

    def __init__(self, name, subject, outcomes):
        self.marks = f"<!-- {name} -->\n", f"<!-- end of {name} -->\n"
        self.subject, self.outcomes = subject, outcomes
        self.rows = {}  # (scenario or suite, kind of broker) -> outcome -> cell
        _, table, _ = self.split_page()
        for line in table.splitlines()[2:]:
            row, broker, *cells = (cell.strip() for cell in line[1:-1].split("|"))
            for kind, title in BROKERS.items():
                if broker in (title, "both"):
                    self.rows[row, kind] = dict(zip(outcomes, cells))

    def split_page(self):
        """The text before the table, the table, and the text after it."""
        text = self.page.read_text()
        start, end = text.index(self.marks[0]) + len(self.marks[0]), text.index(self.marks[1])
        return text[:start], text[start:end], text[end:]

    def move_client(self, scenario, kind, client, outcome):
        """Names the client under this outcome, and under no other."""
        cells = self.rows.setdefault((scenario, kind), dict.fromkeys(self.outcomes, ""))
        for column, cell in cells.items():
            others = set(cell.split(", ")) - {"", client}
            cells[column] = ", ".join(sorted(others | {client} if column == outcome else others))

    def write(self, order):
        header = [self.subject, "broker", *self.outcomes.values()]
        lines = ["| " + " | ".join(header) + " |\n", "|---" * len(header) + "|\n"]
        for row in order:
            run = {title: self.rows[row, kind] for kind, title in BROKERS.items() if (row, kind) in self.rows}
            ours = self.rows.get((row, "sordini"))
            # An equal number of failures can be those of different tests.
            if ours and ours["FAIL"] in ("", "0") and ours == self.rows.get((row, "kafka")):
                run = {"both": ours}
            lines += ["| " + " | ".join([row, broker, *cells.values()]) + " |\n" for broker, cells in run.items()]
        before, _, after = self.split_page()
        self.page.write_text(before + "".join(lines) + after)


def run_scenarios(arguments, kinds):
    ids = scenario_ids(arguments.nodes, arguments.logins)
    clients = LOGIN_CLIENTS if arguments.logins else CLIENTS
    chosen = [known(scenario, ids) for scenario in arguments.scenario or ids]
    title = "logins" if arguments.logins else {1: "scenarios", 3: "scenarios of three nodes"}[arguments.nodes]
    outcomes = []
    bad = 0
    for name in [known(name, sorted({*clients, "kafkajs"})) for name in arguments.client or clients]:
        why = prepare(HERE / name / "client")
        if why:
            outcome = "FAIL" if arguments.ci else "SKIP"
            bad += arguments.ci
            print(f"* {name} {outcome} {why}", flush=True)
            continue
        for kind in kinds:
            began = time.monotonic()
            try:
                for scenario, outcome, detail, seconds in run_client(kind, name, chosen, arguments.nodes, arguments.keep):
                    bad += outcome == "FAIL" and kind == "sordini"
                    print(f"{scenario} {name} {kind} {outcome} {seconds:.1f}s {detail}", flush=True)
                    if outcome != "SKIP":
                        outcomes.append((scenario, kind, name, outcome))
            except Failure as failure:
                bad += 1
                print(f"* {name} {kind} FAIL {failure}", flush=True)
            print(f"# {name} {kind}: {time.monotonic() - began:.0f} s", flush=True)
    if arguments.write:
        with exclusively(Table.page):
            table = Table(title, "scenario", SCENARIO_OUTCOMES)
            for outcome in outcomes:
                table.move_client(*outcome)
            table.write(ids)
    return bad


def known(name, names):
    if name not in names:
        raise Failure(f"{name} is none of: {' '.join(names)}")
    return name


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--broker", choices=["sordini", "kafka", "both"], default="sordini")
    parser.add_argument("--client", action="append")
    parser.add_argument("--scenario", action="append")
    parser.add_argument("--suite", action="append")
    parser.add_argument("--logins", action="store_true")
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1)
    parser.add_argument("--ci", action="store_true")
    parser.add_argument("--write", action="store_true")
    parser.add_argument("--keep", action="store_true")
    arguments = parser.parse_args()
    kinds = ["kafka", "sordini"] if arguments.broker == "both" else [arguments.broker]
    os.environ["KAFKA_FORMAT"] = SCRAM
    for script in (HERE / "talk" / "certificates", *(HERE / kind / "broker" for kind in kinds)):
        why = prepare(script)
        if why:
            raise Failure(why)
    bad = run_suites(arguments, kinds) if arguments.suite else run_scenarios(arguments, kinds)
    if bad:
        print(f"# {bad} failed")
    return min(bad, 1)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failure as failure:
        sys.exit(f"run: {failure}")
