// Writes each line of the input to the topic `t`, and prints it when it is acknowledged.
import process from "node:process";
import { createInterface } from "node:readline";
import kafkajs from "kafkajs";

const [servers, timeout] = process.argv.slice(2);
const kafka = new kafkajs.Kafka({ brokers: servers.split(","), requestTimeout: Number(timeout), logLevel: kafkajs.logLevel.NOTHING });
// KafkaJS keeps its metadata after a timeout, and would retry a frozen leader for five minutes.
const producer = kafka.producer({ metadataMaxAge: Number(timeout), retry: { retries: 20, maxRetryTime: 1000 } });
await producer.connect();
for await (const value of createInterface({ input: process.stdin })) {
  await producer.send({ topic: "t", messages: [{ value }] });
  process.stdout.write(`${value}\n`);
}
await producer.disconnect();
