// Connects the brokers of this process with the tests that run.

import type { Journal, Window } from "./journal";

// A broker that stops cannot know yet whether its test fails. A passing test must not wait long for a paused node.
const STOP_TIMEOUT_MS = 200;

interface Test {
  windows: Map<Journal, Window>;
  reportsOfStopped: Map<Journal, string>;
}

interface Registry {
  journals: Set<Journal>;
  tests: Set<Test>;
}

/** In a global, because Jest loads this module once for its environment, and again after each `resetModules`. */
function registry(scope: object = globalThis): Registry {
  return ((scope as Record<symbol, Registry>)[Symbol.for("ottla.registry")] ??= { journals: new Set(), tests: new Set() });
}

/** Call the result before the broker stops. */
export function watchBroker(journal: Journal): () => Promise<void> {
  const { journals, tests } = registry();
  journals.add(journal);
  return async () => {
    journals.delete(journal);
    await Promise.all([...tests].map(async (test) => test.reportsOfStopped.set(journal, await journal.report(test.windows.get(journal), STOP_TIMEOUT_MS))));
  };
}

/** Call the result at the test's end. It resolves to the report, which is empty unless the test has failed. */
export function watchTest(scope?: object): (hasFailed: boolean) => Promise<string> {
  const { journals, tests } = registry(scope);
  const test: Test = { windows: new Map([...journals].map((journal) => [journal, journal.window])), reportsOfStopped: new Map() };
  tests.add(test);
  return async (hasFailed) => {
    const reports = await Promise.all([...(hasFailed ? journals : [])].map(async (each) => [each, await each.report(test.windows.get(each))] as const));
    tests.delete(test);
    journals.forEach((journal) => journal.advance());
    // A concurrent test may have stopped a broker meanwhile, and closed its logs.
    return hasFailed ? [...new Map([...reports, ...test.reportsOfStopped]).values()].filter(Boolean).join("\n") : "";
  };
}
