// Starts a KafkaJS consumer or producer on a topic that does not exist yet. Arguments: role, address, topic.
const { Kafka, logLevel } = require("kafkajs");

/** @param {string} role @param {string} address @param {string} topic */
async function main(role, address, topic) {
  const kafka = new Kafka({ clientId: topic, brokers: [address], logLevel: logLevel.NOTHING });
  if (role === "producer") {
    const producer = kafka.producer();
    await producer.connect();
    await producer.send({ topic, messages: [{ value: "first" }] });
    await producer.disconnect();
    return;
  }
  const consumer = kafka.consumer({ groupId: topic });
  await consumer.connect();
  await consumer.subscribe({ topic });
  await consumer.disconnect();
}

main(process.argv[2], process.argv[3], process.argv[4]).catch((error) => {
  console.error(error.type ?? error);
  process.exit(1);
});
