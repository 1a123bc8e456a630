// Asks a broker what it saw during a test, and shows the end of its logs if it cannot tell.

import { fstatSync } from "node:fs";
import { performance } from "node:perf_hooks";
import { IS_WINDOWS } from "./binary";
import { type Credentials, FaultError, send } from "./control";
import { type BrokerProcess, read } from "./process";

const LAST_LINES = 15;
const HINTS_TIMEOUT_MS = 2000;
const REPORT_TIMEOUT_MS = 5000;
const DEFAULT_WAIT_MS = 30_000;
// After a wait has timed out, the broker still has to write its report.
const WAIT_MARGIN_MS = 10_000;
const GATEWAY_TIMEOUT = 504;
// The broker notes times in milliseconds. On Windows, our clock can also be a tick behind its clock.
const CLOCK_TICK_MS = IS_WINDOWS ? 16 : 1;

/** A likely mistake that the broker has noticed. Tests can rely on `kind`; `text` is for people. */
export interface Hint {
  kind: string;
  timeMs: number;
  text: string;
}

export interface WaitOptions {
  /** By default 30,000. Then the wait rejects, with the report as its message. */
  timeoutMs?: number;
}

/** Where a report begins: the time, and the offset in each log by its descriptor. */
export interface Window {
  sinceMs: number;
  offsets: Map<number, number>;
}

const WHOLE_LIFE: Window = { sinceMs: 0, offsets: new Map() };

export class Journal {
  /** That of the next test. */
  window = WHOLE_LIFE;
  readonly title: string;
  readonly #process: BrokerProcess;
  readonly #credentials: Credentials;
  #timeoutMessage?: string;

  constructor(process: BrokerProcess, credentials: Credentials) {
    this.title = `Ottla at ${process.addresses.bootstrap_servers}`;
    this.#process = process;
    this.#credentials = credentials;
  }

  advance(): void {
    // Otherwise the window could include the end of the previous test. Fake timers do not replace this sleep.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, CLOCK_TICK_MS);
    const logs = [this.#process.stderr, ...this.#process.nodes.map((node) => node.log)];
    // Not Date.now, which fake timers replace.
    const sinceMs = Math.floor(performance.timeOrigin + performance.now());
    this.window = { sinceMs, offsets: new Map(logs.map((log) => [log, fstatSync(log).size])) };
  }

  async hints(): Promise<Hint[]> {
    const responses = await Promise.allSettled(this.#process.nodes.map((node) => this.#hintsOf(node.http)));
    if (responses.every((response) => response.status === "rejected")) {
      throw responses[0].reason;
    }
    const hints = responses.flatMap((response) => (response.status === "fulfilled" ? response.value : []));
    return [...new Map(hints.map((hint) => [hint.text, hint])).values()].sort((a, b) => a.timeMs - b.timeMs);
  }

  async mark(topic: string): Promise<string> {
    return (await this.#get<{ mark: string }>(this.#base, `/wait/mark?${new URLSearchParams({ topic })}`, DEFAULT_WAIT_MS + WAIT_MARGIN_MS)).mark;
  }

  /** The broker waits briefly for new leaders, and then responds with the marks that it has. */
  async markAll(): Promise<string[]> {
    return (await this.#get<{ marks: string[] }>(this.#base, "/wait/mark?timeout_ms=2000", REPORT_TIMEOUT_MS)).marks;
  }

  /** The broker refuses an option that the condition does not have. */
  async wait<T>(condition: string, subject: object, options: WaitOptions = {}): Promise<T> {
    if (typeof options !== "object") {
      throw new TypeError("Expected options such as { timeoutMs: 5000 }");
    }
    const { timeoutMs = DEFAULT_WAIT_MS, ...others } = options;
    const wholeMs = Math.round(timeoutMs);
    const query = new URLSearchParams({ timeout_ms: String(wholeMs), since: String(this.window.sinceMs) });
    for (const [name, value] of [...Object.entries(subject), ...Object.entries(others)]) {
      if (value !== undefined) {
        query.append(name, String(value));
      }
    }
    try {
      return await this.#get<T>(this.#base, `/wait/${condition}?${query}`, wholeMs + WAIT_MARGIN_MS);
    } catch (error) {
      if (error instanceof FaultError && error.status === GATEWAY_TIMEOUT) {
        this.#timeoutMessage = error.message;
      }
      throw error;
    }
  }

  /** Whether the error is the timeout of a wait, whose message has the report already. Frameworks copy errors, so only the message tells. */
  isReportedBy(error: unknown): boolean {
    return this.#timeoutMessage !== undefined && (error as Error | undefined)?.message === this.#timeoutMessage;
  }

  /** It never rejects, which would hide the test's own failure. */
  async report(window = WHOLE_LIFE): Promise<string> {
    try {
      return (await this.#get<{ text: string }>(this.#base, `/report?since=${window.sinceMs}`, REPORT_TIMEOUT_MS)).text;
    } catch (error) {
      return this.#lastLines(window, error as Error).catch((logError) => `No report: ${logError}`);
    }
  }

  async #lastLines(window: Window, error: Error): Promise<string> {
    const { stderr, nodes } = this.#process;
    const death = await this.#process.death("code" in error && String(error.code).startsWith("ECONN"));
    // It may have died in an earlier test.
    const { offsets } = death ? WHOLE_LIFE : window;
    const tail = (log: number): string[] => (read(log, offsets.get(log)).match(/.+/g) ?? []).slice(-LAST_LINES);
    const status = error instanceof FaultError ? `status ${error.status}: ` : "";
    const reason = error.name === "AbortError" ? "timed out" : status + error.message.split("\n")[0];
    return [
      death ? `The broker has died (${death}). Its last lines:` : `The broker gave no report (${reason}). Its last lines:`,
      ...tail(stderr),
      ...nodes.filter((node) => node.log !== stderr).flatMap((node) => tail(node.log).map((line) => `node ${node.id}: ${line}`)),
    ].join("\n");
  }

  async #hintsOf(node: string | null): Promise<Hint[]> {
    const response = await this.#get<{ enabled: boolean; hints: Hint[] }>(node, `/hints?since=${this.window.sinceMs}`, HINTS_TIMEOUT_MS);
    if (!response.enabled) {
      throw new Error("Hints are off in this broker");
    }
    return response.hints;
  }

  /** The listener that responds for all nodes. */
  get #base(): string | null {
    return this.#process.addresses.control ?? this.#process.nodes[0].http;
  }

  async #get<T>(listener: string | null, path: string, timeoutMs: number): Promise<T> {
    if (listener === null) {
      throw new Error("The broker has no HTTP listener");
    }
    return send<T>("GET", listener + path, this.#credentials, undefined, timeoutMs);
  }
}
