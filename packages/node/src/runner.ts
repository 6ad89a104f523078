// What the integrations with test runners share.
import { Moldau } from "./moldau.js";
import { Server } from "./server.js";
import type { MoldauOptions } from "./types.js";

let server: Promise<Server> | undefined;

/** Starts a cluster in the process that all tests of this worker share. That process ends with the worker. */
export async function startForTest(options?: MoldauOptions): Promise<Moldau> {
  return Moldau.start({ server: await (server ??= Server.start()), ...options });
}

/** Returns the text for the report of a failed test. */
export async function describeLog(kafka: Moldau): Promise<string> {
  return `Moldau's log:\n${await kafka.log().catch(String)}\n${await kafka.story().catch(String)}`;
}
