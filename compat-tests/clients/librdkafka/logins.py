"""librdkafka's scenarios with logins and TLS: with what is right a record goes to the topic and comes back, with what is wrong nobody gets in."""

import os

from confluent_kafka import KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient
from scenarios import consume, values
from talk import eventually, same, scenario, unsigned_token

CERTIFICATES = os.environ["CERTIFICATES"]


def connect(listener, authority="ca", **config):
    return {"bootstrap.servers": os.environ[listener], "security.protocol": listener,
            "ssl.ca.location": f"{CERTIFICATES}/{authority}.pem"} | {key.replace("_", "."): value for key, value in config.items()}


def works_with(topic, config):
    offsets = []
    producer = Producer(config)
    producer.produce(topic, b"in", on_delivery=lambda _, message: offsets.append(message.offset()))
    producer.flush(30)
    same(values(consume(topic, start=offsets[0], **config)), [b"in"])


def refused(config, wanted=None):
    """What the client says of a connection, once it says what is wanted."""
    said = []
    admin = AdminClient(config | {"error_cb": said.append})

    def told():
        admin.poll(0.1)
        matching = [error.str() for error in said if error.code() == wanted]
        same(bool(matching), True)
        return matching[0]

    try:
        admin.list_topics(timeout=1)
        raise AssertionError("not refused")
    except KafkaException:
        return wanted and eventually(told)


def password(topic, mechanism, user, secret, refusal):
    for listener in ("SASL_PLAINTEXT", "SASL_SSL"):
        works_with(topic, connect(listener, sasl_mechanism=mechanism, sasl_username=user, sasl_password=secret))
        for wrong in (user, "wrong"), ("nobody", secret):
            seen = refused(connect(listener, sasl_mechanism=mechanism, sasl_username=wrong[0], sasl_password=wrong[1]), KafkaError._AUTHENTICATION)
            same(refusal in seen or seen, True)


@scenario
def login_plain(topic):
    password(topic, "PLAIN", "adminplain", "admin-secret", "Authentication failed: Invalid username or password")


@scenario
def login_scram_256(topic):
    password(topic, "SCRAM-SHA-256", "adminscram256", "admin-secret-256", "due to invalid credentials with SASL mechanism SCRAM-SHA-256")


@scenario
def login_scram_512(topic):
    password(topic, "SCRAM-SHA-512", "adminscram512", "admin-secret-512", "due to invalid credentials with SASL mechanism SCRAM-SHA-512")


@scenario
def login_oauthbearer(topic):
    for listener in ("SASL_PLAINTEXT", "SASL_SSL"):
        config = connect(listener, sasl_mechanism="OAUTHBEARER")
        works_with(topic, config | {"oauth_cb": lambda _: unsigned_token(300)})
        refused(config | {"oauth_cb": lambda _: (unsigned_token(-300)[0], unsigned_token(300)[1])}, KafkaError._AUTHENTICATION)


@scenario
def login_certificate(topic):
    own = {"ssl.certificate.location": f"{CERTIFICATES}/client.crt", "ssl.key.location": f"{CERTIFICATES}/client.key"}
    works_with(topic, connect("SSL") | own)
    refused(connect("SSL"))
    refused(connect("SSL", "stranger") | own, KafkaError._SSL)
