// For node:test: `import "ottla/node-test"` shows what the brokers saw in the diagnostics of a failing test.

import { beforeEach, type TestContext } from "node:test";
import { watchTest } from "./watch";

beforeEach(async (context) => {
  const t = context as TestContext;
  const end = await watchTest();
  t.after(async () => (await end(t.passed === false, [t.error])).match(/.+/g)?.forEach((line) => t.diagnostic(line)));
});
