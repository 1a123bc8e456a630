// Tests the compiled package. OTTLA_BINARY must name the binary, which is also the producer.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, rmdirSync, writeFileSync } from "node:fs";
import { Agent, request } from "node:http";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { startBroker, startCluster } from "ottla";
import { IS_WINDOWS, NEEDS_CLUSTER, temporaryIn, withChild } from "./system.cjs";

function produce(broker) {
  const args = ["console-producer", "--bootstrap-server", broker.bootstrapServers, "--topic", "orders"];
  execFileSync(process.env.OTTLA_BINARY, args, { input: "book\n", stdio: "pipe" });
}

/** Runs a script that has started a broker with require, in its own process group. */
function inNewProcess(script, variables) {
  const options = { env: { ...process.env, ...variables }, encoding: "utf8", timeout: 60_000, detached: true };
  return spawnSync(process.execPath, ["-e", `require("./test/system.cjs").withChild(require("ottla").startBroker).then((broker) => { ${script} })`], options);
}

test("records are filtered and awaited", async () => {
  await using broker = await startBroker({ topics: ["orders"] });
  produce(broker);
  const [record, ...others] = await broker.records("orders", { search: "BOOK", partition: 0, count: 1 });
  assert.deepEqual([record.key, record.value, String(record.valueBytes), record.timestampMs > 0, others], [null, "book", "book", true, []]);
  assert.deepEqual(await broker.records("orders", { after: await broker.mark("orders") }), []);
  await assert.rejects(broker.records("orders", { key: "a", count: 1, timeoutMs: 0 }), /offset 0: key null, value book/);
  await assert.rejects(broker.records("orders", { keys: "a" }), /unknown field/);
});

test("rules fire and requests are listed", async () => {
  await using broker = await startBroker({ topics: ["orders"] });
  const once = { topic: "orders", clientId: "console-producer", times: 1 };
  const rules = [await broker.disconnect("Produce", once), await broker.loseResponse("Produce", once), await broker.fail("Produce", 19, once)];
  await assert.rejects(rules[0].wait(1, 0), /has not fired/);
  produce(broker);
  rules.push(await broker.failAfter("Produce", "REQUEST_TIMED_OUT", once), await broker.delay("Produce", 1, once));
  produce(broker);
  const fired = (await broker.requests("Produce")).filter((request) => request.rule !== null);
  assert.deepEqual(fired.map((request) => [request.rule, request.clientId]), rules.map((rule) => [rule.id, once.clientId]));
  assert.deepEqual(fired.map((request) => request.error ?? request.responded), [false, false, "NOT_ENOUGH_REPLICAS", "REQUEST_TIMED_OUT", true]);
  {
    await using rule = rules[0];
    await rule.wait();
  }
  await broker.clearRules();
  await rules[0].remove();
  assert.equal(await rules[0].hits(), 1);
  await assert.rejects(rules[1].hits(), { status: 404 });
  await broker.clearRequests();
  assert.deepEqual(await broker.requests(), []);
});

test("dev mode and a fixed port", async () => {
  const free = createServer().listen(0, "127.0.0.1");
  await once(free, "listening");
  const { port } = free.address();
  await once(free.close(), "close");
  async function delayOf(start, options) {
    await using broker = await start({ port, ...options });
    await once(connect({ host: "localhost", port, autoSelectFamily: false }).end(), "close");
    const args = ["configs", "--bootstrap-server", broker.bootstrapServers, "--describe", "--all", "--broker", "1"];
    return execFileSync(process.env.OTTLA_BINARY, args, { encoding: "utf8" }).match(/ group.initial.rebalance.delay.ms=(\d+)/)[1];
  }
  assert.equal(await delayOf(startBroker, { dev: true }), "50");
  assert.equal(await delayOf(startBroker, { dev: true, settings: { "group.initial.rebalance.delay.ms": 7 } }), "7");
  if (!IS_WINDOWS) {
    assert.equal(await delayOf(startCluster, { nodes: 1 }), "0");
  }
  await assert.rejects(startBroker({ dev: "false" }), TypeError);
  await assert.rejects(startBroker({ port: 70_000 }), /65535/);
});

test("a rule that never fired names what is missing", async () => {
  const broker = await startBroker({ topics: ["orders"] });
  for (const remove of [(rule) => rule.remove(), (rule) => rule[Symbol.asyncDispose](), () => broker.clearRules(), () => broker.reset(), () => broker.stop()]) {
    await assert.rejects(remove(await broker.disconnect("Produce", { topic: "order" })), /never fired. There is no topic "order"/);
  }
});

test("refusals name the cause", async () => {
  await using broker = await startBroker();
  await assert.rejects(broker.disconnect("Produce", { subject: "a" }), { name: "FaultError", status: 400, message: /topic/ });
  for (const action of ["rebalance", "expireMember", "timeOutTransaction", "runRetention", "runCompaction"]) {
    await assert.rejects(broker[action]("absent"), { status: 404, message: /absent/ });
  }
  const rule = await broker.disconnect("Fetch", { optional: true });
  await broker.reset();
  await assert.rejects(rule.hits(), { status: 404 });
});

test("nodes fail and return", NEEDS_CLUSTER, async () => {
  await using cluster = await startCluster({ topics: ["orders"], settings: { "num.partitions": 2 } });
  assert.equal(cluster.brokers.length, 3);
  const node = await cluster.moveLeader("orders", 1);
  for (const [action, state] of Object.entries({ pauseNode: "paused", resumeNode: "running", killNode: "stopped", restartNode: "running" })) {
    await cluster[action](node);
    assert.equal((await cluster.nodes())[node - 1].state, state);
  }
});

