// Mistake: one send() has records for several partitions. If the leadership of one has just moved to the
// leader of another, KafkaJS 2.2.4 drops its records and reports success.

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
    const messages = batch.messages.map(({ key, value }) => ({ key, value }));
    await producer.send({ topic: "out", messages });
  },
});
