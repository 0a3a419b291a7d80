"""confluent-kafka with its three serializers. It has the commands that ../broker.py lists, and these:

    write TOPIC FORMAT KEY=VALUE...   with these settings of the serializer, whose values are JSON or `header`
    encode TOPIC FORMAT               prints the record that `write` would send, in hexadecimal
    send TOPIC HEX...                 sends these values in one batch, and prints "ok" or the error for each
"""

import importlib
import json
import os
import pathlib
import sys
from typing import Any

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format

# protoc generates the module when the client is installed.
Order = importlib.import_module("order_pb2").Order
ORDERS = pathlib.Path(os.environ["ORDERS"])
EXAMPLE = json.loads((ORDERS / "example.json").read_bytes())
KAFKA: dict[str, Any] = {"bootstrap.servers": os.environ["BOOTSTRAP"]}
TIMEOUT_S = 60


def main() -> None:
    for line in sys.stdin:
        try:
            response = execute(*line.split())
        except SchemaRegistryError as error:
            response = error.error_code
        print(json.dumps(response), flush=True)


def execute(command: str, topic: str, *words: str) -> object:
    # A new client for each command, so that its cache hides no request.
    registry = SchemaRegistryClient({"url": os.environ["REGISTRY"]})
    match command:
        case "write":
            settings = {key: setting(value) for key, value in (word.split("=") for word in words[1:])}
            return send(topic, [encode(registry, topic, words[0], settings)])[0]
        case "encode":
            return encode(registry, topic, words[0], {})[0].hex()
        case "send":
            return send(topic, [(bytes.fromhex(word), []) for word in words])
        case "read":
            return [decode(registry, message, words[0]) for message in receive(topic, int(words[1]))]
    raise ValueError(f"unknown command {command}")


def setting(text: str) -> object:
    return header_schema_id_serializer if text == "header" else json.loads(text)


def encode(registry: SchemaRegistryClient, topic: str, form: str, settings: dict[str, object]) -> tuple[bytes, Any]:
    """Returns the value and the headers of a record."""
    context = SerializationContext(topic, MessageField.VALUE, [])
    if form == "PROTOBUF":
        value = ProtobufSerializer(Order, registry, settings)(json_format.ParseDict(EXAMPLE, Order()), context)
    elif form == "AVRO":
        value = AvroSerializer(registry, order_schema(registry, form, "avsc", "shop.Customer"), conf=settings)(EXAMPLE, context)
    else:
        value = JSONSerializer(order_schema(registry, form, "json", "customer.json"), registry, conf=settings)(EXAMPLE, context)
    assert value
    return value, context.headers


def order_schema(registry: SchemaRegistryClient, form: str, extension: str, reference: str) -> Schema:
    """Only the serializer for Protobuf registers references by itself."""
    subject = f"customer.{extension}"
    customer = registry.register_schema_full_response(subject, Schema((ORDERS / subject).read_text(), form))
    return Schema((ORDERS / f"order.{extension}").read_text(), form, [SchemaReference(reference, subject, customer.version)])


def decode(registry: SchemaRegistryClient, message: Message, form: str) -> object:
    context = SerializationContext(str(message.topic()), MessageField.VALUE, message.headers())
    if form == "PROTOBUF":
        return json_format.MessageToDict(ProtobufDeserializer(Order, {}, registry)(message.value(), context))
    if form == "AVRO":
        return AvroDeserializer(registry)(message.value(), context)
    return JSONDeserializer(None, schema_registry_client=registry)(message.value(), context)


def send(topic: str, records: list[tuple[bytes, Any]]) -> list[str]:
    outcomes = []

    def delivered(error: KafkaError | None, _: Message) -> None:
        outcomes.append(error.name() if error else "ok")

    # The batch leaves when it has all records, and no sooner.
    producer = Producer(KAFKA | {"batch.num.messages": len(records), "linger.ms": 10_000})
    producer.list_topics(topic, TIMEOUT_S)
    for value, headers in records:
        producer.produce(topic, value, partition=0, headers=headers, on_delivery=delivered)
    if producer.flush(TIMEOUT_S):
        raise TimeoutError(f"no response to a write to {topic}")
    return outcomes


def receive(topic: str, count: int) -> list[Message]:
    consumer = Consumer(KAFKA | {"group.id": "unused", "enable.auto.commit": False, "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition(topic, 0, 0)])
    messages = consumer.consume(count, TIMEOUT_S)
    consumer.close()
    return messages


if __name__ == "__main__":
    main()
