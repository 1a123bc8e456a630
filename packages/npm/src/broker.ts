import { type Call, type Credentials, ignoreDeath, send } from "./control";
import { type Hint, Journal, type WaitOptions } from "./journal";
import type { BrokerProcess } from "./process";
import { type RecordOptions, type TopicRecord, withBytes } from "./records";
import { Rule, type RuleStatus, type Scope, failUnfired } from "./rule";
import { deferUnfired, markOfTest, watchBroker } from "./watch";

/** The address of the listener with SASL_SSL, and the paths of its CA and of client settings. The files end with the broker. */
export interface SaslSsl {
  bootstrapServers: string;
  caFile: string;
  javaFile: string;
  librdkafkaFile: string;
}

/** A request of a client. */
export interface RecentRequest {
  id: number;
  timeMs: number;
  clientId: string | null;
  address: string;
  api: string;
  version: number;
  topics: string[];
  group: string | null;
  /** The first error in the response. */
  error: string | null;
  durationMs: number;
  /** The id of the rule that fired. */
  rule: number | null;
  responded: boolean;
  /** Known in a cluster. */
  node?: number;
}

export interface ClusterNode {
  id: number;
  address: string;
  state: "running" | "paused" | "stopped";
  /** The path of its output. */
  log: string;
}

/** A running broker. APIs and errors have Kafka's names, such as "Produce" and "NOT_LEADER_OR_FOLLOWER". Actions resolve when they are done. */
export class Broker {
  /** The value for `bootstrap.servers`. */
  readonly bootstrapServers: string;
  /** HOST:PORT of each node, as KafkaJS takes them. */
  readonly brokers: string[];
  readonly #process: BrokerProcess;
  readonly #journal: Journal;
  readonly #unwatch: () => Promise<void>;
  #stopped?: Promise<void>;
  #hasAddedRules = false;
  /** @internal */
  protected readonly call: Call;

  /** @internal */
  constructor(process: BrokerProcess, credentials: Credentials) {
    this.bootstrapServers = process.addresses.bootstrap_servers;
    this.brokers = this.bootstrapServers.split(",");
    this.#process = process;
    this.#journal = new Journal(process, credentials);
    this.#unwatch = watchBroker(this.#journal);
    this.call = (method, path, fields) => send(method, `${this.url}/faults/${path}`, credentials, fields);
  }

  /** The address of the JSON API, for `ottla faults --url`. */
  get url(): string {
    if (this.#process.addresses.control === null) {
      throw new Error("Fault injection is off: ottla.faults.enable is false");
    }
    return this.#process.addresses.control;
  }

  /** The URL for clients of the schema registry. In a cluster, it is that of node 1. */
  get schemaRegistryUrl(): string {
    if (!this.#process.addresses.schema_registry) {
      throw new Error("The schema registry is off: start with { schemaRegistry: true }");
    }
    return this.#process.addresses.schema_registry;
  }

  /** The listener of the option `saslSsl`. */
  get saslSsl(): SaslSsl {
    const listener = this.#process.addresses.sasl_ssl;
    if (!listener) {
      throw new Error('SASL_SSL is off: start with { saslSsl: "USER:PASSWORD" }');
    }
    return { bootstrapServers: listener.bootstrap_servers, caFile: listener.ca_file, javaFile: listener.java_file, librdkafkaFile: listener.librdkafka_file };
  }

