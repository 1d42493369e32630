// At least once: each send() has the records of one key, so it goes to one partition.

import process from "node:process";
import { Kafka } from "kafkajs";

const kafka = new Kafka({ brokers: (process.env.KAFKA_BOOTSTRAP_SERVERS ?? "").split(",") });
const consumer = kafka.consumer({ groupId: "billing" });
const producer = kafka.producer();
consumer.on(consumer.events.CRASH, () => process.exit(1));

await Promise.all([consumer.connect(), producer.connect()]);
await consumer.subscribe({ topics: ["in"], fromBeginning: true });
await consumer.run({
  eachBatch: async ({ batch }) => {
    /** @type {Map<string | symbol, import("kafkajs").Message[]>} */
    const byKey = new Map();
    for (const { key, value } of batch.messages) {
      // Records without a key are spread over the partitions, so each goes alone.
      const name = key?.toString("hex") ?? Symbol();
      const messages = byKey.get(name) ?? [];
      messages.push({ key, value });
      byKey.set(name, messages);
    }

    await Promise.all([...byKey.values()].map((messages) => producer.send({ topic: "out", messages })));
  },
});
