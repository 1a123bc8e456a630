/// <reference lib="esnext.disposable" preserve="true" />

import { setTimeout } from "node:timers/promises";
import { type Call, FaultError, ignoreDeath } from "./control";
import { UnfiredRuleError, deferUnfired } from "./watch";

/** Which requests of an API a rule applies to, and how often: by default all, always. */
export interface Scope {
  topic?: string;
  partition?: number;
  group?: string;
  transactionalId?: string;
  clientId?: string;
  /** Only requests to the broker with this id. */
  node?: number;
  /** Lets so many matching requests pass first. */
  skip?: number;
  times?: number;
  probability?: number;
  /** With `probability`: the same seed fires on the same matching requests. */
  seed?: number;
  /** Lets the test pass although the rule never fires. */
  optional?: boolean;
}

/** @internal */
export interface RuleStatus {
  hits: number;
  unfired?: string;
}

/** Throws if one of these rules never fired and is not optional. @internal */
export function failUnfired(rules: RuleStatus[]): void {
  const failures = rules.flatMap((rule) => rule.unfired ?? []);
  if (failures.length > 0) {
    throw new UnfiredRuleError(failures.join("\n"));
  }
}

/** A rule in the broker. `await using` removes it at the end of the block. */
export class Rule {
  readonly id: number;
  readonly #send: Call;
  #finalHits?: number;

  /** @internal */
  constructor(send: Call, id: number) {
    this.id = id;
    this.#send = send;
  }

  /** How often the rule has fired. After `remove`, the final count. */
  async hits(): Promise<number> {
    return this.#finalHits ?? (await this.#call("GET")).hits;
  }

  /** Waits until the rule has fired so often; rejects after the timeout. */
  async wait(hits = 1, timeoutMs = 30_000): Promise<void> {
    const deadline = AbortSignal.timeout(timeoutMs);
    while ((await this.hits()) < hits) {
      if (deadline.aborted) {
        throw new Error(`Rule ${this.id} has not fired ${hits} times within ${timeoutMs} ms`);
      }
      await setTimeout(10);
    }
  }

  /** Removes the rule, unless it is gone already. Rejects if it never fired and is not optional. */
  async remove(): Promise<void> {
    try {
      const status = await this.#call("DELETE");
      this.#finalHits = status.hits;
      failUnfired([status]);
    } catch (error) {
      if (!(error instanceof FaultError && error.status === 404)) {
        throw error;
      }
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    // A broker that has died has no rules, and this error would hide that of the block.
    return this.remove().catch(deferUnfired).catch(ignoreDeath);
  }

  #call(method: string): Promise<RuleStatus> {
    return this.#send(method, `rules/${this.id}`);
  }
}
