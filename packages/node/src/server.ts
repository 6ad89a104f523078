/// <reference lib="esnext.disposable" preserve="true" />
import { spawn, type ChildProcessByStdio } from "node:child_process";
import { existsSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";

/** Moldau did not start, rejected a call, or gave up waiting. The message has the broker's reason. */
export class MoldauError extends Error {
  override readonly name = "MoldauError";

  constructor(
    message: string,
    /** `unavailable` means that the process does not run. */
    readonly code: "invalid" | "forbidden" | "not-found" | "rejected" | "timeout" | "unavailable" = "unavailable",
  ) {
    super(message);
  }
}

/** Returns the value of the variable `MOLDAU_BINARY`, or else the path of the binary for this platform. */
export function findBinary(): string {
  const name = `@moldau/${process.platform}-${process.arch}`;
  const file = process.platform === "win32" ? "moldau.exe" : "moldau";
  const compiled = join(__dirname, file); // An installation from git has it.
  try {
    return process.env.MOLDAU_BINARY || (existsSync(compiled) ? compiled : require.resolve(`${name}/${file}`));
  } catch {
    throw new MoldauError(
      `the package ${name} is missing; install moldau with its optional dependencies, or set MOLDAU_BINARY`,
    );
  }
}

/**
 * Sends a request over a plain socket, because tests often intercept `fetch` and `node:http`, as MSW does.
 * With HTTP/1.0, the response has no chunks and ends with the connection.
 */
async function exchange(method: string, url: URL, body: string): Promise<{ ok: boolean; body: string }> {
  const socket = connect(Number(url.port), url.hostname);
  socket.write(
    `${method} ${url.pathname}${url.search} HTTP/1.0\r\n` +
      `Host: ${url.host}\r\nContent-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`,
  );
  const response = await text(socket);
  return { ok: response.startsWith("HTTP/1.0 200 "), body: response.slice(response.indexOf("\r\n\r\n")) };
}

const flags = "--test-api --ready-json --exit-with-stdin --listen=127.0.0.1:0 --set=moldau.admin.listener=127.0.0.1:0";

/**
 * A Moldau process, in which up to 63 clusters can run: `Moldau.start({ server })`.
 *
 * The process does not keep Node.js alive. It ends with `stop()`, or with Node.js, even if that is killed.
 */
export class Server implements AsyncDisposable {
  private constructor(
    /** The base URL of the test API. */
    readonly apiUrl: string,
    private readonly stderr: string[],
    /** Ends the process and all its clusters. */
    readonly stop: () => Promise<void>,
  ) {}

  /** Starts a process, and resolves when it is ready. */
  static async start(): Promise<Server> {
    // Standard output has the log. The test API keeps its last lines.
    const child = spawn(findBinary(), ["serve", ...flags.split(" ")], {
      stdio: ["pipe", "ignore", "pipe"],
      windowsHide: true,
    }) as ChildProcessByStdio<Socket, null, Socket>;
    const closed = new Promise<number | string | null>((resolve) =>
      child.once("close", (status, signal) => resolve(status ?? signal)),
    );
    const stderr: string[] = [];
    const ready = await new Promise<string>((resolve, reject) => {
      child.on("error", ({ message }) => reject(new MoldauError(`cannot run ${child.spawnfile}: ${message}`)));
      closed.then((status) => reject(new MoldauError(`Moldau exited with status ${status}: ${stderr.join("\n")}`)));
      createInterface(child.stderr).on("line", (line) => (line.startsWith("{") ? resolve(line) : stderr.push(line)));
    });
    const handles = [child, child.stdin, child.stderr];
    handles.forEach((handle) => handle.unref());
    return new Server(JSON.parse(ready).testApiUrl, stderr, async () => {
      handles.forEach((handle) => handle.ref());
      child.stdin.destroy();
      child.kill("SIGKILL"); // The data is in memory, so a clean shutdown has nothing to save.
      await closed;
    });
  }

  /** Calls an operation of the test API, such as `call("GET", "/clusters")`, and returns its JSON response. */
  async call<T = unknown>(method: "GET" | "POST" | "DELETE", path: string, body?: object): Promise<T> {
    const json = JSON.stringify(body) ?? "";
    let response, result;
    try {
      response = await exchange(method, new URL(this.apiUrl + path), json);
      result = JSON.parse(response.body);
    } catch (error) {
      throw new MoldauError([`${method} ${path} failed: ${error}`, ...this.stderr].join("\n"));
    }
    if (!response.ok) {
      throw new MoldauError(result.message, result.code);
    }
    return result;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}
