// Confluent's serializers for Node, on KafkaJS. The program has the commands that ../broker.py lists. After an error it exits.

import assert from "node:assert";
import { readFileSync } from "node:fs";
import process from "node:process";
import { createInterface } from "node:readline";

import { createFileRegistry, createMutableRegistry, fromBinary, fromJson, toJson } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import confluent from "@confluentinc/schemaregistry";
import kafkajs from "kafkajs";

const { VALUE } = confluent.SerdeType;
const kafka = new kafkajs.Kafka({ brokers: [variable("BOOTSTRAP")], logLevel: kafkajs.logLevel.NOTHING });
const example = JSON.parse(file("example.json"));
const descriptors = createFileRegistry(fromBinary(FileDescriptorSetSchema, readFileSync(variable("DESCRIPTORS"))));
const Order = descriptors.getMessage("shop.Order") ?? assert.fail("no message shop.Order");

for await (const line of createInterface({ input: process.stdin })) {
  const [command, topic, format, count] = line.split(" ");
  assert(command === "write" || command === "read", `unknown command ${command}`);
  // A new client for each command, so that its cache hides no request.
  const registry = new confluent.SchemaRegistryClient({ baseURLs: [variable("REGISTRY")] });
  const response = command === "write" ? await write(registry, topic, format) : await read(registry, topic, format, Number(count));
  process.stdout.write(`${JSON.stringify(response)}\n`);
}

/**
 * @param {confluent.Client} registry
 * @param {string} topic
 * @param {string} format
 */
async function write(registry, topic, format) {
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic, messages: [{ value: await encode(registry, topic, format) }] });
  await producer.disconnect();
  return "ok";
}

/**
 * @param {confluent.Client} registry
 * @param {string} topic
 * @param {string} schemaType
 */
async function encode(registry, topic, schemaType) {
  if (schemaType === "PROTOBUF") {
    const settings = { autoRegisterSchemas: true, registry: createMutableRegistry(descriptors) };
    return new confluent.ProtobufSerializer(registry, VALUE, settings).serialize(topic, fromJson(Order, example));
  }
  // The other two serializers would guess a schema from the value.
  const [extension, name, Serializer] = schemaType === "AVRO"
    ? ["avsc", "shop.Customer", confluent.AvroSerializer]
    : ["json", "customer.json", confluent.JsonSerializer];
  const subject = `customer.${extension}`;
  const { version } = await registry.registerFullResponse(subject, { schemaType, schema: file(subject) }, false);
  assert(version);
  const order = { schemaType, schema: file(`order.${extension}`), references: [{ name, subject, version }] };
  const useSchemaId = await registry.register(`${topic}-value`, order, false);
  return new Serializer(registry, VALUE, { useSchemaId, validate: true }).serialize(topic, example);
}

/**
 * @param {confluent.Client} registry
 * @param {string} topic
 * @param {string} format
 * @param {number} count
 */
async function read(registry, topic, format, count) {
  const consumer = kafka.consumer({ groupId: `node-${topic}`, maxWaitTimeInMs: 10 });
  await consumer.subscribe({ topic, fromBeginning: true });
  /** @type {kafkajs.KafkaMessage[]} */
  const messages = [];
  await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, (event) => reject(event.payload.error));
    consumer.run({
      autoCommit: false,
      eachMessage: async ({ message }) => {
        if (messages.push(message) === count) resolve(undefined);
      },
    });
  });
  await consumer.disconnect();
  return Promise.all(messages.slice(0, count).map((message) => decode(registry, topic, format, message)));
}

/**
 * @param {confluent.Client} registry
 * @param {string} topic
 * @param {string} format
 * @param {kafkajs.KafkaMessage} message
 */
async function decode(registry, topic, format, { value, headers }) {
  assert(value);
  if (format === "PROTOBUF") {
    return toJson(Order, await new confluent.ProtobufDeserializer(registry, VALUE, {}).deserialize(topic, value, headers));
  }
  const Deserializer = format === "AVRO" ? confluent.AvroDeserializer : confluent.JsonDeserializer;
  return new Deserializer(registry, VALUE, { validate: true }).deserialize(topic, value, headers);
}

/** @param {string} name */
function file(name) {
  return readFileSync(`${variable("ORDERS")}/${name}`, "utf8");
}

/** @param {string} name */
function variable(name) {
  return process.env[name] ?? assert.fail(`${name} is not set`);
}
