// Mistakes: the handler does not await its write, and the process lives on after its consumer has crashed.

import { Controller, Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { ClientKafka, EventPattern, type KafkaOptions, Transport } from "@nestjs/microservices";

const client = { brokers: (process.env.KAFKA_BOOTSTRAP_SERVERS ?? "").split(",") };
const producer = new ClientKafka({ client, producerOnlyMode: true });

@Controller()
class Relay {
  @EventPattern("in")
  relay(order: object): void {
    producer.emit("out", order);
  }
}

@Module({ controllers: [Relay] })
class Billing {}

const app = await NestFactory.createMicroservice<KafkaOptions>(Billing, {
  transport: Transport.KAFKA,
  options: { client, consumer: { groupId: "billing", sessionTimeout: 6000, heartbeatInterval: 2000 } },
});
await producer.connect();
await app.listen();
