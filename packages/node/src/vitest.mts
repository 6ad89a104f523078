import { test as base, type TestAPI } from "vitest";
import type { Moldau } from "./moldau.js";
import { describeLog, startForTest } from "./runner.js";
import type { MoldauOptions } from "./types.js";

export interface MoldauFixtures {
  /** A new broker for this test. If the test fails, its output has the broker's log. */
  kafkaBroker: Moldau;
  /** The options of that broker. Override them with `test.extend({ kafkaOptions: { nodes: 3 } })`. */
  kafkaOptions: MoldauOptions;
}

/** Vitest's `test` with the fixture `kafkaBroker`. */
export const test: TestAPI<MoldauFixtures> = base.extend<MoldauFixtures>({
  kafkaOptions: {},
  kafkaBroker: async ({ kafkaOptions, task }, use) => {
    const kafka = await startForTest(kafkaOptions);
    await use(kafka);
    if (task.result?.state === "fail") console.error(await describeLog(kafka));
    await kafka.stop();
  },
});
