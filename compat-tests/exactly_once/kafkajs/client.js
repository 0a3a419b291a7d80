// The client with KafkaJS. ../judge/clients.go describes its input, its records and its reports.

import { Buffer } from "node:buffer";
import console from "node:console";
import { EventEmitter, once } from "node:events";
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import kafkajs from "kafkajs";

const PARTITIONS = [0, 1, 2, 3];
// A consumer that restarts gets a new member id, and its group then waits for the old session, which would last 30 s.
const SESSION_TIMEOUT_MS = 6000;
// A consumer sends no heartbeats while it waits for a fetch, which would take up to 5 s.
const FETCH_WAIT_MS = 500;
const [group, ...applications] = process.argv.slice(2);
const topics = [`${group}.0`];
const changes = new EventEmitter();
let stopping = false;

const kafka = new kafkajs.Kafka({
  brokers: String(process.env.BOOTSTRAP).split(","),
  // KafkaJS would give up after five retries. Its backoff doubles, and would grow to 30 s.
  retry: { retries: 1000, maxRetryTime: 1000 },
  logLevel: process.env.TRACE ? kafkajs.logLevel.DEBUG : kafkajs.logLevel.WARN,
  logCreator: () => (entry) => console.error(JSON.stringify(entry.log)),
});

/** @param {number} index @param {string} application */
async function run(index, application) {
  const [workload, name, pauseMs] = application.split(" ");
  let producer = await newProducer(workload, name);
  for (let round = 0; !stopping; round++) {
    const records = [...new Set([topics[0], topics[topics.length - 1]])].flatMap((topic) =>
      PARTITIONS.map((partition) => ({
        topic,
        acks: workload === "acks-1" ? 1 : -1,
        messages: [{ partition, value: encode(index, round, partition) }],
      })),
    );
    if (workload !== "offsets") {
      await send(producer, records);
      report("ended", index, records.length);
    } else if (!(await transact(producer, name, index, round, records))) {
      await producer.disconnect();
      producer = await newProducer(workload, name);
    }
    await sleep(Number(pauseMs));
  }
  report("stopped", index);
}

/**
 * Returns whether the producer can go on. KafkaJS does not retry its requests to a transaction coordinator.
 * @param {kafkajs.Producer} producer @param {string} name @param {number} index @param {number} round
 * @param {kafkajs.ProducerRecord[]} records
 */
async function transact(producer, name, index, round, records) {
  const commits = round % 4 !== 3;
  let outcome = ["failed", index];
  try {
    const transaction = await producer.transaction();
    await send(transaction, records);
    const partitions = [{ partition: 0, offset: `${round}` }];
    await transaction.sendOffsets({ consumerGroupId: name, topics: [{ topic: topics[0], partitions }] });
    outcome = commits ? ["in-doubt", index, records.length] : outcome;
    await (commits ? transaction.commit() : transaction.abort());
    report("ended", index, commits ? records.length : 0);
    return true;
  } catch (error) {
    if (!isTransient(error)) {
      throw error;
    }
    console.error(`${name} is replaced after transaction ${round}: ${error}`);
    report(...outcome);
    return false;
  }
}

/**
 * KafkaJS also calls it permanent if no broker responds to FindCoordinator, or if a retry limit that has no setting is reached.
 * @param {unknown} error @returns {boolean}
 */
function isTransient(error) {
  return (
    error instanceof kafkajs.KafkaJSError &&
    (error.retriable || error.name === "KafkaJSGroupCoordinatorNotFound" || isTransient(error.cause))
  );
}

/**
 * Sends each record by a call of its own. When KafkaJS retries a call, it skips the brokers that have already responded, and so drops
 * the records of a partition whose leader has moved to one of them.
 * @param {kafkajs.Producer | kafkajs.Transaction} sender @param {kafkajs.ProducerRecord[]} records
 */
async function send(sender, records) {
  await Promise.all(records.map((record) => sender.send(record)));
}

/** @param {string} workload @param {string} name @returns {Promise<kafkajs.Producer>} */
async function newProducer(workload, name) {
  const producer = kafka.producer({
    idempotent: workload !== "acks-1",
    transactionalId: workload === "offsets" ? name : undefined,
    createPartitioner: kafkajs.Partitioners.DefaultPartitioner,
  });
  try {
    await producer.connect();
    return producer;
  } catch (error) {
    // `connect` sends a transactional producer's first request to its coordinator.
    if (workload !== "offsets" || !isTransient(error)) {
      throw error;
    }
    console.error(`${name} cannot start yet: ${error}`);
    await producer.disconnect();
    await sleep(100);
    return newProducer(workload, name);
  }
}

