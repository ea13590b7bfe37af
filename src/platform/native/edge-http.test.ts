import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { createTemporaryDir } from "../base/temporary-dir.test-support.js";
import { CallKind } from "./call-batch.js";
import { echo, EdgeHarness, framed, putPath } from "./edge-harness.test-support.js";

const message = Buffer.from("hello");
const put = framed(message);

describe("HTTP/1.1 on the same port", () => {
  const dir = createTemporaryDir();
  const httpSocketPath = join(dir, "http");
  const server = http.createServer((request, response) => {
    const chunks: Buffer[] = [];
    request.on("data", (chunk: Buffer) => chunks.push(chunk));
    request.on("end", () => response.end(`${request.method} ${request.url} ${Buffer.concat(chunks).length}`));
  });
  let harness: EdgeHarness;
  before(() => {
    harness = new EdgeHarness(echo, {
      listeners: [{ address: { host: "127.0.0.1", port: 0 }, grpc: true, httpSocketPath }],
    });
  });
  after(async () => {
    server.closeAllConnections();
    server.close();
    await harness.close();
    rmSync(dir, { recursive: true });
  });

  const get = async (agent: http.Agent, method: string, path: string, body: Buffer): Promise<string> =>
    await new Promise((resolve, reject) => {
      const request = http.request({ port: harness.port, host: "127.0.0.1", method, path, agent }, (response) => {
        let text = "";
        response.on("data", (chunk: Buffer) => (text += chunk.toString()));
        response.on("end", () => resolve(text));
      });
      request.on("error", reject);
      request.end(body);
    });

  test("requests the HTTP server once, and holds clients until it listens", async () => {
    const agent = new http.Agent();
    const responses = ["/a", "/b"].map((path) => get(agent, "GET", path, Buffer.alloc(0)));
    await harness.until(({ kind }) => kind === CallKind.HttpWanted);
    await new Promise<void>((resolve) => server.listen(httpSocketPath, resolve));
    assert.deepEqual(await Promise.all(responses), ["GET /a 0", "GET /b 0"]);
    assert.equal(harness.records.filter(({ kind }) => kind === CallKind.HttpWanted).length, 1);
  });

  test("proxies requests and large bodies, also on keep-alive connections", async () => {
    const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
    assert.equal(await get(agent, "GET", "/health", Buffer.alloc(0)), "GET /health 0");
    assert.equal(await get(agent, "POST", "/v3/kv/put", Buffer.alloc(3_000_000)), "POST /v3/kv/put 3000000");
    assert.equal(await get(agent, "GET", "/version", Buffer.alloc(0)), "GET /version 0");
    agent.destroy();
  });

  test("handles a request that arrives one byte at a time", async () => {
    const raw = net.connect(harness.port, "127.0.0.1");
    const response = new Promise<string>((resolve) => raw.once("data", (chunk) => resolve(chunk.toString())));
    for (const character of "PRX /a HTTP/1.1\r\nhost: x\r\n\r\n") {
      raw.write(character);
      await new Promise((resolve) => setImmediate(resolve));
    }
    // "PR" is also how the HTTP/2 preface starts. An unknown method is passed to the HTTP server as PUT.
    assert.match(await response, /^HTTP\/1\.1 200 OK/);
    raw.destroy();
  });

  test("serves gRPC on the same port", async () => {
    const client = harness.connect();
    assert.equal((await client.call(putPath, [put])).code, 0);
    client.destroy();
  });
});
