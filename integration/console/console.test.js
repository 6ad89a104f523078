// Tests the web console in headless Chromium. "make check WHAT=console" runs it. Screenshots go to bin/console.
import assert from "node:assert/strict";
import fs from "node:fs";
import test from "node:test";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { binDirectory, fillShop, makeOrders, startBroker, startCluster } from "./broker.js";
import { proxyHost, startProxy } from "./proxy.js";

// Only a benchmark sets a limit, because CPU time also grows with the load of the machine.
const maxPageCPUMs = Number(process.env.MAX_PAGE_CPU_MS ?? Infinity);
const maxPageBytes = 150_000; // Before compression.
const wideScreen = { width: 1280, height: 800 };
const appearances = [["narrow", "light", { width: 375, height: 800 }], ["dark", "dark", wideScreen], ["light", "light", wideScreen]];

const repository = new URL("../../", import.meta.url);
const repositoryOnTheWeb = `https://${fs.readFileSync(new URL("go.mod", repository), "utf8").match(/^module (.*)/)[1]}/blob/main/`;
const isExpectedVisit = (request) => request.isNavigationRequest() && request.url().startsWith(repositoryOnTheWeb);

// openBrowser returns the login page. The test fails on script errors and violations of the content security policy.
// It also fails if a page of the console loads anything from elsewhere. The browser reaches only this machine.
async function openBrowser(t, broker, options) {
  const args = ["--no-proxy-server", "--host-resolver-rules=MAP *.example.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
  const context = await browser.newContext({ baseURL: broker.url, viewport: wideScreen, ...options });
  const page = await context.newPage();
  const problems = [];
  page.setDefaultTimeout(120_000);
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("console", (message) => message.text().includes("Content Security Policy") && problems.push(message.text()));
  page.on("request", (request) => request.url().startsWith(broker.url) || isExpectedVisit(request) || problems.push(request.url()));
  t.after(async () => {
    await browser.close();
    assert.deepEqual(problems, []);
  });
  await page.goto("");
  return page;
}

const waitForText = (page, text) => page.getByText(text).filter({ visible: true }).first().waitFor();
const click = (within, role, name) => within.getByRole(role, { name, exact: true }).last().click();

async function submit(within, button, fields = {}) {
  for (const [name, value] of Object.entries(fields)) await within.locator(`[name=${name}]:visible`).fill(value);
  await click(within, "button", button);
}

async function submitDialog(page, label, fields, expectedText) {
  await click(page, "button", label);
  await submit(page.getByRole("dialog"), label, fields);
  await waitForText(page, expectedText);
}

async function logIn(page) {
  await submit(page, "Log in", { user: "admin", password: "secret" });
  await waitForText(page, "Log out");
}

// inspect takes screenshots, and checks the layout and accessibility in each appearance.
async function inspect(page, name) {
  const problems = [];
  await page.evaluate(axe.source);
  // Do not let the page refresh itself while axe-core reads it.
  await page.evaluate(() => Object.defineProperty(document, "hidden", { value: true, configurable: true }) && null);
  for (const [appearance, colorScheme, size] of appearances) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(size);
    await page.screenshot({ path: `${binDirectory}console/${name}-${appearance}.png`, caret: "initial" });
    if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) problems.push(`${appearance}: wider than the screen`);
    const violations = await page.evaluate(async () => (await axe.run({ resultTypes: ["violations"], preload: false })).violations);
    problems.push(...violations.map((v) => `${appearance}: ${v.id}: ${v.nodes[0].html}`));
  }
  assert.deepEqual(problems, []);
}

