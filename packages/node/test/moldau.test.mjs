import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import http from "node:http";
import { connect } from "node:net";
import { test } from "node:test";
import { Moldau, Server } from "moldau";
import { startKafka } from "moldau/node-test";

const day = 24 * 60 * 60 * 1000;
const values = async (kafka) => (await kafka.records("orders")).map((record) => record.value);

async function dial(address) {
  const [host, port] = address.split(":");
  const socket = connect(Number(port), host);
  await once(socket, "connect");
  return socket;
}

/** Runs Node.js, with the given variables but without those by which node:test recognizes its children. */
function node(args, variables) {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, NO_COLOR: "1", ...variables };
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { env, encoding: "utf8" });
  return { status, output: stdout + stderr };
}

test("records keep every field", async (t) => {
  const kafka = await startKafka(t);
  const record = { key: "", value: "/w==", headers: [{ key: "a", value: null }], partition: 1, timestampMs: 7 };
  await kafka.createTopic("orders", { partitions: 2, configs: { "retention.ms": "-1" }, records: [{ json: ["čaj"] }] });
  assert.deepEqual(await values(kafka), ['["čaj"]']);
  await kafka.produce("orders", [record], { encoding: "base64" });
  assert.deepEqual((await kafka.waitForRecords("orders", 2, { encoding: "base64" }))[1], { ...record, offset: 0 });
});

test("a reset restores the first records", async (t) => {
  const kafka = await startKafka(t, { topics: [{ name: "orders", records: [{ value: "tea" }] }] });
  await kafka.advance(8 * day);
  assert.deepEqual(await values(kafka), []);
  await kafka.reset();
  assert.deepEqual(await values(kafka), ["tea"]);
});

test("a crash stops only the given node", async (t) => {
  const kafka = await startKafka(t, { nodes: 3 });
  const states = async () => (await kafka.call("GET", "/status")).nodes.map((node) => node.state);
  await kafka.crash(2);
  assert.deepEqual(await states(), ["serving", "down", "serving"]);
  await kafka.restart(2);
  assert.deepEqual(await states(), ["serving", "serving", "serving"]);
});

test("faults are added and cleared", async (t) => {
  const kafka = await startKafka(t);
  const fault = await kafka.addFault({ action: "delay", ms: 5, optional: true });
  await assert.rejects(fault.wait(1, { timeoutMs: 0 }), { code: "timeout" });
  assert.equal((await kafka.call("GET", "/faults")).faults[0].ms, 5);
  await kafka.clearFaults();
  assert.deepEqual(await kafka.call("GET", "/faults"), { faults: [] });
  assert.equal(await fault.count(), 0);
});

test("a fault that never fired is an error", async () => {
  const kafka = await Moldau.start();
  await kafka.addFault({ action: "drop", group: "kitchen" });
  await assert.rejects(kafka.stop(), /group "kitchen" never fired/);
});

test("a secured cluster has a certificate and a registry", async (t) => {
  const kafka = await startKafka(t, { tls: true, users: { ann: "secret" }, superUsers: ["ann"], registry: true });
  assert.match(kafka.caCertificate, /BEGIN CERTIFICATE/);
  assert.match(kafka.registryUrl, /^https:/);
});

test("a timeout says what the broker saw", async (t) => {
  const kafka = await startKafka(t);
  const wait = kafka.waitForStableGroup("kitchen", { members: 1, timeoutMs: 10 });
  await assert.rejects(wait, { name: "MoldauError", code: "timeout", message: /after 10ms.*kitchen/ });
});

test("a failed start gives its reason", async () => {
  await assert.rejects(Moldau.start({ settings: { "num.partitions": "many" } }), /num.partitions/);
  const start = ["-e", "require('moldau').Moldau.start()"];
  assert.match(node(start, { MOLDAU_BINARY: "missing" }).output, /MoldauError: cannot run missing/);
  assert.match(node(start, { MOLDAU_TEST_SEED: "x" }).output, /MoldauError: .* MOLDAU_TEST_SEED cannot be "x"/);
});

