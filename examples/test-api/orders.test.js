// Needs moldau and kafkajs. Run it with: node --test
"use strict";
const assert = require("node:assert/strict");
const { test } = require("node:test");
const { Kafka, logLevel } = require("kafkajs");
const { startKafka } = require("moldau/node-test");

const connect = ({ brokers }) => new Kafka({ brokers, logLevel: logLevel.NOTHING });

test("the kitchen gets every order, without a sleep", async (t) => {
  const kafka = await startKafka(t, { topics: ["orders"] });
  const served = [];
  const consumer = connect(kafka).consumer({ groupId: "kitchen", maxWaitTimeInMs: 100 });
  t.after(() => consumer.disconnect());
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => served.push(String(message.value)) });

  await kafka.waitForStableGroup("kitchen", { members: 1 });
  await kafka.produce("orders", [{ value: "tea" }, { value: "milk" }]);
  await kafka.waitForGroupAtEnd("kitchen", "orders");
  assert.deepEqual(served, ["tea", "milk"]);
});

test("a forgotten transaction is aborted", async (t) => {
  const kafka = await startKafka(t, { topics: ["orders"] });
  const producer = connect(kafka).producer({ transactionalId: "till", idempotent: true, transactionTimeout: 600_000 });
  t.after(() => producer.disconnect());
  await producer.connect();
  const transaction = await producer.transaction();
  await transaction.send({ topic: "orders", messages: [{ value: "tea" }] });

  await kafka.advance(3_600_000);
  const { state } = await kafka.call("POST", "/wait/transaction", { transactionalId: "till" });
  assert.equal(state, "CompleteAbort");
});