test("a mistyped setting is refused, and a foreign one gives a warning", async (t) => {
  await assert.rejects(startBroker({ settings: { "num.partitons": 3 } }), /Did you mean num.partitions/);
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  const broker = await startBroker({ settings: { 'vendor.license "Ж" %OS%': 3 } });
  await broker.stop();
  assert.equal(mock.callCount(), 1);
  assert.match(mock.calls[0].arguments[0], /vendor.license \\"Ж\\" %OS%/);
});

test("a failed start says why", async () => {
  await assert.rejects(startBroker({ settings: { "num.partitions": "many" } }), /num.partitions/);
  await assert.rejects(startBroker({ nodes: 3 }), /Unknown option nodes/);
  await assert.rejects(startBroker({ topics: "orders" }), TypeError);
  assert.match(inNewProcess("", { OTTLA_BINARY: "./absent" }).stderr, /did not start.*absent/);
});

test("a start has a deadline", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const starting = startBroker();
  t.mock.timers.runAll();
  await assert.rejects(starting, /not ready within/);
});

test("a cluster is refused on Windows", { skip: !IS_WINDOWS && "needs Windows" }, async () => {
  await assert.rejects(startCluster(), /not available on Windows/);
});

test("a chosen directory stays after a kill", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "ottla-"));
  t.after(() => rmSync(directory, { recursive: true, maxRetries: 10 }));
  const broker = await withChild(() => startBroker({ settings: { "log.dirs": directory } }));
  broker.child.kill("SIGKILL");
  await broker.stop();
  assert.ok(readdirSync(directory).includes("meta.properties"));
});

const ENDS = [
  ["", 0],
  ["broker.stop().then(() => broker.stop()).then(() => assert.equal(broker.child.exitCode, 0))", 0],
  ["broker.child.kill(9); broker.stop()", 0],
  IS_WINDOWS ? ["process.kill(process.pid, 9)", 1] : ["process.kill(-process.pid, 9)", "SIGKILL"],
];

for (const [script, end] of ENDS) {
  test(`nothing is left after the script "${script}"`, { timeout: 120_000 }, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), "ottla-test Zoë Ж 李-"));
    const ended = inNewProcess(script, temporaryIn(directory));
    assert.equal(ended.signal ?? ended.status, end, ended.stderr);
    assert.doesNotMatch(ended.stderr, /Error/);
    while (readdirSync(directory).length > 0) {
      await setTimeout(10, undefined, { signal: t.signal });
    }
    rmdirSync(directory);
  });
}

test("a schema registry is served on request", async () => {
  await using broker = await startBroker({ schemaRegistry: true });
  const options = { method: "POST", headers: { "Content-Type": "application/json" }, agent: new Agent() };
  const sent = request(`${broker.schemaRegistryUrl}/subjects/orders-value/versions`, options).end(JSON.stringify({ schema: '"long"' }));
  const [response] = await once(sent, "response");
  assert.equal(response.resume().statusCode, 200);
  await using plain = await startBroker();
  assert.throws(() => plain.schemaRegistryUrl, /schemaRegistry: true/);
});

test("waits and reports need no failures on demand", async () => {
  await using broker = await startBroker({ topics: ["orders"], settings: { "ottla.faults.enable": false } });
  await assert.rejects(broker.waitForAssignment("a b&c+ü", { members: 2, timeoutMs: 0 }), { message: /^Timed out .*a b&c\+ü.*No client has connected/s });
  await assert.rejects(broker.waitForCommit("billing", { timeout: 1, timeoutMs: 0 }), { status: 400, message: /timeout/ });
  await assert.rejects(broker.waitForCommit("billing", "orders"), TypeError);
  produce(broker);
  await broker.waitForRecords("orders", 1);
  assert.match(await broker.report(), /Topic "orders": 1 record written/);
  await broker.stop();
  assert.equal(await broker.report(), "The broker has stopped.");
});

test("a mark leaves out earlier records, and a reset can keep topics", async () => {
  await using broker = await startBroker({ topics: ["orders"] });
  produce(broker);
  const after = await broker.mark("orders");
  await assert.rejects(broker.waitForRecords("orders", 1, { after, timeoutMs: 0 }), /it has 0/);
  await broker.reset({ keepTopics: true });
  assert.equal(await broker.mark("orders"), after);
  await assert.rejects(broker.waitForRecords("orders", 1, { timeoutMs: 0 }), /it has 0/);
  produce(broker);
  await broker.waitForRecords("orders", 1, { after });
});

test("SASL_SSL comes with client settings, and faults need no login", async () => {
  await using broker = await startBroker({ saslSsl: "app:secret", topics: ["orders"] });
  const { bootstrapServers, javaFile } = broker.saslSsl;
  const args = ["topics", "--list", "--bootstrap-server", bootstrapServers, "--command-config", javaFile];
  assert.equal(execFileSync(process.env.OTTLA_BINARY, args, { encoding: "utf8" }), "orders\n");
  await broker.reset();
  await assert.rejects(startBroker({ saslSsl: true }), TypeError);
});

test("a seed is there after the start and after a reset", async (t) => {
  const seed = mkdtempSync(join(tmpdir(), "seed-"));
  t.after(() => rmSync(seed, { recursive: true }));
  mkdirSync(join(seed, "records"));
  writeFileSync(join(seed, "topics.txt"), "orders:3\n");
  writeFileSync(join(seed, "records/orders.jsonl"), '{"key":"a","value":"b"}\n'.repeat(2));
  await using broker = await startBroker({ seed });
  await broker.waitForRecords("orders", 2);
  await broker.reset();
  await broker.waitForRecords("orders", 2);
});
