/// <reference lib="esnext.disposable" preserve="true" />

import { setTimeout } from "node:timers/promises";
import { type Call, FaultError, ignoreDeath } from "./control";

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
    return this.#finalHits ?? this.#call("GET");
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

  /** Removes the rule, unless it is gone already. */
  async remove(): Promise<void> {
    try {
      this.#finalHits = await this.#call("DELETE");
    } catch (error) {
      if (!(error instanceof FaultError && error.status === 404)) {
        throw error;
      }
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    // A broker that has died has no rules, and this error would hide that of the block.
    return this.remove().catch(ignoreDeath);
  }

  async #call(method: string): Promise<number> {
    return (await this.#send<{ hits: number }>(method, `rules/${this.id}`)).hits;
  }
}
