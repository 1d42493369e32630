// At least once: the handler awaits its write, and the process exits when its consumer crashes.

import { Controller, Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { ClientKafka, EventPattern, type KafkaOptions, KafkaStatus, Transport } from "@nestjs/microservices";
import { lastValueFrom } from "rxjs";

const client = { brokers: (process.env.KAFKA_BOOTSTRAP_SERVERS ?? "").split(",") };
const producer = new ClientKafka({ client, producerOnlyMode: true });

@Controller()
class Relay {
  @EventPattern("in")
  async relay(order: object): Promise<void> {
    await lastValueFrom(producer.emit("out", order));
  }
}

@Module({ controllers: [Relay] })
class Billing {}

const app = await NestFactory.createMicroservice<KafkaOptions>(Billing, {
  transport: Transport.KAFKA,
  options: { client, consumer: { groupId: "billing" }, subscribe: { fromBeginning: true } },
});
app.status.subscribe((status) => {
  if (status === KafkaStatus.CRASHED) process.exit(1);
});
await producer.connect();
await app.listen();