test("pages", async (t) => {
  const broker = await startBroker(t);
  const producer = await fillShop(broker);
  const page = await openBrowser(t, broker);
  await t.test("login", () => inspect(page, "login"));
  await logIn(page);
  await page.goto("acls");
  await submitDialog(page, "Create ACL", { principal: "User:billing", name: "orders" }, "was created");
  for (const [name, path, text] of [
    ["topics", "topics", "6,000"],
    ["records", "topics/orders?value=7599", '"order":75999'],
    ["record", "topics/orders/record?partition=0&offset=0&key-as=hex", '"status"'],
    ["hostile-record", "topics/payments?value=script", "<script>alert(1)</script>"],
    ["partitions", "topics/orders/partitions", "last hour"],
    ["consumers", "topics/orders/consumers", "billing"],
    ["configuration", "topics/orders/configuration?search=.bytes", "retention.bytes"],
    ["groups", "groups", "analytics"],
    ["group", "groups/details?id=billing", "1,050"],
    ["reset", "groups/reset?id=analytics&to=550", "skips 150 records"],
    ["transactions", "transactions", "checkout"],
    ["acls", "acls", "User:billing"],
    ["users", "users", "SCRAM-SHA-512"],
    ["audit", "audit", "CreateACLs"],
    ["node", "nodes/1?search=moldau", "hidden"],
    ["error", "topics/none", "does not exist"],
    ["overview", "", "all replicas are in sync"],
  ]) {
    await t.test(name, async () => {
      await producer.send({ topic: "shipments", messages: makeOrders(1000) }); // For the charts of the overview.
      await page.goto(path);
      await waitForText(page, text);
      await inspect(page, name);
    });
  }
  await t.test("a phone shows sizes and lags", async () => {
    await page.setViewportSize(appearances[0][2]);
    for (const [path, table] of [["topics", "Topics"], ["topics/orders/partitions", "Partitions"], ["groups/details?id=billing", "Offsets"]]) {
      await page.goto(path);
      assert.equal(await page.getByRole("group", { name: table }).evaluate((e) => e.scrollWidth - e.clientWidth), 0, path);
    }
    await page.setViewportSize(wideScreen);
  });
  await t.test("dialog", async () => {
    await page.goto("topics");
    await click(page, "button", "Create topic");
    await inspect(page, "dialog");
  });
  await t.test("keyboard", async () => {
    await page.goto("topics");
    await page.keyboard.type("/pay\n");
    await page.waitForURL(/search=pay/);
    for (const key of ["Tab", "Enter", "Tab", "Enter"]) await page.keyboard.press(key); // Skip the sidebar, and open the dialog.
    await page.keyboard.type("typed\n");
    await waitForText(page, "The topic was created");
  });
  await t.test("live tail and refresh", async () => {
    await page.goto("topics/orders?value=live");
    await click(page, "button", "Live tail");
    for (const value of ["live one", "live two"]) {
      await producer.send({ topic: "orders", messages: [{ value }, { value: "other" }] });
      await waitForText(page, value);
    }
    assert.deepEqual(await page.locator("#records code").allTextContents(), ["live two", "live one"]);
    await page.goto("groups");
    await producer.send({ topic: "orders", messages: [{ value: "more lag" }] });
    await waitForText(page, "1,055");
    await page.context().setOffline(true);
    await waitForText(page, "out of date");
    await page.context().setOffline(false);
  });
  await t.test("theme", async () => {
    await page.click("#theme");
    await page.reload();
    assert.equal(await page.evaluate(() => getComputedStyle(document.body).colorScheme), "dark");
  });
});

