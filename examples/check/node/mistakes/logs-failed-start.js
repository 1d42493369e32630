// Mistake: if no broker is up at its start, it logs the error and lives on without a consumer.

import console from "node:console";
import process from "node:process";
import { setInterval } from "node:timers";
import { Kafka } from "kafkajs";

const kafka = new Kafka({ brokers: (process.env.KAFKA_BOOTSTRAP_SERVERS ?? "").split(",") });
const consumer = kafka.consumer({ groupId: "billing" });
const producer = kafka.producer();
consumer.on(consumer.events.CRASH, () => process.exit(1));

/** @returns {Promise<void>} */
async function run() {
  await producer.connect();
  await consumer.connect();
  await consumer.subscribe({ topics: ["in"], fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ message: { key, value } }) => {
      await producer.send({ topic: "out", messages: [{ key, value }] });
    },
  });
}

// This stands for the rest of the service, such as an HTTP server.
setInterval(() => console.log("alive"), 60_000);

run().catch(console.error);
