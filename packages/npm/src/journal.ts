// What a broker saw during a test: its hints, its refusals, the warnings in its log, and its death.

import { fstatSync } from "node:fs";
import { performance } from "node:perf_hooks";
import { type Credentials, send } from "./control";
import { type BrokerProcess, read } from "./process";

const MAX_LINES = 50;
const LAST_LINES = 5;
const TIMEOUT_MS = 2000;

// Each broker of a test warns that failures on demand are on.
const WARNINGS = /^\[.{23}\] (?:WARN|ERROR) (?!Failures on demand are on).*|^thread .* panicked at .*(?:\n[^[\n].*)*/gm;
const EXPLANATIONS = /^\[.{23}\] INFO .* \((?:hints|refusals)\)$/gm;
const ENDED_NODES = /^node \d+ has ended \(.*\)(?=;)/gm;

/** A likely mistake that the broker has noticed. Tests can rely on `kind`; `text` is for people. */
export interface Hint {
  kind: string;
  timeMs: number;
  text: string;
}

interface Observations {
  enabled: boolean;
  hints: Hint[];
  refusals: { count: number; text: string }[];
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
  readonly #process: BrokerProcess;
  readonly #credentials: Credentials;

  constructor(process: BrokerProcess, credentials: Credentials) {
    this.#process = process;
    this.#credentials = credentials;
  }

  advance(): void {
    const logs = [this.#process.stderr, ...this.#process.nodes.map((node) => node.log)];
    // Not Date.now, which fake timers replace.
    const sinceMs = Math.floor(performance.timeOrigin + performance.now());
    this.window = { sinceMs, offsets: new Map(logs.map((log) => [log, fstatSync(log).size])) };
  }

  async hints(): Promise<Hint[]> {
    const responses = await this.#ask(this.window, TIMEOUT_MS);
    if (responses.every((response) => response.status === "rejected")) {
      throw responses[0].reason;
    }
    const hints = responses.flatMap((response) => (response.status === "fulfilled" ? response.value.hints : []));
    return [...new Map(hints.map((hint) => [hint.text, hint])).values()].sort((a, b) => a.timeMs - b.timeMs);
  }

  /** Empty if there is nothing to say. It never rejects, which would hide the test's own failure. */
  async report(window = WHOLE_LIFE, timeoutMs = TIMEOUT_MS): Promise<string> {
    const lines = [...new Set(await this.#lines(window, timeoutMs).catch((error) => [`No report: ${error}`]))];
    const rest = lines.length > MAX_LINES ? [`... and ${lines.length - MAX_LINES} more lines`] : [];
    return lines.length === 0 ? "" : [`Ottla at ${this.#process.addresses.bootstrap_servers}:`, ...lines.slice(0, MAX_LINES), ...rest].join("\n");
  }

  async #lines(window: Window, timeoutMs: number): Promise<string[]> {
    const { stderr, nodes } = this.#process;
    const responses = await this.#ask(window, timeoutMs);
    const seen = responses.flatMap((response) => (response.status === "fulfilled" ? [response.value] : []));
    const find = (pattern: RegExp, log: number) => read(log, window.offsets.get(log)).match(pattern)?.flatMap((found) => found.split("\n")) ?? [];
    const inLog = (pattern: RegExp, { id, log }: (typeof nodes)[0]) => find(pattern, log).map((line) => (log === stderr ? line : `node ${id}: ${line}`));
    const isUnreachable = responses.every((response) => response.status === "rejected" && "syscall" in response.reason);
    const death = await this.#process.death(isUnreachable);
    const counts = new Map<string, number>();
    for (const { text, count } of seen.flatMap((each) => each.refusals)) {
      counts.set(text, (counts.get(text) ?? 0) + count);
    }
    return [
      ...find(ENDED_NODES, stderr),
      ...(death ? [`The broker has died (${death}). Its last lines:`, ...(read(stderr).match(/.+/g) ?? []).slice(-LAST_LINES)] : []),
      ...seen.flatMap((each) => each.hints).map((hint) => `Hint: ${hint.text}`),
      ...[...counts].map(([text, count]) => `Refused: ${text}${count > 1 ? ` (${count} times)` : ""}`),
      ...nodes.filter((_, index) => responses[index].status === "rejected").flatMap((node) => inLog(EXPLANATIONS, node)),
      ...nodes.flatMap((node) => inLog(WARNINGS, node)),
    ];
  }

  #ask({ sinceMs }: Window, timeoutMs: number): Promise<PromiseSettledResult<Observations>[]> {
    return Promise.allSettled(this.#process.nodes.map(async ({ http }) => {
      const response = http === null ? null : await send<Observations>("GET", `${http}/hints?since=${sinceMs}`, this.#credentials, undefined, timeoutMs);
      if (!response?.enabled) {
        throw new Error("Hints are off in this broker, or it has no HTTP listener");
      }
      return response;
    }));
  }
}
