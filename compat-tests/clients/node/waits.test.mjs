// The waits with KafkaJS. The check `packages` adds this file to a copy of examples/vitest.

import { Kafka, logLevel } from "kafkajs";
import { startBroker, startCluster } from "ottla";
import { expect, test } from "vitest";

const topics = ["orders:3"];

test("waits on one node", { timeout: 180_000 }, async () => {
  await using broker = await startBroker({ topics });
  await sendEarlierRecords(broker.brokers);
  await recordsAfterTheAssignmentArrive(broker, broker.brokers);
});

// Windows has no clusters.
test.skipIf(process.platform === "win32")("waits with a paused node", { timeout: 180_000 }, async () => {
  await using cluster = await startCluster({ topics });
  await sendEarlierRecords(cluster.brokers);
  await cluster.pauseNode(1);
  // This lasts until each partition has a leader that responds. A producer that began earlier would keep trying the paused node.
  await cluster.waitForRecords("orders", 3);
  await recordsAfterTheAssignmentArrive(cluster, cluster.brokers.slice(1));
});

function sendToEachPartition(producer, value) {
  return producer.send({ topic: "orders", messages: [0, 1, 2].map((partition) => ({ partition, value })) });
}

async function sendEarlierRecords(brokers) {
  const producer = new Kafka({ brokers, logLevel: logLevel.NOTHING }).producer();
  await producer.connect();
  await sendToEachPartition(producer, "before");
  await producer.disconnect();
}

async function recordsAfterTheAssignmentArrive(ottla, brokers) {
  const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING });
  const producer = kafka.producer();
  await producer.connect();

  // The delay widens the gap in which a consumer has its partitions, but has not looked up their end.
  await ottla.delay("OffsetFetch", 300);
  const values = [];
  const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 100 });
  await consumer.subscribe({ topic: "orders" });
  await consumer.run({ eachMessage: async ({ message }) => values.push(String(message.value)) });
  await ottla.waitForAssignment("billing", { topic: "orders", timeoutMs: 90_000 });
  await sendToEachPartition(producer, "after");
  await ottla.waitForCommit("billing");
  expect(values).toEqual(["after", "after", "after"]);
  await ottla.waitForRecords("orders", 6);
  await Promise.all([producer.disconnect(), consumer.disconnect()]);
}
