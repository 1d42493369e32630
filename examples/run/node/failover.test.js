import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { env } from "node:process";
import { test } from "node:test";
import { Kafka } from "kafkajs";

test("a write survives its leader", async (t) => {
  const producer = new Kafka({ brokers: env.KAFKA_BOOTSTRAP_SERVERS.split(",") }).producer();
  await producer.connect();
  t.after(() => producer.disconnect());
  await producer.send({ topic: "orders", messages: [{ value: "before" }] });
  execSync("minikafka lab kill --leader-of orders:0");
  const [written] = await producer.send({ topic: "orders", messages: [{ value: "after" }] });
  assert.equal(written.baseOffset, "1");
});
