// Mistake: with acks=0, send() succeeds whether or not the record is stored.

import process from "node:process";
import { Kafka } from "kafkajs";

const kafka = new Kafka({ brokers: (process.env.KAFKA_BOOTSTRAP_SERVERS ?? "").split(",") });
const [consumer, producer] = [kafka.consumer({ groupId: "billing" }), kafka.producer()];
consumer.on(consumer.events.CRASH, () => process.exit(1));
await Promise.all([consumer.connect(), producer.connect()]);
await consumer.subscribe({ topics: ["in"] });
await consumer.run({
  eachMessage: async ({ message: { key, value } }) => {
    await producer.send({ topic: "out", acks: 0, messages: [{ key, value }] });
  },
});
