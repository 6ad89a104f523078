export type { FaultHandle } from "./faults.js";
export { Moldau, PARTITION_BY_KEY } from "./moldau.js";
export { MoldauError, Server, findBinary } from "./server.js";
export type * from "./types.js";
