import { Broker, Cluster } from "./broker";
import type { Credentials } from "./control";
import { run } from "./process";

export interface BrokerOptions extends Credentials {
  /** Topics that exist from the start, such as "payments", or "orders:3" with three partitions. */
  topics?: readonly string[];
  /** Settings of the broker, such as `{ "num.partitions": 3 }`. */
  settings?: Readonly<Record<string, string | number | boolean>>;
  /** Serves a schema registry at `schemaRegistryUrl`. */
  schemaRegistry?: boolean;
  /** Shortens Kafka's timers, as `ottla --dev` does. Settings take precedence. */
  dev?: boolean;
  /** Serves clients at localhost:PORT; in a cluster, node 1 does. The start fails if it is in use. By default a free one. */
  port?: number;
  /** The path of a folder with topics, schemas and records to start with, as for `ottla --seed`. */
  seed?: string;
  /** "USER:PASSWORD". Adds a listener with SASL_SSL, which the broker's `saslSsl` describes. A cluster refuses it. */
  saslSsl?: string;
}

export interface ClusterOptions extends BrokerOptions {
  /** By default 3. */
  nodes?: number;
}

/** Starts a broker on free ports and with temporary data. It ends with `stop()`, with `await using`, or with this process. */
export async function startBroker({ login, token, tls, ...options }: BrokerOptions = {}): Promise<Broker> {
  return new Broker(await run(overrides(options)), { login, token, tls });
}

/** Like `startBroker`. Topics have up to three replicas by default. */
export async function startCluster({ nodes = 3, login, token, tls, ...options }: ClusterOptions = {}): Promise<Cluster> {
  return new Cluster(await run(["cluster", `--nodes=${nodes}`, ...overrides(options)]), { login, token, tls });
}

function overrides({ topics = [], settings = {}, schemaRegistry = false, dev = false, port = 0, seed, saslSsl, ...unknown }: BrokerOptions): string[] {
  if (Object.keys(unknown).length > 0) {
    throw new TypeError(`Unknown option ${Object.keys(unknown).join(", ")}: the options are topics, settings, schemaRegistry, dev, port, seed, saslSsl, login, token, tls, and for a cluster nodes`);
  }
  if (!Array.isArray(topics) || typeof settings !== "object" || Symbol.iterator in settings || typeof schemaRegistry !== "boolean") {
    throw new TypeError('Expected options such as { topics: ["orders:3"], settings: { "num.partitions": 3 }, schemaRegistry: true }');
  }
  if (typeof dev !== "boolean" || !Number.isInteger(port)) {
    throw new TypeError("Expected options such as { dev: true, port: 9092 }");
  }
  const all: Record<string, unknown> = { "ottla.faults.enable": true, ...(dev && { "ottla.dev.enable": true }), ...settings };
  // As an override, this default would take precedence over that of dev mode.
  if (String(all["ottla.dev.enable"]).trim().toLowerCase() !== "true") {
    all["group.initial.rebalance.delay.ms"] ??= 0;
  }
  if (topics.length > 0) {
    // After a single comma, a topic named "delete" could continue a cleanup policy.
    all["ottla.create.topics"] = [...topics, all["ottla.create.topics"] ?? ""].join(",,");
  }
  const flags = Object.entries(all).map(([key, value]) => `--override=${key}=${value}`);
  if (port !== 0) {
    flags.push(`--localhost-port=${port}`);
  }
  for (const [flag, value] of [["--seed", seed], ["--sasl-ssl", saslSsl]]) {
    if (typeof value === "string") {
      flags.push(`${flag}=${value}`);
    } else if (value !== undefined) {
      throw new TypeError('Expected options such as { seed: "kafka", saslSsl: "USER:PASSWORD" }');
    }
  }
  return schemaRegistry ? [...flags, "--schema-registry"] : flags;
}
