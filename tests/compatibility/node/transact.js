// A transactional KafkaJS producer. transactions.py describes the arguments and the commands.
import { randomUUID } from "node:crypto";
import process from "node:process";
import { createInterface } from "node:readline";
import { Kafka } from "kafkajs";

const PARTITIONS = [0, 1, 2];
const [bootstrap, topic] = process.argv.slice(2);
const kafka = new Kafka({ brokers: bootstrap.split(",") });
const producer = kafka.producer({ transactionalId: topic, idempotent: true, maxInFlightRequests: 1 });
/** @type {import("kafkajs").Transaction} */
let transaction;

/** @param {string} last */
async function read(last) {
  const consumer = kafka.consumer({ groupId: randomUUID(), maxWaitTimeInMs: 500 });
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  /** @type {string[]} */
  const values = [];
  await new Promise((resolve, reject) => {
    /** @param {import("kafkajs").EachMessagePayload} payload */
    async function eachMessage({ message }) {
      values.push(String(message.value));
      if (values.filter((value) => value === last).length === PARTITIONS.length) {
        resolve(undefined);
      }
    }
    consumer.run({ eachMessage }).catch(reject);
  });
  await consumer.disconnect();
  return values.join(" ");
}

/** @type {Record<string, (argument: string) => Promise<string | void>>} */
const commands = {
  async begin() {
    transaction = await producer.transaction();
  },
  async send(value) {
    await transaction.send({ topic, messages: PARTITIONS.map((partition) => ({ partition, value })) });
  },
  async offset(offset) {
    const topics = [{ topic, partitions: [{ partition: 0, offset }] }];
    await transaction.sendOffsets({ consumerGroupId: topic, topics });
  },
  commit: () => transaction.commit(),
  abort: () => transaction.abort(),
  read,
};

await producer.connect();
for await (const line of createInterface({ input: process.stdin })) {
  const [command, argument] = line.split(" ");
  try {
    process.stdout.write(`ok ${(await commands[command](argument)) ?? ""}\n`);
  } catch (error) {
    process.stdout.write(`error ${error}\n`);
  }
}
