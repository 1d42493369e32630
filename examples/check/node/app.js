// At least once: KafkaJS commits a record only after its handler has returned.

import process from "node:process";
import { Kafka } from "kafkajs";

const kafka = new Kafka({ brokers: (process.env.KAFKA_BOOTSTRAP_SERVERS ?? "").split(",") });
const [consumer, producer] = [kafka.consumer({ groupId: "billing" }), kafka.producer()];
consumer.on(consumer.events.CRASH, () => process.exit(1));
await Promise.all([consumer.connect(), producer.connect()]);
await consumer.subscribe({ topics: ["in"], fromBeginning: true });
await consumer.run({
  eachMessage: async ({ message: { key, value } }) => {
    await producer.send({ topic: "out", messages: [{ key, value }] });
  },
});
