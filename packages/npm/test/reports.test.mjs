// Tests what a failing test shows of its broker, and logins. `compat-tests/run faults` sets FRAMEWORKS, a node_modules with Vitest and Jest, and CERTIFICATES.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { mkdtempDisposable, open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { startBroker, startCluster } from "ottla";
import { read } from "../dist/process.js";
import { watchTest } from "../dist/watch.js";
import { NEEDS_CLUSTER, temporaryIn } from "./system.cjs";

const { OTTLA_BINARY, FRAMEWORKS, CERTIFICATES } = process.env;
const REFUSAL = /^Refused: .*keyed/m;
const PLAIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret"';
const SECURED = {
  "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
  "inter.broker.listener.name": "PLAINTEXT",
  "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
  "sasl.mechanism.inter.broker.protocol": "PLAIN",
  "listener.name.plaintext.plain.sasl.jaas.config": `${PLAIN} user_admin="secret";`,
  "listener.name.plaintext.oauthbearer.sasl.jaas.config": "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
  "super.users": "User:admin",
};

const SUITES = {
  "node:test": {
    "suite.test.mjs": 'import "ottla/node-test"; import * as t from "node:test"; import add from "./failing.cjs"; t.describe("all", () => add(t.test, t.before, t.afterEach));',
    args: ["--test", "--test-reporter=spec", "suite.test.mjs"],
  },
  vitest: {
    "suite.test.mjs": 'import * as t from "vitest"; import add from "./failing.cjs"; add(t.test, t.beforeAll, t.afterEach);',
    "vitest.config.mjs": 'export default { test: { setupFiles: ["ottla/vitest"], testTimeout: 60_000, hookTimeout: 60_000 } };',
    // On GitHub, Vitest would add a reporter that repeats each failure.
    args: ["node_modules/vitest/vitest.mjs", "run", "--reporter=default"],
  },
  jest: {
    "suite.test.js": 'require("./failing.cjs")(test, beforeAll, afterEach);',
    "jest.config.json": '{ "testEnvironment": "ottla/jest", "testTimeout": 60000, "transform": {}, "cacheDirectory": "cache" }',
    args: ["node_modules/jest/bin/jest.js"],
  },
};

function refuse(broker, ...settings) {
  const args = ["console-producer", "--bootstrap-server", broker.bootstrapServers, "--topic", "keyed", ...settings.map((each) => `--command-property=${each}`)];
  spawnSync(OTTLA_BINARY, args, { input: "book\n" });
}

for (const [name, { args, ...files }] of Object.entries(SUITES)) {
  test(`only failing tests show what their broker saw in ${name}`, { skip: !FRAMEWORKS && "needs FRAMEWORKS" }, (t) => {
    // On Windows, the temporary directory can have a short name such as RUNNER~1, and the frameworks compare paths.
    const cwd = realpathSync.native(mkdtempSync(join(tmpdir(), "ottla-test-")));
    t.after(() => rmSync(cwd, { recursive: true, maxRetries: 10 }));
    for (const each of ["package.json", "dist"]) {
      cpSync(each, join(cwd, "node_modules/ottla", each), { recursive: true });
    }
    for (const each of ["vitest", "jest", "jest-environment-node"]) {
      try {
        symlinkSync(join(FRAMEWORKS, each), join(cwd, "node_modules", each), "junction");
      } catch (error) {
        if (error.code !== "ENOTSUP") {
          throw error;
        }
        t.skip("needs links, which Wine 8 lacks");
        return;
      }
    }
    for (const each of ["failing.cjs", "system.cjs"]) {
      cpSync(join("test", each), join(cwd, each));
    }
    for (const [file, text] of Object.entries(files)) {
      writeFileSync(join(cwd, file), text);
    }
    // A broker that is killed and never stopped leaves its data.
    const env = { ...process.env, ...temporaryIn(cwd), NO_COLOR: "1", NODE_TEST_CONTEXT: undefined };
    const { stdout, stderr } = spawnSync(process.execPath, args, { cwd, env, encoding: "utf8", timeout: 120_000 });
    const output = stdout + stderr;
    const reports = [...output.matchAll(/(?<!make it optional\W*)Ottla at .*\n\W*(.*)/g)].map((found) => found[1]);
    // The test with its own broker shows two reports, and those that wait or have an unfired rule have the report in their errors.
    const expected = [/client/i, /^Refused: .*keyed/, /^Hint: .*auto.offset.reset/, /client/i, /Refused.*own/, /^The broker has died \(SIGKILL\)/];
    assert.equal(reports.length, expected.length, output);
    expected.forEach((pattern, index) => assert.match(reports[index], pattern, output));
    assert.match(output, /failure 1.*failure 2.*failure 3 with 1 hint.*failure 4.*Timed out after.*2 new records: it has 1.*never fired. There is no topic.*make it optional\W*Ottla at.*failure 5/s);
    assert.doesNotMatch(output, /Refused: .*unseen|ECONN/);
  });
}

