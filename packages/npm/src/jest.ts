// For Jest: `testEnvironment: "ottla/jest"` adds what the brokers saw to the errors of a failing test. Only an environment learns of failures.

import { TestEnvironment } from "jest-environment-node";
import { watchTest } from "./watch";

export default class OttlaEnvironment extends TestEnvironment {
  readonly #ends = new WeakMap<object, Awaited<ReturnType<typeof watchTest>>>();

  async handleTestEvent({ name, test }: { name: string; test?: { errors: unknown[] } }): Promise<void> {
    if (test && name === "test_started") {
      this.#ends.set(test, await watchTest(this.global));
    } else if (test && name === "test_done") {
      const report = await this.#ends.get(test)?.(test.errors.length > 0, test.errors.flat()).catch((unfired: Error) => unfired.message);
      if (report) {
        test.errors.push({ message: report, stack: report });
      }
    }
  }
}
