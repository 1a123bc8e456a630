// Connects the brokers of this process with the tests that run.

import type { Journal, Window } from "./journal";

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
    // A broker that stops cannot know yet whether its test fails.
    await Promise.all([...tests].map(async (test) => test.reportsOfStopped.set(journal, await journal.report(test.windows.get(journal)))));
  };
}

/** Call the result at the test's end. It resolves to the report, which is empty unless the test has failed, or if its errors have it already. */
export function watchTest(scope?: object): (hasFailed: boolean, errors?: unknown[]) => Promise<string> {
  const { journals, tests } = registry(scope);
  const test: Test = { windows: new Map([...journals].map((journal) => [journal, journal.window])), reportsOfStopped: new Map() };
  tests.add(test);
  return async (hasFailed, errors = []) => {
    const reports = await Promise.all([...(hasFailed ? journals : [])].map(async (each) => [each, await each.report(test.windows.get(each))] as const));
    tests.delete(test);
    journals.forEach((journal) => journal.advance());
    if (!hasFailed) {
      return "";
    }
    // A concurrent test may have stopped a broker meanwhile, and closed its logs.
    return [...new Map([...reports, ...test.reportsOfStopped])]
      .filter(([journal]) => !errors.some((error) => journal.isReportedBy(error)))
      .map(([journal, report]) => `${journal.title}:\n${report}`)
      .join("\n");
  };
}
