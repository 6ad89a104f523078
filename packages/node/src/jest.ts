import { AsyncLocalStorage } from "node:async_hooks";
import { TestEnvironment } from "jest-environment-node";
import type { Moldau } from "./moldau.js";
import { describeLog, startForTest } from "./runner.js";
import type { MoldauOptions } from "./types.js";

declare global {
  /** The broker of the running test, in the Jest environment `moldau/jest`. */
  var kafkaBroker: Moldau;
}

/** A test, a `describe` block or the file. */
interface Scope {
  parent?: Scope;
}

interface TestEvent {
  name: string;
  test?: Scope & { concurrent: boolean; errors: unknown[]; fn: Function };
  hook?: { type: string; parent: Scope };
  describeBlock?: Scope;
}

/**
 * A Jest environment that gives each test, and its `beforeEach` and `afterEach` hooks, a new broker in the global
 * `kafkaBroker`. If a `beforeAll` hook uses the global, all tests and hooks of its block share that broker instead.
 * `testEnvironmentOptions.moldau` has the options. If a test fails, its report has the log.
 */
export default class MoldauEnvironment extends TestEnvironment {
  private readonly options?: MoldauOptions;
  private readonly brokers = new Map<Scope, Moldau>();
  private readonly used = new WeakSet<Moldau>();
  private readonly concurrentTest = new AsyncLocalStorage<Scope>();
  private running?: Scope;

  constructor(...args: ConstructorParameters<typeof TestEnvironment>) {
    super(...args);
    this.options = args[0].projectConfig.testEnvironmentOptions.moldau as MoldauOptions | undefined;
    // Node.js turns the error of a getter on the global itself into "kafkaBroker is not defined".
    const prototype = Object.getPrototypeOf(this.global);
    Object.defineProperty(prototype, "kafkaBroker", { configurable: true, get: () => this.use() });
  }

  async handleTestEvent({ name, test, hook, describeBlock }: TestEvent): Promise<void> {
    if (name === "hook_start" && hook?.type === "beforeAll") {
      await this.start((this.running = hook.parent)); // A getter cannot wait, so the broker must already run.
    } else if (name === "hook_success" && hook?.type === "beforeAll") {
      const kafka = this.brokers.get(hook.parent);
      if (kafka && !this.used.has(kafka)) await this.stop(hook.parent);
    } else if (name === "test_started" && test) {
      await this.start(test);
      if (test.concurrent) {
        // A proxy keeps the function's length, by which Jest recognizes a `done` callback.
        test.fn = new Proxy(test.fn, { apply: (...call) => this.concurrentTest.run(test, Reflect.apply, ...call) });
      } else {
        this.running = test;
      }
    } else if (name === "test_done" && test) {
      const kafka = this.find(test);
      await this.brokers
        .get(test)
        ?.verifyFaults()
        .catch((error: unknown) => test.errors.push(error));
      if (kafka && test.errors.length > 0) this.global.console.error(await describeLog(kafka));
      await this.stop(test);
    } else if (name === "run_describe_finish" && describeBlock) {
      await this.stop(describeBlock);
    }
  }

  private use(): Moldau {
    const kafka = this.find(this.concurrentTest.getStore() ?? this.running);
    if (!kafka) {
      throw new Error(
        "no kafkaBroker runs here; use it in beforeAll first, which shares it with all tests and hooks of that block",
      );
    }
    this.used.add(kafka);
    return kafka;
  }

  private find(scope?: Scope): Moldau | undefined {
    return scope && (this.brokers.get(scope) ?? this.find(scope.parent));
  }

  private async start(scope: Scope): Promise<void> {
    if (!this.find(scope)) this.brokers.set(scope, await startForTest(this.options));
  }

  private async stop(scope: Scope): Promise<void> {
    const kafka = this.brokers.get(scope);
    this.brokers.delete(scope);
    await kafka?.stop();
  }
}
