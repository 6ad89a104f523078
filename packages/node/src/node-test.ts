import type { TestContext } from "node:test";
import type { Moldau } from "./moldau.js";
import { describeLog, startForTest } from "./runner.js";
import type { MoldauOptions } from "./types.js";

/** Starts a new broker that lives as long as a test of `node:test`. If the test fails, its report has the log. */
export async function startKafka(t: TestContext, options?: MoldauOptions): Promise<Moldau> {
  const kafka = await startForTest(options);
  t.after(async () => {
    if ("error" in t && t.error) t.diagnostic(await describeLog(kafka));
    // Throwing now would skip the hooks that disconnect the test's clients, so the check goes after them.
    t.after(() => kafka.verifyFaults());
  });
  // Hooks run in the order in which they were added, so stopping in a hook would come before the hooks that
  // disconnect the test's clients. The signal is aborted after all of them.
  t.signal.addEventListener("abort", () => kafka.stop().catch(() => {})); // It fails only if the process is gone.
  return kafka;
}
