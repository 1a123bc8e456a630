import { Kafka } from "kafkajs";
import { startBroker } from "ottla";
import { expect, test } from "vitest";

test("an order is stored after an error", { timeout: 30_000 }, async () => {
  await using ottla = await startBroker({ topics: ["orders:3"] });
  const rule = await ottla.fail("Produce", "NOT_ENOUGH_REPLICAS", { times: 1 });
  const producer = new Kafka({ brokers: ottla.brokers }).producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "book" }] });
  await producer.disconnect();
  expect(await ottla.records("orders")).toMatchObject([{ value: "book" }]);
  expect(await rule.hits()).toBe(1);
});

test("an order is billed", { timeout: 60_000 }, async () => {
  await using ottla = await startBroker({ topics: ["orders:3"] });
  const kafka = new Kafka({ brokers: ottla.brokers });
  const billed: string[] = [];
  const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 100 });
  await consumer.subscribe({ topic: "orders" });
  await consumer.run({ eachMessage: async ({ message }) => void billed.push(String(message.value)) });
  await ottla.waitForAssignment("billing");

  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "book" }] });
  // KafkaJS commits a record only after eachMessage has returned.
  await ottla.waitForCommit("billing");
  expect(billed).toEqual(["book"]);
  await Promise.all([producer.disconnect(), consumer.disconnect()]);
});
