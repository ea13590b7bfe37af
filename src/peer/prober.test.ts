/** Tests of the timing of probes, and of a peer whose URL leads to another kind of server. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { silentLogger, type LogFields } from "../platform/base/index.js";
import { Histogram } from "../platform/metrics/index.js";
import { PeerUrls } from "./peer-client.js";
import { PeerDialer } from "./peer-dialer.js";
import { PeerTls } from "./peer-tls.js";
import { Prober } from "./prober.js";

test("reports a peer as unhealthy if another server responds at its URL", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval", "setTimeout"] });
  const responses: [status: number, body: string][] = [
    [404, "404 page not found\n"],
    [503, "x".repeat(100_000)],
    [200, ""],
    [200, "<html></html>"],
    [200, "null"],
    [200, "[]"],
  ];
  const server = createServer((_request, response) => {
    const [status, body] = responses.shift()!;
    response.writeHead(status).end(body);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const urls = new PeerUrls([url], new PeerDialer(new PeerTls(null, silentLogger)));
  const request = urls.request.bind(urls);
  // Socket timeouts do not use the mocked timers, so make this one long enough not to fire.
  urls.request = (options) => request({ ...options, idleTimeoutMs: 600_000 });
  const warnings: LogFields[] = [];
  const logger = { ...silentLogger, warn: (_message: string, fields: LogFields = {}) => void warnings.push(fields) };
  const prober = new Prober(2n, urls, logger, new Histogram([1]));
  while (responses.length > 0) {
    const failed = new Promise<string>((resolve) => (urls.unreachable = resolve));
    t.mock.timers.tick(4000);
    assert.equal(await failed, url);
  }
  t.mock.timers.tick(5000);
  prober.stop();
  server.close();
  assert.equal(warnings[0]!["error"], `got unexpected HTTP status code 404 Not Found from ${url}/raft/probing`);
  assert.equal(warnings.at(-1)!["error"], "unhealthy");
});

test("probers that start together probe at different times, within etcd's interval", (t) => {
  t.mock.timers.enable({ apis: ["setInterval", "setTimeout"] });
  const urls = new PeerUrls([], new PeerDialer(new PeerTls(null, silentLogger)));
  const probesMs: number[] = [];
  let nowMs = 0;
  urls.request = () => {
    probesMs.push(nowMs);
    throw new Error("unreachable");
  };
  const probers = Array.from({ length: 10 }, () => new Prober(2n, urls, silentLogger, new Histogram([1])));
  while (++nowMs <= 4000) t.mock.timers.tick(1);
  for (const prober of probers) prober.stop();
  assert.equal(probesMs.length, probers.length);
  assert.ok(new Set(probesMs).size > 1);
});