test("a string in place of a list is rejected", async (t) => {
  const kafka = await startKafka(t);
  const invalid = (option) => ({ code: "invalid", message: new RegExp(option) });
  await assert.rejects(startKafka(t, { topics: "orders" }), invalid("topics"));
  await assert.rejects(startKafka(t, { users: { ann: "secret" }, superUsers: "ann" }), invalid("superUsers"));
  await assert.rejects(kafka.createTopic("orders", { records: "tea" }), invalid("records"));
  await assert.rejects(kafka.addFault({ action: "drop", apis: "Produce" }), invalid("apis"));
});

test("mocks of HTTP do not see the calls", async (t) => {
  t.mock.method(http, "request", () => assert.fail("intercepted"));
  t.mock.method(globalThis, "fetch", () => assert.fail("intercepted"));
  const long = "č".repeat(100_000); // HTTP/1.1 would send this in chunks.
  const kafka = await startKafka(t, { topics: [{ name: "orders", records: [{ value: long }] }] });
  assert.deepEqual(await values(kafka), [long]);
});

test("stop frees the port", async (t) => {
  const shared = await Server.start();
  t.after(shared.stop);
  for (const server of [undefined, shared]) {
    const kafka = await Moldau.start({ server });
    (await dial(kafka.brokers[0])).destroy();
    await kafka[Symbol.asyncDispose]();
    await assert.rejects(dial(kafka.brokers[0]), { code: "ECONNREFUSED" });
    await kafka.stop();
  }
});

test("a failed wait and the events name a misspelt topic", async (t) => {
  const kafka = await startKafka(t, { topics: ["orders"] });
  const socket = await dial(kafka.brokers[0]);
  // Version 4 of Metadata, from the client "app" for the topic "order".
  socket.write(Buffer.from("00000019" + "0003000400000001" + "0003617070" + "00000001" + "00056f7264657200", "hex"));
  await once(socket, "data");
  socket.destroy();
  await assert.rejects(kafka.waitForRecords("orders", 1, { timeoutMs: 0 }), /does not exist; there is "orders"/);
  const events = (await kafka.events()).map(({ clientId, api, topic, error }) => [clientId, api, topic, error]);
  assert.deepEqual(events, [["app", "Metadata", "order", "UNKNOWN_TOPIC_OR_PARTITION"]]);
});

test("a forgotten broker does not keep Node.js alive", () => {
  assert.equal(node(["-e", "require('moldau').Moldau.start()"]).status, 0);
});

test("the broker ends when Node.js is killed", { timeout: 60_000 }, async () => {
  const script = "process.stdin.resume(); require('moldau').Moldau.start().then((k) => console.log(k.brokers[0]))";
  const child = spawn(process.execPath, ["-e", script]);
  const socket = await dial(String(await once(child.stdout, "data")).trim());
  child.kill("SIGKILL");
  await new Promise((resolve) => socket.on("error", resolve).on("close", resolve).resume());
});

test("Jest shares the broker of beforeAll, and separates concurrent tests", () => {
  const { status, output } = node(["node_modules/jest/bin/jest.js", "test/fixtures/scopes"]);
  assert.equal(status, 0, output);
});

// Each fixture has two tests that need a clean broker, one that fails, and one whose fault never fires.
for (const [runner, args, passed, reports = 1] of [
  ["node:test", ["--test-reporter=spec", "test/fixtures/node-test.mjs"], /pass 2/],
  ["Vitest", ["node_modules/vitest/vitest.mjs", "run", "--dir", "test/fixtures", "vitest"], /2 passed/],
  ["Jest", ["node_modules/jest/bin/jest.js", "test/fixtures/jest"], /2 passed/, 2],
]) {
  test(`${runner} gets a broker for each test, and shows the log of the failed one`, () => {
    const { status, output } = node(args);
    assert.equal(status, 1, output);
    assert.match(output, passed);
    assert.match(output, /No client has sent a request/);
    assert.match(output, /never fired/);
    assert.equal(output.match(/Moldau's log:.*\s+.*level=INFO/g)?.length, reports, output);
  });
}