test("all nodes report, also to a test during which another has ended", NEEDS_CLUSTER, async () => {
  await using cluster = await startCluster({ topics: ["keyed:1:3:compact"] });
  const end = await watchTest();
  for (const node of [1, 2]) {
    await cluster.moveLeader("keyed", 0, node);
    refuse(cluster);
  }
  assert.equal(await (await watchTest())(false), "");
  await cluster.killNode(1);
  const report = await end(true);
  assert.match(report, REFUSAL);
  assert.match(report, /^Node 1 /m);
  assert.equal(report.match(/keyed.* \(refusals\)$/gm)?.length, 1, report);
});

test("a wait does not guess when its test began", async () => {
  await using broker = await startBroker({ topics: ["keyed"] });
  const wait = () => broker.waitForRecords("keyed", 1, { inThisTest: true });
  await assert.rejects(wait(), /not known/);
  const endFirst = await watchTest();
  spawnSync(OTTLA_BINARY, ["console-producer", "--bootstrap-server", broker.bootstrapServers, "--topic", "keyed"], { input: "book\n" });
  const endSecond = await watchTest();
  await assert.rejects(wait(), /Concurrent/);
  await endSecond(false);
  await wait();
  await endFirst(false);
});

const token = [{ alg: "none" }, { sub: "admin", iat: 1, exp: 9999999999 }].map((part) => `${Buffer.from(JSON.stringify(part)).toString("base64url")}.`).join("");

for (const credentials of [{}, { login: { username: "admin", password: "secret" } }, { token }]) {
  const [kind] = Object.keys(credentials);
  test(`a secured broker with ${kind ?? "no credentials"}`, async () => {
    const end = await watchTest();
    await using broker = await startBroker({ topics: ["keyed:1:1:compact"], settings: SECURED, ...credentials });
    refuse(broker, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", `sasl.jaas.config=${PLAIN};`);
    assert.match(await end(true), kind ? REFUSAL : /keyed.* \(refusals\)$/m);
    if (kind) {
      assert.equal(await (await broker.disconnect("Fetch", { optional: true })).hits(), 0);
    } else {
      await assert.rejects(broker.disconnect("Fetch"), { status: 401 });
      await assert.rejects(broker.waitForRecords("keyed", 1), { status: 401 });
      await assert.rejects(broker.hints(), { status: 401 });
    }
  });
}

test("a client certificate is a login", { skip: !CERTIFICATES && "needs CERTIFICATES" }, async () => {
  const [ca, cert, key] = ["ca.pem", "client.pem", "client.key"].map((name) => readFileSync(join(CERTIFICATES, name)));
  const settings = {
    "ottla.http.ssl.enable": true,
    "listener.name.http.ssl.client.auth": "required",
    "ssl.keystore.type": "PEM",
    "ssl.keystore.location": join(CERTIFICATES, "broker.both.pem"),
    "ssl.truststore.type": "PEM",
    "ssl.truststore.location": join(CERTIFICATES, "ca.pem"),
    "super.users": "User:CN=client",
  };
  await using broker = await startBroker({ settings, tls: { ca, cert, key } });
  assert.equal(await (await broker.disconnect("Fetch", { optional: true })).hits(), 0);
  assert.deepEqual(await broker.hints(), []);
});

test("a rotated log is read from its start", async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "ottla-log-"));
  await using log = await open(join(directory.path, "node.log"), "w+");
  await log.write("new");
  assert.deepEqual([read(log.fd, 3), read(log.fd, 100)], ["", "new"]);
});
