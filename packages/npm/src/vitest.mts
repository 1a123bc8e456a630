// For Vitest: `setupFiles: ["ottla/vitest"]` adds what the brokers saw to the error of a failing test.

import { beforeEach } from "vitest";
import { watchTest } from "./watch.js";

beforeEach(async ({ task, onTestFinished }) => {
  const end = await watchTest();
  onTestFinished(async () => {
    const report = await end(task.result?.state === "fail", task.result?.errors);
    const error = task.result?.errors?.at(-1);
    if (report && error) {
      error.message += `\n\n${report}\n`;
    }
  });
});
