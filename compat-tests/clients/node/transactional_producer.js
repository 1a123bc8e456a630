// KafkaJS (MIT) with the arguments and commands of impatient_producer.py. The value `too-large` stands for a record that partition 1 refuses.

const readline = require("node:readline");
const { Kafka, logLevel } = require("kafkajs");

/** @param {string} value */
function message(value) {
  return value === "too-large" ? { partition: 1, value: "x".repeat(2 << 20) } : { partition: 0, value };
}

/**
 * @param {string} addresses
 * @param {string} topic
 */
async function main(addresses, topic) {
  const kafka = new Kafka({ brokers: addresses.split(","), logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ transactionalId: topic, idempotent: true, maxInFlightRequests: 1 });
  await producer.connect();
  let transaction = await producer.transaction();
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [command, ...values] = line.split(" ");
    try {
      if (command === "write") {
        await transaction.send({ topic, messages: values.map(message) });
      } else {
        await transaction[command]();
        transaction = await producer.transaction();
      }
      console.log("ok");
    } catch (error) {
      console.log(String(error).slice(0, 120));
    }
  }
}

main(process.argv[2], process.argv[3]);
