// Connects the brokers of this process with the tests that run.

import type { Journal, Window } from "./journal";

interface Test {
  windows: Map<Journal, Window>;
  /** Where the topics ended when it began. An error fails only a wait that needs them. */
  marks: Map<Journal, string[] | Error>;
  reportsOfStopped: Map<Journal, string>;
  /** The error with which it fails at its end, unless it has failed for another reason. */
  unfired?: Error;
}

/** A fault rule that is not optional has never fired. */
export class UnfiredRuleError extends Error {
  override readonly name = "UnfiredRuleError";
}

/**
 * Throws the error again, or keeps it for the end of the running test. `await using` does not tell whether its block has thrown,
 * and a second error would hide the first.
 */
export function deferUnfired(error: unknown): void {
  const [test, ...others] = registry().tests;
  if (!(error instanceof UnfiredRuleError) || !test || others.length > 0) {
    throw error;
  }
  test.unfired ??= error;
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

/** Undefined if all records of the topic are newer than the running test. */
export function markOfTest(journal: Journal, topic: string): string | undefined {
  const found = [...registry().tests].map((test) => {
    const marks = test.marks.get(journal) ?? [];
    if (!Array.isArray(marks)) {
      throw new Error(`The start of this test was not marked: ${marks.message}`);
    }
    return marks.find((mark) => mark.startsWith(`${topic}:`));
  });
  if (found.length === 0) {
    throw new Error("The start of this test is not known: set up ottla/vitest, ottla/jest or ottla/node-test, or use mark() and { after }");
  }
  // Nothing tells which of the running tests has called.
  if (new Set(found).size > 1) {
    throw new Error("Concurrent or nested tests began at different offsets of this topic: use mark() and { after }");
  }
  return found[0];
}

/**
 * Call the result at the test's end. It resolves to the report, which is empty unless the test has failed, or if its errors have it already.
 * It rejects if the test would pass although one of its rules never fired.
 */
export async function watchTest(scope?: object): Promise<(hasFailed: boolean, errors?: unknown[]) => Promise<string>> {
  const { journals, tests } = registry(scope);
  const test: Test = { windows: new Map([...journals].map((journal) => [journal, journal.window])), marks: new Map(), reportsOfStopped: new Map() };
  await Promise.all([...journals].map(async (journal) => test.marks.set(journal, await journal.markAll().catch((error: Error) => error))));
  tests.add(test);
  return async (hasFailed, errors = []) => {
    const needsReport = hasFailed || test.unfired !== undefined;
    const reports = await Promise.all([...(needsReport ? journals : [])].map(async (each) => [each, await each.report(test.windows.get(each))] as const));
    tests.delete(test);
    journals.forEach((journal) => journal.advance());
    if (!needsReport) {
      return "";
    }
    // A concurrent test may have stopped a broker meanwhile, and closed its logs.
    const text = [...new Map([...reports, ...test.reportsOfStopped])]
      .filter(([journal]) => !errors.some((error) => journal.isReportedBy(error)))
      .map(([journal, report]) => `${journal.title}:\n${report}`)
      .join("\n");
    if (!hasFailed) {
      throw new UnfiredRuleError(`${test.unfired?.message}\n\n${text}\n`);
    }
    return text;
  };
}
