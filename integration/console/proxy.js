// A reverse proxy that ends TLS, as the guide of the console describes it.
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";

// Names below .test cannot be registered. The browser of the tests resolves them to 127.0.0.1.
export const proxyHost = "kafka.example.test";

// startProxy forwards /console to the broker until the test ends, and returns its port. Under /other it serves a page
// that does not belong to the console, with the HTML in the parameter "body".
export async function startProxy(test, broker) {
  const pem = execFileSync("openssl", [
    "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "1", "-subj", `/CN=${proxyHost}`, "-keyout", "-",
  ], { stdio: "pipe" });
  const { hostname, port } = new URL(broker.url);
  const server = https.createServer({ key: pem, cert: pem }, (request, response) => {
    if (!request.url.startsWith("/console")) {
      const body = new URL(request.url, broker.url).searchParams.get("body");
      response.writeHead(body ? 200 : 404, { "content-type": "text/html" }).end(body);
      return;
    }
    const headers = { ...request.headers, "x-forwarded-for": "192.0.2.7" }; // The header Host stays as it is.
    const forwarded = http.request({ hostname, port, method: request.method, path: request.url, headers, agent: false }, (answer) => {
      answer.pipe(response.writeHead(answer.statusCode, answer.headers));
      answer.on("error", () => response.destroy());
    });
    forwarded.on("error", () => (response.headersSent ? response.destroy() : response.writeHead(502).end("Bad Gateway")));
    response.on("close", () => forwarded.destroy());
    request.pipe(forwarded);
  });
  test.after(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}
