"""kafka-python's scenarios with logins and TLS: with what is right a record goes to the topic and comes back, with what is wrong nobody gets in."""

import os

from kafka.admin import KafkaAdminClient
from kafka.errors import KafkaError
from kafka.net.sasl.oauth import AbstractTokenProvider
from scenarios import consume, produce
from talk import same, scenario, unsigned_token

CERTIFICATES = os.environ["CERTIFICATES"]


def connect(listener, authority="ca", **config):
    trust = {"ssl_cafile": f"{CERTIFICATES}/{authority}.pem"} if listener.endswith("SSL") else {}
    return {"bootstrap_servers": os.environ[listener], "security_protocol": listener} | trust | config


def works_with(topic, config):
    offset = produce(topic, [b"in"], **config)[0]
    same([record.value for record in consume(topic, 1, start=offset, **config)], [b"in"])


def refused(config):
    try:
        KafkaAdminClient(**config, bootstrap_timeout_ms=3000).list_topics()
    except KafkaError as refusal:
        return f"{type(refusal).__name__}: {refusal}"
    raise AssertionError("not refused")


def password(topic, mechanism, user, secret):
    for listener in ("SASL_PLAINTEXT", "SASL_SSL"):
        login = lambda name, word: connect(listener, sasl_mechanism=mechanism, sasl_plain_username=name, sasl_plain_password=word)
        works_with(topic, login(user, secret))
        refused(login(user, "wrong"))
        refused(login("nobody", secret))


@scenario
def login_plain(topic):
    password(topic, "PLAIN", "adminplain", "admin-secret")


@scenario
def login_scram_256(topic):
    password(topic, "SCRAM-SHA-256", "adminscram256", "admin-secret-256")


@scenario
def login_scram_512(topic):
    password(topic, "SCRAM-SHA-512", "adminscram512", "admin-secret-512")


class Token(AbstractTokenProvider):
    def __init__(self, seconds):
        super().__init__()
        self.seconds = seconds

    def token(self):
        return unsigned_token(self.seconds)[0]


@scenario
def login_oauthbearer(topic):
    for listener in ("SASL_PLAINTEXT", "SASL_SSL"):
        works_with(topic, connect(listener, sasl_mechanism="OAUTHBEARER", sasl_oauth_token_provider=Token(300)))
        refused(connect(listener, sasl_mechanism="OAUTHBEARER", sasl_oauth_token_provider=Token(-300)))


@scenario
def login_certificate(topic):
    own = {"ssl_certfile": f"{CERTIFICATES}/client.crt", "ssl_keyfile": f"{CERTIFICATES}/client.key"}
    works_with(topic, connect("SSL", **own))
    refused(connect("SSL"))
    refused(connect("SSL", "stranger", **own))
