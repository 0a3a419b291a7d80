"""The brokers of the scenarios and the suites. Both programs get the same server.properties."""

import contextlib
import itertools
import os
import pathlib
import signal
import subprocess
import tempfile
import time
from unittest import mock

from harness import CACHE, TESTS
from harness.checks import Failure
from harness.commands import prepare
from harness.nodes import KAFKA_ALONE, Node, start, stop, voters
from harness.ports import free_port, free_ports, listens

# Short sessions and heartbeats shorten the scenarios of groups.
SETTINGS = KAFKA_ALONE | {
    "offsets.topic.num.partitions": "4",
    "group.initial.rebalance.delay.ms": "0",
    "group.streams.initial.rebalance.delay.ms": "0",
    "log.cleaner.backoff.ms": "1000",
} | {
    f"group.{kind}.{bound}{name}": value
    for kind in ("consumer", "share", "streams")
    for name, value in (("heartbeat.interval.ms", "1000"), ("session.timeout.ms", "6000"))
    for bound in ("", "min.")
}
# Clients log in at these listeners, by a password or a certificate. Each node fills in its own ports.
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
SCRAM = " ".join(f"--add-scram SCRAM-SHA-{bits}=[name=adminscram{bits},password=admin-secret-{bits}]" for bits in (256, 512))
# A cluster of three has these settings in addition.
REPLICATED = {
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
    "share.coordinator.state.topic.replication.factor": "3",
    "share.coordinator.state.topic.min.isr": "2",
}


def start_brokers(processes: contextlib.ExitStack, directory: pathlib.Path, program: str, count: int,
                  settings: dict[str, str]) -> tuple[list[Node], dict[str, str]]:
    """Returns the nodes, and the variables that name the first one's listeners for logins.

    Among the settings, `node` and `port` are the id and the port of the first node.
    """
    prepare("harness/talk/certificates", f"harness/{program}/broker")
    settings = SETTINGS | LOGINS | (REPLICATED if count > 1 else {}) | settings
    pairs = free_ports(3 * count)
    first_id, pairs[0] = int(settings.pop("node", "1")), int(settings.pop("port", pairs[0]))
    # The tests of kafka-go want SASL_PLAINTEXT right behind PLAINTEXT.
    ports = [{"port": first, "sasl_port": first + 1, "controller_port": second, "ssl_port": second + 1, "sasl_ssl_port": third,
              "kerberos_port": third + 1} for first, second, third in itertools.batched(pairs, 3, strict=True)]
    nodes = [Node(processes, directory, node_id, port=own["port"], controller_port=own["controller_port"])
             for node_id, own in enumerate(ports, first_id)]
    for node, own in zip(nodes, ports, strict=True):
        filled = {key: value.format(**own) for key, value in settings.items()}
        node.configure({"inter.broker.listener.name": None, **voters(nodes), **filled})
    start(nodes, program, KAFKA_FORMAT=SCRAM)
    processes.callback(stop, nodes, signal.SIGTERM)
    addresses = {"SASL_PLAINTEXT": "127.0.0.1:{sasl_port}", "SSL": "127.0.0.1:{ssl_port}", "SASL_SSL": "127.0.0.1:{sasl_ssl_port}",
                 "KERBEROS": "localhost:{kerberos_port}"}
    return nodes, {name: address.format(**ports[0]) for name, address in addresses.items()}


def start_realm(processes: contextlib.ExitStack) -> dict[str, str]:
    """Runs a Kerberos realm, which brokers and clients find by the environment. Returns the settings of a broker in it."""
    prepare("harness/talk/realm")
    directory = processes.enter_context(tempfile.TemporaryDirectory(prefix="compat-realm-"))
    processes.enter_context(mock.patch.dict(
        os.environ, REALM=directory, KRB5_CONFIG=f"{directory}/krb5.conf", KRB5CCNAME=f"{directory}/tickets", KRB5RCACHEDIR=directory))
    port = free_port()
    center = processes.enter_context(
        subprocess.Popen([TESTS / "harness/talk/realm", str(port)], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True))
    processes.callback(center.kill)
    while not listens(center.pid, port):
        if center.poll() is not None:
            raise Failure(f"no Kerberos realm: {center.communicate()[1].strip()}")
        time.sleep(0.02)
    # Kerberos has a listener of its own, because a ticket names a host and the other listeners advertise an address.
    return {
        "listeners": LOGINS["listeners"] + ",KERBEROS://127.0.0.1:{kerberos_port}",
        "advertised.listeners": LOGINS["advertised.listeners"] + ",KERBEROS://localhost:{kerberos_port}",
        "listener.security.protocol.map": LOGINS["listener.security.protocol.map"] + ",KERBEROS:SASL_PLAINTEXT",
        "sasl.kerberos.service.name": "kafka",
        "listener.name.kerberos.sasl.enabled.mechanisms": "GSSAPI",
        "listener.name.kerberos.gssapi.sasl.jaas.config":
            "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true "
            f'keyTab="{directory}/kafka.keytab" principal="kafka/localhost@EXAMPLE.COM";',
    }
