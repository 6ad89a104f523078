// Starts the built broker and fills it with data.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import kafkajs from "kafkajs";

export const binDirectory = new URL("../../bin/", import.meta.url).pathname;

async function findFreePort() {
  const server = net.createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

// startBroker runs a broker with SASL and ACLs until the test ends. Its super user is admin:secret.
export async function startBroker(test, ...moreSettings) {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), "moldau-console-"));
  const portFile = path.join(directory, "port");
  const adminAddress = `127.0.0.1:${await findFreePort()}`;
  const registryAddress = `127.0.0.1:${await findFreePort()}`;
  const settings = [
    `moldau.registry.listener=${registryAddress}`,
    `moldau.admin.listener=${adminAddress}`, "moldau.console=read-write", "moldau.users=admin:secret", "super.users=User:admin",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "message.max.bytes=60000000", "group.initial.rebalance.delay.ms=0",
    ...moreSettings,
  ];
  const flags = ["--listen=127.0.0.1:0", `--data-dir=${directory}/data`, `--port-file=${portFile}`, "--log-level=error"];
  const child = spawn(binDirectory + "moldau", ["serve", ...flags, ...settings.map((s) => `--set=${s}`)], { stdio: "inherit" });
  const exited = once(child, "exit");
  const clients = [];
  test.after(async () => {
    await Promise.allSettled(clients.map((client) => client.disconnect()));
    child.kill("SIGKILL");
    await exited;
    fs.rmSync(directory, { recursive: true });
  });
  while (!fs.existsSync(portFile) && child.exitCode === null) await delay(50);
  const brokers = [`127.0.0.1:${Number(fs.readFileSync(portFile))}`];
  const sasl = { mechanism: "scram-sha-256", username: "admin", password: "secret" };
  return {
    url: `http://${adminAddress}/console/`,
    kill: () => child.kill("SIGKILL"),
    // connect returns an "admin", a "producer" or a "consumer".
    async connect(kind, options) {
      const kafka = new kafkajs.Kafka({ clientId: "shop", brokers, sasl, logLevel: 0, connectionTimeout: 60_000, requestTimeout: 300_000 });
      const client = kafka[kind](options);
      clients.push(client);
      await client.connect();
      return client;
    },
    // runCommand runs the moldau command as the super user.
    runCommand(...args) {
      const connection = [`--bootstrap-server=${brokers[0]}`, `--user=${sasl.username}`, "--timeout=5m"];
      return promisify(execFile)(binDirectory + "moldau", [...args, ...connection], { env: { MOLDAU_PASSWORD: sasl.password } });
    },
    readCPUMs() {
      const [userTicks, systemTicks] = fs.readFileSync(`/proc/${child.pid}/stat`, "utf8").split(" ").slice(13, 15).map(Number);
      return 10 * (userTicks + systemTicks);
    },
  };
}

// startCluster runs three nodes without authentication until the test ends. It returns when the console of node 1 answers.
export async function startCluster(test) {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), "moldau-console-"));
  const [adminPort, ...ports] = await Promise.all(Array.from({ length: 7 }, findFreePort));
  const voters = [1, 2, 3].map((id) => `${id}@127.0.0.1:${ports[id + 2]}`);
  const nodes = [1, 2, 3].map((id) => {
    const settings = [
      `node.id=${id}`, "process.roles=broker,controller", `controller.quorum.voters=${voters}`, "controller.listener.names=CONTROLLER",
      `listeners=PLAINTEXT://127.0.0.1:${ports[id - 1]},CONTROLLER://127.0.0.1:${ports[id + 2]}`, `log.dirs=${directory}/${id}`,
      ...(id === 1 ? [`moldau.admin.listener=127.0.0.1:${adminPort}`] : []),
    ];
    return spawn(binDirectory + "moldau", ["serve", "--log-level=error", ...settings.map((s) => `--set=${s}`)], { stdio: "inherit" });
  });
  const exited = Promise.all(nodes.map((node) => once(node, "exit")));
  test.after(async () => {
    for (const node of nodes) node.kill("SIGKILL");
    await exited;
    fs.rmSync(directory, { recursive: true });
  });
  const url = `http://127.0.0.1:${adminPort}/console/`;
  const isReady = () => fetch(url).then((response) => response.ok, () => false);
  while (nodes.every((node) => node.exitCode === null) && !(await isReady())) await delay(200);
  return {
    url,
    signal: (id, name) => nodes[id - 1].kill(name),
    runCommand: (...args) => promisify(execFile)(binDirectory + "moldau", [...args, `--bootstrap-server=127.0.0.1:${ports[0]}`, "--timeout=5m"]),
  };
}

// makeOrders returns records with timestamps in the last hour, at a changing rate.
export function makeOrders(count) {
  return Array.from({ length: count }, (_, i) => ({
    key: `customer-${100 + ((i * 37) % 900)}`,
    value: JSON.stringify({ order: 70000 + i, status: ["paid", "shipped", "new"][i % 3], total: (500 + ((i * 7919) % 20000)) / 100, gift: i % 7 === 0 }),
    headers: i % 4 ? {} : { source: "web" },
    timestamp: Math.round(Date.now() - 3_600_000 * (1 - i / count + 0.02 * Math.sin((6 * Math.PI * i) / count))),
  }));
}

// fillShop creates topics, groups with and without members, and an open transaction.
export async function fillShop(broker) {
  const [admin, producer] = [await broker.connect("admin"), await broker.connect("producer")];
  const recordCounts = { orders: 6000, payments: 2100, shipments: 900, "inventory.changes": 3300 };
  for (const [topic, count] of Object.entries(recordCounts)) {
    await admin.createTopics({ topics: [{ topic, numPartitions: 3 }] });
    await producer.send({ topic, messages: makeOrders(count) });
  }
  for (const groupId of ["billing", "analytics"]) {
    const consumer = await broker.connect("consumer", { groupId, maxWaitTimeInMs: 500 });
    await consumer.subscribe({ topic: "orders" });
    await consumer.run({ autoCommit: false, eachBatch: async () => {} });
    await consumer.commitOffsets([0, 1, 2].map((partition) => ({ topic: "orders", partition, offset: `${(groupId === "billing" ? 1500 : 400) + 150 * partition}` })));
    if (groupId === "analytics") await consumer.disconnect();
  }
  const checkout = await broker.connect("producer", { transactionalId: "checkout", transactionTimeout: 900_000 });
  await (await checkout.transaction()).send({ topic: "payments", messages: [{ key: Buffer.from([0, 0, 1, 2]), value: "<script>alert(1)</script>" }] });
  return producer;
}
