import { test as base, type TestAPI } from "vitest";
import type { Moldau } from "./moldau.js";
import { describeLog, startForTest } from "./runner.js";
import type { MoldauOptions } from "./types.js";

export interface MoldauFixtures {
  /** A new broker for this test. If the test fails, its output has the broker's log. */
  kafkaBroker: Moldau;
}

/** Returns Vitest's `test` with a fixture `kafkaBroker` that has these options. */
export function testWith(options: MoldauOptions): TestAPI<MoldauFixtures> {
  // The options are not a fixture, because Vitest 2 and 3 do not pass an overridden fixture to those that use it.
  return base.extend<MoldauFixtures>({
    kafkaBroker: async ({ task }, use) => {
      const kafka = await startForTest(options);
      await use(kafka);
      if (task.result?.state === "fail") console.error(await describeLog(kafka));
      await kafka.stop();
    },
  });
}

/** Vitest's `test` with the fixture `kafkaBroker`. */
export const test: TestAPI<MoldauFixtures> = testWith({});
