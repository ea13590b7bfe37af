/** Tests of the timing and results of probes, and of a peer whose URL leads to another kind of server. */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { test, type TestContext } from "node:test";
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
  const warnings: LogFields[] = [];
  const logger = { ...silentLogger, warn: (_message: string, fields: LogFields = {}) => void warnings.push(fields) };
  const prober = new Prober(2n, urls, logger, new Histogram([1]));
  while (responses.length > 0) {
    const failed = new Promise<string>((resolve) => (urls.reportFailure = resolve));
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

/** Starts a prober on mocked timers and clocks, and a server whose responses the test writes. */
async function startProber(t: TestContext) {
  t.mock.timers.enable({ apis: ["setInterval", "setTimeout"] });
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const urls = new PeerUrls([url], new PeerDialer(new PeerTls(null, silentLogger)));
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  t.mock.method(Date, "now", () => Date.parse("2030-01-01T12:00:00Z") + nowMs);
  const warnings: [string, LogFields | undefined][] = [];
  const logger = {
    ...silentLogger,
    warn: (message: string, fields?: LogFields) => void warnings.push([message, fields]),
  };
  const times = new Histogram([0.15]);
  const events = new EventEmitter();
  urls.reportFailure = (failed) => events.emit("failure", failed);
  const prober = new Prober(26n, urls, logger, times, { headers: { "x-test": "1" } }, (report) =>
    events.emit("report", report),
  );
  t.after(() => {
    prober.stop();
    server.close().closeAllConnections();
  });
  /** Advances the timers, but not the clocks, to the next probe. */
  const nextProbe = (): Promise<[IncomingMessage, ServerResponse]> => {
    t.mock.timers.tick(4000);
    return once(server, "request") as Promise<[IncomingMessage, ServerResponse]>;
  };
  /** Responds after `delayMs`, and returns the report that the prober passes on. */
  const respond = async (response: ServerResponse, delayMs: number, fields: object = {}): Promise<unknown> => {
    nowMs += delayMs;
    response.end(JSON.stringify({ OK: true, Now: new Date(Date.now()).toISOString(), ...fields }));
    return (await once(events, "report"))[0];
  };
  return { prober, url, urls, warnings, times, events, nextProbe, respond };
}

const commonFields = { "round-tripper-name": "ROUND_TRIPPER_RAFT_MESSAGE", "remote-peer-id": "1a" };

test("a successful probe passes on the peer's report, and records the round-trip time", async (t) => {
  const { nextProbe, respond, times, warnings } = await startProber(t);
  const [{ method, url, headers }, response] = await nextProbe();
  assert.deepEqual([method, url, headers["x-test"]], ["GET", "/raft/probing", "1"]);
  assert.deepEqual(await respond(response, 2, { claim: "c", samples: [1] }), { claim: "c", samples: [1] });
  assert.equal(times.sum, 0.002);
  assert.deepEqual(await respond((await nextProbe())[1], 2), {}, "an etcd member has no report");
  assert.deepEqual(warnings, []);
});

test("the histogram ignores one slow probe, but shows a slow network", async (t) => {
  const { nextProbe, respond, times } = await startProber(t);
  for (const delayMs of [1, 300, 1, 1, 1, 1]) await respond((await nextProbe())[1], delayMs);
  assert.deepEqual([...times.counts], [6, 0]);
  for (const delayMs of [300, 300, 300]) await respond((await nextProbe())[1], delayMs);
  assert.ok(times.counts[1]! > 0);
});

test("warns of a slow clock, but not at every probe, and not because of a slow response", async (t) => {
  const { nextProbe, respond, warnings } = await startProber(t);
  await respond((await nextProbe())[1], 3000, { Now: "2030-01-01T12:00:00Z" });
  assert.deepEqual(warnings, []);
  const slowClock = { Now: "2030-01-01T14:00:01.500000123+02:00" };
  await respond((await nextProbe())[1], 3000, slowClock);
  const fields = { ...commonFields, rtt: "3s", "clock-drift": "1.5s" };
  assert.deepEqual(warnings, [["prober found high clock drift", fields]]);
  for (let i = 0; i < 10; i++) await respond((await nextProbe())[1], 3000, slowClock);
  assert.equal(warnings.length, 2);
});

test("a probe that has not finished by the next one fails, and a success ends the warnings", async (t) => {
  const { events, nextProbe, respond, url, warnings } = await startProber(t);
  const [, unfinished] = await nextProbe();
  const [failure] = await Promise.all([once(events, "failure"), once(unfinished, "close"), nextProbe()]);
  assert.deepEqual(failure, [url]);
  await respond((await nextProbe())[1], 1);
  await respond((await nextProbe())[1], 1);
  assert.deepEqual(
    warnings,
    ["no response yet", "i/o timeout"].map((error) => [
      "prober detected unhealthy status",
      { ...commonFields, rtt: "0s", error },
    ]),
  );
});

test("stop ends the probe in flight, and all later probes and warnings", async (t) => {
  const { nextProbe, prober, urls, warnings } = await startProber(t);
  const [, unfinished] = await nextProbe();
  const request = t.mock.method(urls, "request");
  prober.stop();
  await once(unfinished, "close");
  t.mock.timers.tick(60_000);
  assert.deepEqual([request.mock.callCount(), warnings], [0, []]);
});
