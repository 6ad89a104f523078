import type { Moldau } from "./moldau.js";
import type { WaitOptions } from "./types.js";

/** A fault that `addFault` has added. */
export class FaultHandle {
  constructor(
    private readonly kafka: Moldau,
    private readonly id: number,
  ) {}

  /** Returns how many requests the fault has disturbed. */
  async count(): Promise<number> {
    return (await this.kafka.call<{ count: number }>("GET", `/faults/${this.id}`)).count;
  }

  /** Waits until the fault has disturbed at least `count` requests. */
  async wait(count = 1, options?: WaitOptions): Promise<void> {
    await this.kafka.call("POST", "/wait/fault", { id: this.id, count, ...options });
  }

  /** Lets requests pass again. */
  async remove(): Promise<void> {
    await this.kafka.call("DELETE", `/faults/${this.id}`);
  }
}
