// Runs Kafka-compatible brokers for tests, and makes them fail on demand. Compiled to CommonJS, which both import and require load.

export { startBroker, startCluster } from "./start";
export type { BrokerOptions, ClusterOptions } from "./start";
export type { Broker, Cluster, ClusterNode, RecentRequest, SaslSsl } from "./broker";
export type { RecordOptions, TopicRecord } from "./records";
export type { Rule, Scope } from "./rule";
export type { Hint, WaitOptions } from "./journal";
export type { Credentials } from "./control";
export { FaultError } from "./control";
