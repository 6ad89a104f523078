export { Moldau } from "./moldau.js";
export { MoldauError, Server, findBinary } from "./server.js";
export type * from "./types.js";
