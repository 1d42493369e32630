// A KafkaJS group consumer. ../driver.py describes the arguments and the output.
import process from "node:process";
import { Kafka } from "kafkajs";

const [bootstrap, groupId, topics] = process.argv.slice(2);
const consumer = new Kafka({ brokers: bootstrap.split(",") }).consumer({ groupId });

/** @param {import("kafkajs").EachMessagePayload} payload */
async function eachMessage({ message }) {
  process.stdout.write(`${message.value}\n`);
}

process.once("SIGTERM", () => consumer.disconnect().then(() => process.exit()));
await consumer.connect();
await consumer.subscribe({ topics: topics.split(",") });
await consumer.run({ eachMessage });