test("actions without a script", async (t) => {
  const broker = await startBroker(t);
  await fillShop(broker);
  const page = await openBrowser(t, broker, { javaScriptEnabled: false });
  await logIn(page);
  await click(page, "link", "Topics");
  await submitDialog(page, "Create topic", { topic: "returns" }, "was created");
  await click(page, "link", "returns");
  await submitDialog(page, "Produce", { value: "two\nlines", headers: "a=b" }, "a: b");
  const [download] = await Promise.all([page.waitForEvent("download"), click(page, "link", "Export JSON")]);
  assert.equal(JSON.parse(fs.readFileSync(await download.path())).value, "two\nlines");
  await click(page, "link", "Partitions");
  await submitDialog(page, "Add partitions", { partitions: "4" }, "were added");
  await page.goto("topics/returns/configuration?search=cleanup.policy");
  await submitDialog(page, "Change", { value: "compact,delete" }, "Nothing was changed yet");
  await submit(page, "Change", { confirmation: "returns" });
  await waitForText(page, "compact,delete");
  await submitDialog(page, "Delete topic", { confirmation: "returns" }, "was deleted");
  for (const link of ["Groups", "analytics", "Reset offsets"]) await click(page, "link", link);
  await submit(page, "Preview", { to: "beginning" });
  await submit(page, "Apply these offsets");
  await waitForText(page, "6,000");
  await submitDialog(page, "Delete group", {}, "was deleted");
  await click(page, "link", "ACLs");
  await submitDialog(page, "Create ACL", { principal: "User:bob", name: "orders" }, "User:bob");
  await submitDialog(page, "Delete", {}, "No ACLs found");
  await click(page, "link", "Users");
  await submitDialog(page, "Set user", { user: "bob", password: "b" }, "was set");
  await submitDialog(page, "Delete", {}, "was deleted");
  await submit(page, "Log out");
  await waitForText(page, "Log in");
});

test("slips and stale pages", async (t) => {
  const broker = await startBroker(t);
  const producer = await fillShop(broker);
  const page = await openBrowser(t, broker, { timezoneId: "Asia/Kolkata" });
  await logIn(page);
  const hasFocus = (locator) => locator.evaluate((element) => element.contains(document.activeElement));
  const expectOnScreen = async (locator) => {
    const [box, screen] = [await locator.boundingBox(), page.viewportSize()];
    assert.ok(box.x + box.width <= screen.width && box.y + box.height <= screen.height, JSON.stringify(box));
  };
  await t.test("a dialog takes and holds the focus, and shows its buttons", async () => {
    await page.goto("topics/orders");
    await click(page, "button", "Produce");
    const dialog = page.getByRole("dialog");
    assert.ok(await hasFocus(dialog));
    await expectOnScreen(dialog.getByRole("button", { name: "Produce" }));
    await page.locator("#tail").focus();
    assert.ok(await hasFocus(dialog));
    await page.keyboard.press("Escape");
    await dialog.waitFor({ state: "hidden" });
  });
  await t.test("a double click writes one record", async () => {
    await page.goto("topics/shipments?value=twice");
    await click(page, "button", "Produce");
    await page.locator("textarea[name=value]").fill("twice");
    // The node gets each request at once, and the browser gets its response late.
    await page.route("**/actions/produce*", async (route) => {
      const response = await route.fetch({ maxRedirects: 0 });
      await new Promise((resolve) => setTimeout(resolve, 300));
      await route.fulfill({ response }).catch(() => {});
    });
    await page.locator("dialog .primary").evaluate((button) => {
      button.click();
      setTimeout(() => button.click(), 100);
    });
    await waitForText(page, "The record was written");
    await page.unrouteAll({ behavior: "wait" });
    await page.goto("topics/shipments?value=twice");
    await waitForText(page, /^Found \d+ records? in/);
    assert.deepEqual(await page.locator("#records code").allTextContents(), ["twice"]);
  });
  await t.test("a reset reads local time, and applies only its preview", async () => {
    await page.goto("groups/reset?id=analytics");
    await submit(page, "Preview", { to: "2020-01-08 9:30" });
    await waitForText(page, "2020-01-08 09:30:00.000");
    await page.locator("[name=to]").fill("end");
    assert.ok(await page.getByRole("button", { name: "Apply these offsets" }).isDisabled());
    await page.keyboard.press("Enter");
    await page.waitForURL(/to=end/);
    await submit(page, "Apply these offsets");
    await waitForText(page, "The offsets were reset");
  });
  await t.test("a page follows the cluster while it has the focus and a selection", async () => {
    await page.goto("groups");
    await page.keyboard.press("Tab"); // Only the keyboard makes the focus visible.
    const table = page.getByRole("group", { name: "Groups" });
    await table.focus();
    await page.getByRole("link", { name: "billing" }).evaluate((link) => getSelection().selectAllChildren(link));
    await producer.send({ topic: "orders", messages: [{ value: "more lag" }] });
    await waitForText(page, "1,051");
    assert.ok(await hasFocus(table));
    assert.equal(await page.evaluate(() => String(getSelection())), "billing");
  });
  await t.test("the live tail follows a transaction, and a topic that is created again", async () => {
    await broker.runCommand("topics", "create", "refunds");
    await page.goto("topics/refunds");
    await click(page, "button", "Live tail");
    const refunds = await broker.connect("producer", { transactionalId: "refunds", transactionTimeout: 900_000 });
    const transaction = await refunds.transaction();
    await transaction.send({ topic: "refunds", messages: [{ value: "old refund" }] });
    await waitForText(page, "pending");
    await transaction.abort();
    await waitForText(page, "aborted");
    const second = await refunds.transaction();
    await second.send({ topic: "refunds", messages: [{ value: "new refund" }] });
    await waitForText(page, "pending");
    await second.commit();
    await page.getByText("pending").waitFor({ state: "detached" });
    assert.deepEqual(await page.locator("#records .badge").allTextContents(), ["aborted"]);
    await refunds.disconnect();
    await broker.runCommand("topics", "delete", "refunds", "--apply");
    await broker.runCommand("topics", "create", "refunds");
    await waitForText(page, "No records found");
  });
  await t.test("an export takes a filter that is only typed", async () => {
    await page.goto("topics/orders");
    await page.locator("input[name=value]").fill('"order":70001,');
    const [download] = await Promise.all([page.waitForEvent("download"), click(page, "link", "Export JSON")]);
    assert.equal(JSON.parse(JSON.parse(fs.readFileSync(await download.path())).value).order, 70001);
  });
  await t.test("a phone shows headers, clients and buttons", async () => {
    await page.setViewportSize({ width: 390, height: 800 });
    await page.goto("topics/orders?header=source");
    await page.locator("#records summary").first().click();
    const header = page.locator(".opened td").last();
    assert.equal(await header.evaluate((cell) => getComputedStyle(cell, "::before").content), "none");
    await page.goto("groups/details?id=billing");
    assert.ok(await page.getByRole("group", { name: "Offsets" }).getByText("shop").first().isVisible());
    assert.equal(await page.getByRole("group", { name: "Offsets" }).evaluate((e) => e.scrollWidth - e.clientWidth), 0);
    await page.goto("topics/orders/configuration?search=message.timestamp.after");
    await expectOnScreen(page.getByRole("button", { name: "Change" }));
    await inspect(page, "phone-configuration");
  });
});

