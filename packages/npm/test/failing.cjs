// Tests that fail on purpose, in the framework whose functions are given. reports.test.mjs reads what that prints.

/* eslint-disable @typescript-eslint/no-require-imports, no-undef -- Jest loads only CommonJS by default. */
const assert = require("node:assert/strict");
const { spawnSync } = require("node:child_process");
const { startBroker } = require("ottla");
const { withChild } = require("./system.cjs");

function tool(broker, ...args) {
  return spawnSync(process.env.OTTLA_BINARY, [...args, "--bootstrap-server", broker.bootstrapServers], { input: "book\n", encoding: "utf8" }).stderr;
}

module.exports = (test, beforeAll, afterEach) => {
  let shared;
  beforeAll(async () => {
    shared = await withChild(() => startBroker({ topics: ["orders", "unseen:1:1:compact", "keyed:1:1:compact"] }));
  });
  afterEach(() => shared.clearRules());

  test("passing", () => assert.match(tool(shared, "console-producer", "--topic", "unseen"), /unseen/));

  test("quiet", () => assert.fail("failure 1"));

  test("refused", () => {
    tool(shared, "console-producer", "--topic", "keyed");
    assert.fail("failure 2");
  });

  test("hinted", async () => {
    tool(shared, "console-producer", "--topic", "orders");
    for (let tries = 0; tries < 50 && (await shared.hints()).length === 0; tries++) {
      tool(shared, "console-consumer", "--topic", "orders", "--group", `late-${tries}`, "--timeout-ms", "300");
    }
    assert.fail(`failure 3 with ${(await shared.hints()).length} hint`);
  });

  test("stopped", async () => {
    const own = await startBroker({ topics: ["own:1:1:compact"] });
    tool(own, "console-producer", "--topic", "own");
    await own.stop();
    assert.fail("failure 4");
  });

  test("waiting", () => {
    tool(shared, "console-producer", "--topic", "orders");
    return shared.waitForRecords("orders", 2, { inThisTest: true, timeoutMs: 0 });
  });

  test("unfired", async () => {
    const rule = await shared.disconnect("Produce", { topic: "order" });
    await rule[Symbol.asyncDispose]();
  });

  test("killed", () => {
    shared.child.kill("SIGKILL");
    assert.fail("failure 5");
  });
};