/** @param {number} index @param {number} transaction @param {number} number */
function encode(index, transaction, number) {
  const value = Buffer.alloc(9, index);
  value.writeUInt32BE(transaction, 1);
  value.writeUInt32BE(number, 5);
  return value;
}

/** Starts another consumer for each new topic, because a running one cannot subscribe. */
async function consume() {
  for (;;) {
    const changed = once(changes, "topic");
    const member = await startConsumer(group, [...topics], ({ topic, partition, message }) =>
      report("consumed", topic, partition, message.offset, Number(message.offset) + 1),
    );
    await changed;
    await member.disconnect();
  }
}

/** @param {string} groupId @param {string[]} topics @param {(payload: kafkajs.EachMessagePayload) => void} take */
async function startConsumer(groupId, topics, take) {
  const consumer = kafka.consumer({ groupId, sessionTimeout: SESSION_TIMEOUT_MS, maxWaitTimeInMs: FETCH_WAIT_MS });
  const run = () => consumer.run({ eachMessage: async (payload) => take(payload) });
  // KafkaJS restarts a consumer by itself after a retriable error, but not if no broker has named the group's coordinator.
  consumer.on(consumer.events.CRASH, ({ payload: { restart, error } }) => {
    if (!restart) {
      const lacksCoordinator = error.message === "Failed to find group coordinator";
      (lacksCoordinator ? sleep(100).then(consumer.connect).then(run) : Promise.reject(error)).catch(fatal(groupId));
    }
  });
  await consumer.connect();
  await subscribe(consumer, topics);
  await run();
  return consumer;
}

/**
 * KafkaJS throws if a broker does not know a new topic yet.
 * @param {kafkajs.Consumer} consumer @param {string[]} topics @returns {Promise<void>}
 */
function subscribe(consumer, topics) {
  return consumer.subscribe({ topics, fromBeginning: true }).catch(async (error) => {
    if (error.type !== "UNKNOWN_TOPIC_OR_PARTITION") {
      throw error;
    }
    await sleep(100);
    return subscribe(consumer, topics);
  });
}

async function writeAfterRefusals() {
  const producer = await newProducer("idempotent", "sender");
  const write = (/** @type {kafkajs.Message} */ message) => producer.send({ topic: "strict", messages: [message] });
  for (const refused of [{ partition: 0, key: "key", value: Buffer.alloc(50_000) }, { partition: 1, value: "no key" }]) {
    await write(refused).then(() => fatal("a first record")(`partition ${refused.partition} has accepted it`), console.error);
    for (let later = 0; later < 3; later++) {
      await write({ partition: refused.partition, key: "key", value: "later" }).catch(fatal("a record after a refused one"));
    }
  }
  await producer.disconnect();
  report("done");
}

/** KafkaJS reads only in a group, so each reading has a new one. @param {number} end */
async function readCompacted(end) {
  const progress = new EventEmitter();
  const finished = once(progress, "end");
  const reader = await startConsumer(`${group}-reader-${Date.now()}`, ["compacted"], ({ message }) =>
    Number(message.offset) < end ? report("read", message.offset, message.value) : progress.emit("end"),
  );
  await finished;
  await reader.disconnect();
  report("done");
}

/** @param {unknown[]} words */
function report(...words) {
  process.stdout.write(`${words.join(" ")}\n`);
}

/** Returns a handler that fails the run. @param {string} name */
function fatal(name) {
  return (/** @type {unknown} */ error) => {
    console.error(error);
    report(`fatal error of ${name}: ${error}`);
    process.exit(1);
  };
}

applications.forEach((application, index) => run(index, application).catch(fatal(application)));
consume().catch(fatal("member-1"));
consume().catch(fatal("member-2"));
for await (const line of createInterface({ input: process.stdin })) {
  const [command, argument] = line.split(" ");
  if (command === "topic") {
    topics.push(argument);
    changes.emit("topic");
  } else if (command === "refusal") {
    await writeAfterRefusals();
  } else if (command === "read") {
    await readCompacted(Number(argument));
  }
}
stopping = true;