  /** Stops all nodes, and removes their data. Then it rejects if a rule is left that never fired and is not optional. */
  async stop(): Promise<void> {
    const hasRules = this.#hasAddedRules;
    this.#hasAddedRules = false;
    // A broker that does not respond must still stop.
    const unfired = hasRules ? await this.#unfired().catch(() => []) : [];
    await (this.#stopped ??= this.#unwatch().then(this.#process.stop));
    failUnfired(unfired);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop().catch(deferUnfired);
  }

  /** The hints of all nodes that respond, oldest first: since the previous test if tests report, and else since the start. */
  hints(): Promise<Hint[]> {
    return this.#journal.hints();
  }

  /** What a failing test would show now, for people. It covers the same time as `hints`. */
  async report(): Promise<string> {
    return this.#stopped ? "The broker has stopped." : this.#journal.report(this.#journal.window);
  }

  /**
   * Waits until the group has so many `members` (by default 1) and its partitions, or all of `topic`.
   * A record that is sent afterwards arrives also at a consumer that begins at the end.
   */
  async waitForAssignment(group: string, options?: WaitOptions & { members?: number; topic?: string }): Promise<void> {
    await this.#journal.wait("assigned", { group }, options);
  }

  /** Waits until the group has committed all records of its topics, or of `topic`. */
  async waitForCommit(group: string, options?: WaitOptions & { topic?: string }): Promise<void> {
    await this.#journal.wait("committed", { group }, options);
  }

  /**
   * Waits until the topic has at least so many records that a consumer with read_committed would get.
   * With `inThisTest`, which needs the set-up for reports, only those count that came since the test began; with `after`, those after a `mark`.
   */
  async waitForRecords(topic: string, count: number, options?: WaitOptions & { inThisTest?: boolean; after?: string }): Promise<void> {
    await this.#journal.wait("records", { topic, count }, this.#withMark(topic, options));
  }

  /** The records that a consumer with read_committed would get, ordered by partition and offset, and decoded with the registry. */
  async records(topic: string, options?: RecordOptions): Promise<TopicRecord[]> {
    const { records, notes } = await this.#journal.wait<{ records: TopicRecord<string>[]; notes: string[] }>("matches", { topic }, this.#withMark(topic, options));
    notes.forEach((note) => process.stderr.write(`ottla: ${note}\n`));
    return records.map(withBytes);
  }

  /** Replaces `inThisTest` with the mark at which the test began. */
  #withMark(topic: string, options?: RecordOptions): RecordOptions | undefined {
    if (options?.inThisTest === undefined) {
      return options;
    }
    const { inThisTest, ...others } = options;
    if (inThisTest && others.after !== undefined) {
      throw new TypeError("Pass either inThisTest or after");
    }
    return inThisTest ? { ...others, after: markOfTest(this.#journal, topic) } : others;
  }

  /** Where the topic ends now, for `waitForRecords`. It need not exist yet. */
  mark(topic: string): Promise<string> {
    return this.#journal.mark(topic);
  }

  /** Responds with an error instead of carrying out the request. */
  fail(api: string, error: string | number, scope?: Scope): Promise<Rule> {
    return this.#addRule({ ...scope, api, effect: "error", error });
  }

  /** Carries out the request, and then responds with an error. */
  failAfter(api: string, error: string | number, scope?: Scope): Promise<Rule> {
    return this.#addRule({ ...scope, api, effect: "error_after", error });
  }

  /** Carries out the request, and delays its response. */
  delay(api: string, delayMs: number, scope?: Scope): Promise<Rule> {
    return this.#addRule({ ...scope, api, effect: "delay", delayMs });
  }

  /** Closes the connection instead of carrying out the request. */
  disconnect(api: string, scope?: Scope): Promise<Rule> {
    return this.#addRule({ ...scope, api, effect: "disconnect" });
  }

  /** Carries out the request, and closes the connection instead of responding. */
  loseResponse(api: string, scope?: Scope): Promise<Rule> {
    return this.#addRule({ ...scope, api, effect: "lose_response" });
  }

  /** Removes all rules. Rejects if one never fired and is not optional. */
  async clearRules(): Promise<void> {
    await this.#removeRules(() => this.call("DELETE", "rules")).catch(ignoreDeath);
  }

  /** The recent requests of clients, oldest first; by default of all APIs. */
  async requests(api?: string): Promise<RecentRequest[]> {
    const { requests } = await this.call<{ requests: RecentRequest[] }>("GET", "requests");
    return requests.filter((request) => api === undefined || request.api === api);
  }

  async clearRequests(): Promise<void> {
    await this.call("DELETE", "requests");
  }

  /** Begins a rebalance. Members learn of it with their next heartbeat. */
  async rebalance(group: string): Promise<void> {
    await this.call("POST", "actions/rebalance", { group });
  }

  /** Ends the session of the member with this member id, instance id or client id; by default of all members. */
  async expireMember(group: string, member?: string): Promise<void> {
    await this.call("POST", "actions/expire-member", { group, member });
  }

  /** Aborts the open transaction as if its time were up. */
  async timeOutTransaction(transactionalId: string): Promise<void> {
    await this.call("POST", "actions/time-out-transaction", { transactionalId });
  }

  /** Deletes what is beyond `retention.ms` or `retention.bytes`; by default in all topics. */
  async runRetention(topic?: string): Promise<void> {
    await this.call("POST", "actions/run-retention", { topic });
  }

  /** Compacts a topic; by default all whose `cleanup.policy` says so. */
  async runCompaction(topic?: string): Promise<void> {
    await this.call("POST", "actions/run-compaction", { topic });
  }

  /**
   * Deletes all records, groups, rules and recent requests. Only the topics at start remain.
   * Clients that stay alive need `keepTopics`: all topics then keep their ids and offsets, and lose only their records.
   */
  async reset(options: { keepTopics?: boolean } = {}): Promise<void> {
    await this.#removeRules(() => this.call("POST", "actions/reset", options));
  }

  async #removeRules(remove: () => Promise<unknown>): Promise<void> {
    const unfired = await this.#unfired();
    await remove();
    failUnfired(unfired);
  }

  async #unfired(): Promise<RuleStatus[]> {
    return (await this.call<{ rules: RuleStatus[] }>("GET", "unfired")).rules;
  }

  async #addRule(fields: object): Promise<Rule> {
    const { id } = await this.call<{ id: number }>("POST", "rules", fields);
    this.#hasAddedRules = true;
    return new Rule(this.call, id);
  }
}

/** Running nodes, whose ids begin with 1. Each node has all rules. */
export class Cluster extends Broker {
  async nodes(): Promise<ClusterNode[]> {
    return (await this.call<{ nodes: ClusterNode[] }>("GET", "nodes")).nodes;
  }

  /** Makes a node the leader, by default any other in-sync replica; resolves to its id. */
  async moveLeader(topic: string, partition: number, node?: number): Promise<number> {
    return (await this.call<{ leader: number }>("POST", "actions/move-leader", { topic, partition, node })).leader;
  }

  /** Ends its process with SIGKILL. */
  async killNode(node: number): Promise<void> {
    await this.call("POST", "actions/kill-node", { node });
  }

  /** Stops its process with SIGSTOP: its connections stay open, and it responds to nothing. */
  async pauseNode(node: number): Promise<void> {
    await this.call("POST", "actions/pause-node", { node });
  }

  async resumeNode(node: number): Promise<void> {
    await this.call("POST", "actions/resume-node", { node });
  }

  /** Starts it again, and waits until it serves. A node that runs is first shut down. */
  async restartNode(node: number): Promise<void> {
    await this.call("POST", "actions/restart-node", { node });
  }
}
