import type { Server } from "./server.js";

export interface MoldauOptions {
  /** The number of brokers, 1 to 9. Default: 1. */
  nodes?: number;
  /** Topics that exist after startup and after each reset. */
  topics?: (string | ({ name: string } & TopicOptions))[];
  /** Broker settings with Kafka's names. Settings that name a file or an address are rejected. */
  settings?: Record<string, string>;
  /** Passwords by user name. Clients must then authenticate with SASL PLAIN or SCRAM. */
  users?: Record<string, string>;
  /** Turns ACLs on. These users may do everything. */
  superUsers?: string[];
  /** Clients must use TLS and trust `caCertificate`. */
  tls?: boolean;
  /** Serves a schema registry at `registryUrl`. */
  registry?: boolean;
  /** The process to run in. By default, the cluster gets a process of its own. */
  server?: Server;
}

export interface EncodingOptions {
  /** The encoding of keys, values and header values. Reading bytes that are not UTF-8 fails without `base64`. Default: `text`. */
  encoding?: "text" | "base64";
}

export interface TopicOptions extends EncodingOptions {
  /** Default: the setting `num.partitions`, which is 1. */
  partitions?: number;
  /** Default: one on each node, but at most 3. */
  replicas?: number;
  /** Topic configs with Kafka's names. */
  configs?: Record<string, string>;
  /** The first records. */
  records?: NewRecord[];
}

export interface KafkaRecord {
  key: string | null;
  value: string | null;
  headers: { key: string; value: string | null }[];
  partition: number;
  offset: number;
  /** Milliseconds since 1970. */
  timestampMs: number;
}

/** A record to write. The partition is 0 by default, and can be `PARTITION_BY_KEY`. */
export interface NewRecord extends Partial<Omit<KafkaRecord, "offset">> {
  /** In place of `value`: anything that can be written as JSON. */
  json?: unknown;
}

export interface ReadOptions extends EncodingOptions {
  /** Like a consumer's `isolation.level`. Default: `read_uncommitted`. */
  isolation?: "read_uncommitted" | "read_committed";
  /** Returns each key and value that has a schema ID as JSON. This needs the option `registry`. */
  decode?: boolean;
}

export interface WaitOptions {
  /** When to give up, at most 300,000. Default: 30,000. A shorter timeout of the test runner comes first. */
  timeoutMs?: number;
}

/** Selects requests of clients. A request must match all fields. */
export interface RequestFilter {
  /** Kafka's names of requests, such as `Produce`. */
  apis?: string[];
  topic?: string;
  /** A partition of `topic`. */
  partition?: number;
  group?: string;
  /** Selects the requests to the schema registry whose path begins with this, such as `/subjects`. */
  registry?: string;
  clientId?: string;
  node?: number;
  /** Lets this many matching requests pass first. */
  skip?: number;
  /** The number of requests to disturb. Default: no limit. */
  times?: number;
  /** The fault need not fire. Otherwise `stop()` rejects if it never did. */
  optional?: boolean;
}

/** `error` is Kafka's name of an error, such as `NOT_ENOUGH_REPLICAS`. For the registry, `errorCode` is an HTTP status. */
export type Fault = RequestFilter &
  (
    | { action: "error" | "error-after"; error: string }
    | { action: "error" | "error-after"; errorCode: number }
    | { action: "delay" | "throttle"; ms: number }
    | { action: "drop" | "lose-response" | "close-after" }
  );

/** The result of a client's request for one topic or group, or the cause of a rebalance. Unused fields are empty. */
export interface KafkaEvent {
  kind: "request" | "member-joined" | "member-removed" | "group-changed";
  clientId: string;
  principal: string;
  /** Such as `Produce`. */
  api: string;
  topic: string;
  group: string;
  transactionalId: string;
  /** Kafka's name of the error, such as `MESSAGE_TOO_LARGE`, or `CONNECTION_CLOSED`. */
  error: string;
  /** Explains the error or the rebalance. The text can change in any release. */
  reason: string;
  /** A fault has caused the error. */
  injected: boolean;
  /** The number of equal requests that the event stands for. */
  count: number;
}
