import { randomBytes } from "node:crypto";
import { FaultHandle } from "./faults.js";
import { Server } from "./server.js";
import type {
  EncodingOptions,
  Fault,
  KafkaEvent,
  KafkaRecord,
  MoldauOptions,
  NewRecord,
  ReadOptions,
  TopicOptions,
  WaitOptions,
} from "./types.js";

/** As the partition of a record to write: the one that Java's producer chooses for the key. */
export const PARTITION_BY_KEY = -1;

interface ClusterState {
  name: string;
  bootstrapServers: string;
  registryUrls?: string[];
  caCertificate?: string;
}

/**
 * A running Kafka cluster with its data in memory. Each method is one call of the test API, and rejects with a
 * `MoldauError` if that fails.
 */
export class Moldau implements AsyncDisposable {
  /** The value for a client's `bootstrap.servers`: `HOST:PORT` of each node, separated by commas. */
  readonly bootstrapServers: string;
  /** The same addresses as a list, as KafkaJS and `@platformatic/kafka` take them. */
  readonly brokers: string[];
  /** The URL of the schema registry, with the option `registry`. */
  readonly registryUrl?: string;
  /** The PEM certificate that clients must trust, with the option `tls`. */
  readonly caCertificate?: string;

  private readonly name: string;
  private hasFaults = false;
  private stopped?: Promise<unknown>;

  private constructor(
    state: ClusterState,
    private readonly server: Server,
    private readonly ownsServer: boolean,
  ) {
    this.name = state.name;
    this.bootstrapServers = state.bootstrapServers;
    this.brokers = state.bootstrapServers.split(",");
    this.registryUrl = state.registryUrls?.[0];
    this.caCertificate = state.caCertificate;
  }

  /** Starts a cluster, and resolves when clients can use it. End it with `stop()` or `await using`. */
  static async start({ server: shared, topics, ...options }: MoldauOptions = {}): Promise<Moldau> {
    const server = shared ?? (await Server.start());
    try {
      const state = await server.call<ClusterState>("POST", "/clusters", {
        ...options,
        name: randomBytes(6).toString("hex"),
        // The broker rejects anything but a list, and names the option.
        topics: Array.isArray(topics) ? topics.map((t) => (typeof t === "string" ? { name: t } : t)) : topics,
      });
      return new Moldau(state, server, !shared);
    } catch (error) {
      if (!shared) await server.stop();
      throw error;
    }
  }

  /** Creates a topic that clients can use at once. */
  async createTopic(name: string, options?: TopicOptions): Promise<void> {
    await this.call("POST", "/topics", { name, ...options });
  }

  /** Writes records to an existing topic. */
  async produce(topic: string, records: NewRecord[], options?: EncodingOptions): Promise<void> {
    await this.call("POST", `/topics/${topic}/records`, { records, ...options });
  }

  /** Returns the records of a topic. */
  async records(topic: string, options: ReadOptions = {}): Promise<KafkaRecord[]> {
    const { encoding = "text", isolation = "read_uncommitted", decode = false } = options;
    const path = `/topics/${topic}/records?encoding=${encoding}&isolation=${isolation}&decode=${decode}`;
    return (await this.call<{ records: KafkaRecord[] }>("GET", path)).records;
  }

  /** Waits until a topic has at least `count` records, and returns all of them. */
  async waitForRecords(topic: string, count: number, options?: ReadOptions & WaitOptions): Promise<KafkaRecord[]> {
    return (await this.call<{ records: KafkaRecord[] }>("POST", "/wait/records", { topic, count, ...options })).records;
  }

  /** Waits until a group has finished its rebalance, and has this number of members if one is given. */
  async waitForStableGroup(group: string, options?: { members?: number } & WaitOptions): Promise<void> {
    await this.call("POST", "/wait/group-stable", { group, ...options });
  }

  /** Waits until a group has committed all records of a topic. Many clients commit every 5 s by default. */
  async waitForGroupAtEnd(group: string, topic: string, options?: WaitOptions): Promise<void> {
    await this.call("POST", "/wait/group-end", { group, topic, ...options });
  }

  /** Disturbs requests of clients. */
  async addFault(fault: Fault): Promise<FaultHandle> {
    const { id } = await this.call<{ id: number }>("POST", "/faults", fault);
    this.hasFaults = true;
    return new FaultHandle(this, id);
  }

  /** Rejects if a fault that was added since the last call has never fired, unless it is optional. */
  async verifyFaults(): Promise<void> {
    if (!this.hasFaults) return;
    this.hasFaults = false;
    await this.call("POST", "/faults/verify");
  }

  /** Removes all faults. */
  async clearFaults(): Promise<void> {
    await this.call("DELETE", "/faults");
  }

  /** Removes the member with this `client.id` from a group. It loses its partitions, and joins again. */
  async evict(group: string, member: string): Promise<void> {
    await this.call("POST", "/evict", { group, member });
  }

  /** Makes all members of a group join again. */
  async rebalance(group: string): Promise<void> {
    await this.call("POST", "/rebalance", { group });
  }

  /** Simulates a power failure. Nodes count from 1. Default: all. */
  async crash(...nodes: number[]): Promise<void> {
    await this.call("POST", "/crash", { nodes });
  }

  /** Starts nodes again with their data and addresses. Default: all. */
  async restart(...nodes: number[]): Promise<void> {
    await this.call("POST", "/restart", { nodes });
  }

  /** Skips this many milliseconds, so that members, transactions, offsets and records expire. `keepGroups` spares groups. */
  async advance(ms: number, options?: { keepGroups?: boolean }): Promise<void> {
    await this.call("POST", "/advance", { ms, ...options });
  }

  /** Makes the records that a topic has now look older to consumers, so that a retry becomes due. */
  async age(topic: string, ms: number): Promise<void> {
    await this.call("POST", `/topics/${topic}/age`, { ms });
  }

  /** Returns to the state after startup. The addresses stay the same. */
  async reset(): Promise<void> {
    await this.call("POST", "/reset");
  }

  /** Returns the requests that the brokers have answered since the last reset, and the causes of rebalances. */
  async events(): Promise<KafkaEvent[]> {
    return (await this.call<{ events: KafkaEvent[] }>("GET", "/events")).events;
  }

  /** Describes the events for a person, with hints at likely mistakes. A failed test prints this. */
  async story(): Promise<string> {
    return (await this.call<{ text: string }>("GET", "/story")).text;
  }

  /** Returns the last lines of the cluster's log. */
  async log(): Promise<string> {
    return (await this.call<{ lines: string[] }>("GET", "/log")).lines.join("\n");
  }

  /** Calls any operation of the test API for this cluster, such as `call("POST", "/pause", { nodes: [2] })`. */
  call<T = unknown>(method: "GET" | "POST" | "DELETE", path: string, body?: object): Promise<T> {
    return this.server.call(method, `${path}${path.includes("?") ? "&" : "?"}cluster=${this.name}`, body);
  }

  /** Stops the cluster and drops its data. Rejects if a fault never fired. A second call does nothing. */
  async stop(): Promise<void> {
    try {
      await this.verifyFaults();
    } finally {
      this.stopped ??= this.ownsServer ? this.server.stop() : this.server.call("DELETE", `/clusters/${this.name}`);
      await this.stopped;
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}
