// Needs testcontainers and kafkajs. Run it with: node --test
"use strict";
const assert = require("node:assert/strict");
const { test } = require("node:test");
const { GenericContainer, Wait } = require("testcontainers");
const { Kafka, logLevel } = require("kafkajs");

test("orders", async (suite) => {
  const container = await new GenericContainer(process.env.MOLDAU_IMAGE ?? "moldau:dev")
    .withEnvironment({ MOLDAU_TEST_API: "true" })
    .withExposedPorts(9092, 9464)
    .withWaitStrategy(Wait.forLogMessage("Kafka Server started"))
    .start();
  suite.after(() => container.stop());
  const address = (port) => `${container.getHost()}:${container.getMappedPort(port)}`;
  const kafka = new Kafka({ brokers: [address(9092)], logLevel: logLevel.NOTHING });

  async function post(path, body) {
    const response = await fetch(`http://${address(9464)}/test/v1/${path}`, { method: "POST", body: JSON.stringify(body) });
    const result = await response.json();
    assert.ok(response.ok, result.message);
    return result;
  }

  // The reset also tells the broker its mapped port.
  suite.beforeEach(() => post("reset", { advertise: [address(9092)] }));

  await suite.test("the kitchen gets every order, without a sleep", async (t) => {
    await post("topics", { name: "orders" });
    const served = [];
    const consumer = kafka.consumer({ groupId: "kitchen", maxWaitTimeInMs: 100 });
    t.after(() => consumer.disconnect());
    await consumer.subscribe({ topic: "orders", fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => served.push(String(message.value)) });

    await post("wait/group-stable", { group: "kitchen", members: 1 });
    await post("topics/orders/records", { records: [{ value: "tea" }, { value: "milk" }] });
    await post("wait/group-end", { group: "kitchen", topic: "orders" });
    assert.deepEqual(served, ["tea", "milk"]);
  });

  await suite.test("a forgotten transaction is aborted", async (t) => {
    const producer = kafka.producer({ transactionalId: "till", idempotent: true, transactionTimeout: 600_000 });
    t.after(() => producer.disconnect());
    await producer.connect();
    const transaction = await producer.transaction();
    await transaction.send({ topic: "orders", messages: [{ value: "tea" }] });

    await post("advance", { ms: 3_600_000 });
    const { state } = await post("wait/transaction", { transactionalId: "till" });
    assert.equal(state, "CompleteAbort");
  });
});
