// Writes ten orders, and fails unless the cluster acknowledges them all.
import console from "node:console";
import process from "node:process";
import { Kafka, logLevel, Partitioners } from "kafkajs";

const kafka = new Kafka({
  brokers: (process.env.KAFKA_BOOTSTRAP_SERVERS ?? "localhost:9092").split(","),
  // By default the client waits 30 s for a frozen broker.
  requestTimeout: 5000,
  logLevel: logLevel.ERROR,
});
const producer = kafka.producer({
  // Off by default. Without it, a retry can write a record twice.
  idempotent: true,
  maxInFlightRequests: 1,
  // Gives a key the same partition as the Java client does.
  createPartitioner: Partitioners.DefaultPartitioner,
});

/** @type {import("kafkajs").Message[]} */
const messages = Array.from({ length: 10 }, (_, number) => ({ key: `customer-${number}`, value: `order ${number} from node` }));

await producer.connect();
try {
  // -1 is acks=all.
  await producer.send({ topic: "orders", acks: -1, messages });
  console.log("wrote 10 orders");
} finally {
  await producer.disconnect();
}
