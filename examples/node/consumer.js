// Prints each order at least once, until none has arrived for ten seconds.
import console from "node:console";
import process from "node:process";
import { setTimeout } from "node:timers";
import { Kafka, logLevel } from "kafkajs";

const IDLE_TIMEOUT_MS = 10_000;

const kafka = new Kafka({
  brokers: (process.env.KAFKA_BOOTSTRAP_SERVERS ?? "localhost:9092").split(","),
  // By default the client waits 30 s for a frozen broker.
  requestTimeout: 5000,
  logLevel: logLevel.ERROR,
});
// The wait of a fetch must stay below the request timeout.
const consumer = kafka.consumer({ groupId: "node-readers", readUncommitted: false, maxWaitTimeInMs: 500 });
consumer.on(consumer.events.CRASH, ({ payload }) => {
  if (!payload.restart) process.exitCode = 1;
});

await consumer.connect();
await consumer.subscribe({ topics: ["orders"], fromBeginning: true });
const idle = setTimeout(() => consumer.disconnect(), IDLE_TIMEOUT_MS);
await consumer.run({
  /**
   * The client commits an offset only after this has returned, so a crash repeats orders and loses none.
   * @param {import("kafkajs").EachMessagePayload} payload
   */
  async eachMessage({ message }) {
    console.log(`${message.key}: ${message.value}`);
    idle.refresh();
  },
});
