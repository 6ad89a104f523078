import { TestEnvironment } from "jest-environment-node";
import type { Moldau } from "./moldau.js";
import { describeLog, startForTest } from "./runner.js";
import type { MoldauOptions } from "./types.js";

declare global {
  /** A new broker for the running test, in the Jest environment `moldau/jest`. */
  var kafkaBroker: Moldau;
}

/**
 * A Jest environment that gives each test, and its `beforeEach` and `afterEach` hooks, a new broker in the global
 * `kafkaBroker`. `testEnvironmentOptions.moldau` has its options. If the test fails, its report has the log.
 *
 * Tests with `test.concurrent` would share the global, so they should call `Moldau.start()` instead.
 */
export default class MoldauEnvironment extends TestEnvironment {
  private readonly options?: MoldauOptions;
  private readonly brokers = new Map<object, Moldau>();

  constructor(...args: ConstructorParameters<typeof TestEnvironment>) {
    super(...args);
    this.options = args[0].projectConfig.testEnvironmentOptions.moldau as MoldauOptions | undefined;
  }

  async handleTestEvent({ name, test }: { name: string; test?: { errors: unknown[] } }): Promise<void> {
    if (!test) return;
    if (name === "test_started") {
      this.global.kafkaBroker = await startForTest(this.options);
      this.brokers.set(test, this.global.kafkaBroker);
    }
    const kafka = this.brokers.get(test);
    if (name === "test_done" && kafka) {
      if (test.errors.length > 0) this.global.console.error(await describeLog(kafka));
      await kafka.stop();
    }
  }
}