// followRunbookLinks clicks each link to the runbook, and returns the headings that they lead to. The pages come from this
// repository instead of GitHub, with the anchors that GitHub gives to headings.
async function followRunbookLinks(page) {
  await page.route(`${repositoryOnTheWeb}**`, (route) => {
    const text = fs.readFileSync(new URL(route.request().url().slice(repositoryOnTheWeb.length), repository), "utf8");
    const anchorOf = (heading) => heading.toLowerCase().replace(/[^\w -]/g, "").replaceAll(" ", "-");
    const body = [...text.matchAll(/^#+ (.*)/gm)].map(([, heading]) => `<h2 id="${anchorOf(heading)}">${heading}</h2>`).join("");
    return route.fulfill({ contentType: "text/html", body });
  });
  const headings = new Set();
  for (const url of await page.locator("a[href*='//']").evaluateAll((links) => links.map((link) => link.href))) {
    await page.locator(`a[href="${url}"]`).first().click();
    await page.waitForURL(url);
    headings.add(await page.evaluate(() => document.querySelector(":target")?.textContent));
    await page.goBack();
  }
  return [...headings];
}

test("an outage", async (t) => {
  const cluster = await startCluster(t);
  const page = await openBrowser(t, cluster);
  await t.test("the overview shows a dead node while it has the focus and a selection", async () => {
    await waitForText(page, "3 of 3");
    await cluster.runCommand("topics", "create", "orders");
    await page.keyboard.press("Tab"); // Only the keyboard makes the focus visible.
    await page.getByRole("group", { name: "Nodes" }).focus();
    await page.getByText("3 of 3").first().evaluate((element) => getSelection().selectAllChildren(element));
    cluster.signal(3, "SIGKILL");
    await waitForText(page, "2 of 3");
  });
  await t.test("the overview links to the runbook", async () => {
    await waitForText(page, "What to do");
    const headings = await followRunbookLinks(page);
    assert.ok(headings.includes("A node is down") && !headings.includes(undefined), String(headings));
  });
  await t.test("a page says since when its frozen node has not answered", async () => {
    await waitForText(page, "2 of 3");
    cluster.signal(1, "SIGSTOP");
    await waitForText(page, /out of date, because the node does not answer. It shows the state of \d/);
  });
});

test("hints link to the runbook", async (t) => {
  const broker = await startBroker(t);
  await broker.runCommand("topics", "create", "table", "--config=cleanup.policy=compact");
  const producer = await broker.connect("producer", { retry: { retries: 0 } });
  await assert.rejects(producer.send({ topic: "table", messages: [{ value: "no key" }] }));
  for (let i = 0; i < 3; i++) {
    const consumer = await broker.connect("consumer", { groupId: "billing", maxWaitTimeInMs: 10 });
    await consumer.subscribe({ topic: "table" });
    await consumer.run({ eachBatch: async () => {} });
    await consumer.disconnect();
  }
  const page = await openBrowser(t, broker);
  await logIn(page);
  await click(page, "link", "Clients");
  await waitForText(page, "Runbook");
  await inspect(page, "clients");
  assert.deepEqual(await followRunbookLinks(page), ["Records of a producer are rejected", "A group rebalances again and again"]);
  await waitForText(page, "Log out"); // The session has outlasted the visits.
});

test("behind an HTTPS proxy", async (t) => {
  const openThroughProxy = async (broker) => {
    const origin = `https://${proxyHost}:${await startProxy(t, broker)}`;
    return [origin, await openBrowser(t, { url: `${origin}/console/` }, { ignoreHTTPSErrors: true })];
  };
  await t.test("a missing setting is named", async (t) => {
    const [origin, page] = await openThroughProxy(await startBroker(t));
    await waitForText(page, "add the name to moldau.admin.hosts");
    const byAddress = await page.context().browser().newPage({ ignoreHTTPSErrors: true });
    await byAddress.goto(`${origin.replace(proxyHost, "127.0.0.1")}/console/`); // It must not count as a local request.
    await waitForText(byAddress, "set moldau.console.remote=true");
  });

  const broker = await startBroker(t, `moldau.admin.hosts=${proxyHost}`, "moldau.console.remote=true");
  const producer = await broker.connect("producer");
  await producer.send({ topic: "orders", messages: [{ value: "first" }] });
  const [origin, page] = await openThroughProxy(broker);
  await t.test("the login leads to the page that was asked for, and sets a secure cookie", async () => {
    await page.goto("topics/orders?value=first");
    await submit(page, "Log in", { user: "admin", password: "wrong" });
    await waitForText(page, "incorrect");
    await logIn(page);
    assert.equal(page.url(), `${origin}/console/topics/orders?value=first`);
    const cookies = (await page.context().cookies()).map(({ domain, path, secure, httpOnly, sameSite }) => ({ domain, path, secure, httpOnly, sameSite }));
    assert.deepEqual(cookies, [{ domain: proxyHost, path: "/console", secure: true, httpOnly: true, sameSite: "Lax" }]);
  });
  await t.test("forms, the live tail and exports work", async () => {
    await page.goto("topics/orders");
    await submitDialog(page, "Produce", { value: "by form" }, "The record was written");
    await page.goto("topics/orders");
    await click(page, "button", "Live tail");
    await producer.send({ topic: "orders", messages: [{ value: "live" }] });
    await page.locator("#records code", { hasText: "live" }).waitFor();
    const [download] = await Promise.all([page.waitForEvent("download"), click(page, "link", "Export JSON")]);
    assert.deepEqual(fs.readFileSync(await download.path(), "utf8").trim().split("\n").map((line) => JSON.parse(line).value), ["first", "by form", "live"]);
  });
  await t.test("a page of a neighboring host can link to the console, but cannot send a form", async () => {
    const other = await page.context().newPage();
    const body = `<a href="${origin}/console">Console</a>
      <form method="post" action="${origin}/console/actions/delete-topic?topic=orders"><input name="confirmation" value="orders"><button>Send</button></form>`;
    const url = `${origin.replace("kafka.", "wiki.")}/other?${new URLSearchParams({ body })}`;
    await other.goto(url);
    const [response] = await Promise.all([other.waitForResponse(/delete-topic/), click(other, "button", "Send")]);
    assert.equal(response.status(), 403);
    await other.goto(url);
    await click(other, "link", "Console");
    await click(other, "link", "Topics");
    await waitForText(other, "orders");
    await other.close();
  });
  await t.test("the logout removes the cookie", async () => {
    await submit(page, "Log out");
    await waitForText(page, "Use your Kafka credentials");
    assert.deepEqual(await page.context().cookies(), []);
  });
  await t.test("a page is out of date if only the proxy answers", async () => {
    await logIn(page);
    broker.kill();
    await waitForText(page, "out of date, because the last update failed");
  });
});

const orderSchema = (...moreFields) => JSON.stringify({
  type: "record", name: "Order", namespace: "shop",
  fields: [{ name: "id", type: "long" }, { name: "customer", type: { type: "record", name: "Customer", fields: [{ name: "city", type: "string" }] } }, ...moreFields],
}, null, 1);

test("schemas", async (t) => {
  const broker = await startBroker(t);
  await broker.runCommand("topics", "create", "orders", "archive");
  const page = await openBrowser(t, broker, { timezoneId: "Asia/Kolkata", permissions: ["clipboard-read", "clipboard-write"] });
  await logIn(page);
  await t.test("register", async () => {
    for (const link of ["Schemas", "New subject"]) await click(page, "link", link);
    await submit(page, "Register", { subject: "orders-value", schema: orderSchema() });
    await click(page, "link", "New version");
    await submit(page, "Register", { schema: orderSchema({ name: "total", type: "double" }) });
    await waitForText(page, "not compatible under BACKWARD");
    await page.locator("textarea[name=schema][aria-invalid]:focus").waitFor();
    await inspect(page, "schema-refused");
    await submit(page, "Check", { schema: orderSchema({ name: "note", type: "string", default: "" }) });
    await waitForText(page, "would accept");
    await submit(page, "Register");
    await waitForText(page, "Version 2");
    await inspect(page, "subject");
  });
  await t.test("encode, decode and filter", async () => {
    await page.goto("topics/orders");
    await click(page, "button", "Produce");
    await click(page, "link", "Start with an example from the schema");
    assert.deepEqual(JSON.parse(await page.inputValue("[name=value]")), { id: 0, customer: { city: "" }, note: "" });
    await page.goto("topics/orders");
    await submitDialog(page, "Produce", { key: "7", value: '{"id": "seven"}' }, "does not match");
    assert.equal(await page.inputValue("[name=key]"), "7");
    await inspect(page, "form-refused");
    await submit(page, "Produce", { value: '{"id": 7, "customer": {"city": "Prague"}, "note": "</code><img src=x onerror=alert(1)>"}' });
    await submitDialog(page, "Produce", { value: '{"id": 8, "customer": {"city": "Brno"}, "note": ""}' }, '"city":"Brno"');
    await submit(page, "Apply", { field: "customer.city = Prague" });
    await waitForText(page, "Found 1 record in 2 of 2 offsets");
    await submit(page, "Apply", { columns: "id, customer.city" });
    await page.locator("#records .field", { hasText: "Prague" }).waitFor();
    await inspect(page, "decoded-records");
    await page.locator("#records summary").click();
    await waitForText(page, "Copy value");
    await page.getByText("How to write conditions").click();
    await inspect(page, "opened-record");
    await page.locator("#records td a").first().click();
    await waitForText(page, "<img src=x");
    await inspect(page, "decoded-record");
  });
  await t.test("local time", async () => {
    const time = page.locator("time");
    const at = new Date(await time.getAttribute("datetime"));
    const format = (hours) => new Date(at.getTime() + hours * 3_600_000).toISOString().replace("T", " ").replace("Z", "");
    assert.equal(await time.textContent(), format(5.5));
    await click(page, "button", "Time: local");
    assert.equal(await time.textContent(), format(0));
    await click(page, "button", "Time: UTC");
    await page.goto("topics/orders");
    await submit(page, "Apply", { from: format(5.5) });
    await page.waitForURL(/%2B05%3A30/);
    await page.locator("#records td a").first().click();
    await waitForText(page, "Prague");
  });
  await t.test("copy and send", async () => {
    await click(page, "button", "Copy value");
    await waitForText(page, "Copied");
    assert.equal(JSON.parse(await page.evaluate(() => navigator.clipboard.readText())).customer.city, "Prague");
    await submitDialog(page, "Send again", { target: "archive" }, "was written");
    await waitForText(page, '"city":"Prague"');
    await page.goto("topics/orders/record?partition=0&offset=1");
    await click(page, "link", "Edit and send");
    await submit(page, "Produce", { value: (await page.inputValue("[name=value]")).replace("Brno", "Linz") });
    await waitForText(page, '"city":"Linz"');
  });
  await t.test("units and clearing", async () => {
    await page.goto("topics/archive/configuration?search=retention.ms");
    await submitDialog(page, "Change", { value: "1d 12h" }, "129600000");
    await inspect(page, "units");
    await submitDialog(page, "Clear topic", { confirmation: "archive" }, "No records found");
  });
  await t.test("compare", async () => {
    await page.goto("schemas/subject?subject=orders-value");
    await click(page, "button", "Set compatibility");
    await page.selectOption("[name=level]", "NONE");
    await submit(page.getByRole("dialog"), "Set compatibility");
    await click(page, "link", "New version");
    await submit(page, "Register", { schema: orderSchema({ name: "total", type: "double" }) });
    await click(page, "link", "Compare with version 2");
    await waitForText(page, "not backward compatible");
    await inspect(page, "compare");
    await click(page, "link", "Schemas");
    await waitForText(page, "NONE");
    await inspect(page, "subjects");
    await click(page, "link", "orders-value");
    await submitDialog(page, "Delete subject", {}, "No subjects found");
  });
});

test("a long search", async (t) => {
  const broker = await startBroker(t);
  const producer = await broker.connect("producer");
  await producer.send({ topic: "orders", messages: [{ value: "oldest needle" }] });
  const hay = Array.from({ length: 20 }, () => ({ value: Buffer.alloc(25_000, "hay ") }));
  for (let i = 0; i < 200; i++) await producer.send({ topic: "orders", messages: hay });
  await producer.send({ topic: "orders", messages: [{ value: "newest needle" }] });
  const page = await openBrowser(t, broker);
  await logIn(page);
  // A user has two slots for exports and searches. Exports that nobody reads keep them, so the search must wait.
  const headers = { authorization: `Basic ${btoa("admin:secret")}` };
  const exports = await Promise.all([1, 2].map(() => fetch(broker.url + "topics/orders/export", { headers })));
  await page.goto("topics/orders?value=needle", { waitUntil: "commit" });
  await waitForText(page, "newest needle");
  await waitForText(page, /^Found 1 record in [\d,]+ of 4,002 offsets/);
  await inspect(page, "search");
  await click(page, "button", "Stop");
  await waitForText(page, "Stopped.");
  for (const response of exports) await response.body.cancel();
  await click(page, "link", "Continue");
  await waitForText(page, "oldest needle");
  await page.waitForLoadState();
  assert.deepEqual(await page.locator("#records code").allTextContents(), ["oldest needle"]);
  await page.locator("#stop").waitFor({ state: "hidden" });
});

const needsProc = { skip: process.platform !== "linux" && "reads the CPU time from /proc" };

async function checkPageCPU(t, broker, page, path) {
  await t.test(`CPU of /console/${path}`, async (t) => {
    // Take the best of three rounds, because the broker's background work counts too.
    const [rounds, loadsPerRound] = maxPageCPUMs < Infinity ? [3, 4] : [1, 1];
    let cpuMs = Infinity;
    for (let round = 0; round < rounds; round++) {
      const before = broker.readCPUMs();
      for (let i = 0; i < loadsPerRound; i++) {
        const response = await page.request.get(path, { failOnStatusCode: true });
        assert.ok((await response.body()).length < maxPageBytes);
      }
      cpuMs = Math.min(cpuMs, (broker.readCPUMs() - before) / loadsPerRound);
    }
    t.diagnostic(`${cpuMs} ms`);
    assert.ok(cpuMs < maxPageCPUMs, `${cpuMs} ms`);
  });
}

test("10,000 topics and records of 50 MB", needsProc, async (t) => {
  const broker = await startBroker(t);
  const producer = await fillShop(broker);
  const admin = await broker.connect("admin");
  for (const [topic, compression] of [["large", 0], ["large-gzip", 1]]) {
    await producer.send({ topic, compression, messages: [{ value: Buffer.alloc(50_000_000, "a large record ") }] });
  }
  for (let i = 0; i < 150; i++) await producer.send({ topic: "long", messages: makeOrders(1000) });
  for (let first = 0; first < 10_000; first += 1000) {
    await admin.createTopics({ timeout: 300_000, waitForLeaders: false, topics: Array.from({ length: 1000 }, (_, i) => ({ topic: `tenant-${first + i}` })) });
  }
  const page = await openBrowser(t, broker);
  await logIn(page);
  const largeRecord = "topics/large/record?partition=0&offset=0";
  for (const [name, path, text] of [["many-topics", "topics?search=tenant", "1–50 of 10,000"], ["large-record", largeRecord, "of 47.7 MiB"]]) {
    await page.goto(path);
    await waitForText(page, text);
    await t.test(name, () => inspect(page, name));
  }
  assert.equal((await (await page.request.get(largeRecord.replace("record", "download"))).body()).length, 50_000_000);
  for (const path of [
    "", "nodes/1", "topics", "topics?page=100", "topics?sort=size", "topics/orders", "topics/long?value=absent", "topics/long/partitions",
    "topics/orders/consumers", "topics/orders/configuration", "topics/large", largeRecord, "topics/large/partitions", "topics/large-gzip",
    "topics/large-gzip/partitions", "groups", "groups/details?id=billing", "groups/reset?id=billing&to=end", "transactions", "acls", "users",
  ]) {
    await checkPageCPU(t, broker, page, path);
  }
});

test("a group that reads 10,000 partitions", needsProc, async (t) => {
  const broker = await startBroker(t);
  for (const topic of ["a", "b"]) await broker.runCommand("topics", "create", topic, "--partitions=5000");
  await broker.runCommand("groups", "reset-offsets", "wide", "--topic=a,b", "--to=0", "--apply");
  const page = await openBrowser(t, broker);
  await logIn(page);
  for (const path of ["topics", "topics/a", "topics/a/partitions", "topics/a/consumers", "groups", "groups/details?id=wide", "groups/reset?id=wide&to=end"]) {
    await checkPageCPU(t, broker, page, path);
  }
});
