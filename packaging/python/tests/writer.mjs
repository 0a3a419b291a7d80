// Writes each line of the input to the topic `t`, and prints it when it is acknowledged.
import process from "node:process";
import { createInterface } from "node:readline";
import kafkajs from "kafkajs";

const [servers, timeout] = process.argv.slice(2);
const brokers = servers.split(",");
const settings = { requestTimeout: Number(timeout), retry: { retries: 0 }, logLevel: kafkajs.logLevel.NOTHING };
let producer;
for await (const value of createInterface({ input: process.stdin })) {
  do {
    try {
      if (!producer) {
        producer = new kafkajs.Kafka({ ...settings, brokers: [brokers[0]] }).producer();
        await producer.connect();
      }
      await producer.send({ topic: "t", messages: [{ value }] });
    } catch {
      // KafkaJS keeps its connection to a frozen broker, and may request all metadata there.
      producer = undefined;
      brokers.push(...brokers.splice(0, 1));
    }
  } while (!producer);
  process.stdout.write(`${value}\n`);
}
process.exit();
