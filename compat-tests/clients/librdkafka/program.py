"""The whole program: what the scenario files define, answered."""

import groups  # noqa: F401
import logins  # noqa: F401
import scenarios  # noqa: F401
import shares  # noqa: F401
import transactions  # noqa: F401
from talk import answer_scenarios

answer_scenarios({
    "api-versions": "not in its interface",
    "group-migrate": "Java does it",
    "group-lag": "it has no such call; kafka-tools does it",
    "group-offsets-topic": "kafka-tools does it",
    "login-delegation-token": "its SCRAM cannot say that the password is a token",
    "share-admin": "not in its interface",
    "streams-group": "Kafka Streams is Java",
    "txn-admin": "not in its binding",
    "txn-streams": "Kafka Streams is Java",
}, skipped={
    "login-gssapi": "the Python package is built without Kerberos; kcat does it",
})
