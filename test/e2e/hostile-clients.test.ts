/**
 * Sends frame floods, decompression bombs and thousands of connections to a member while another client puts. The puts
 * must continue, memory must stay bounded, and the member must serve normally afterwards. Attackers run in worker
 * threads, so that their rate is limited by the machine and not by this thread.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type IncomingMessage, request } from "node:http";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { Worker } from "node:worker_threads";
import { WebSocket } from "ws";
import {
  base64,
  encodeMessage,
  frame,
  FrameFlag,
  FrameKind,
  freePorts,
  GrpcClient,
  Member,
  ourCommand,
  anonymousMemoryBytes,
  rawFrame,
  RawHttp2,
  requestBlock,
  sleepCount,
  socketCount,
  temporaryDir,
  assertEventually,
  until,
  waitForStorageVersion,
} from "../support/index.js";
import { attackNames, type AttackName, type AttackReport } from "./hostile-attacks.js";

/** Number of puts that must succeed during each attack. */
const putsMin = 20;
/** Maximum memory growth in bytes: twice the sum of the edge's queues and windows and of uncollected garbage. */
const growthMax = 500 << 20;

async function put(client: GrpcClient): Promise<void> {
  const message = encodeMessage("etcdserverpb.PutRequest", { key: base64("key"), value: base64("value") });
  const { status, message: reason } = await client.unary("/etcdserverpb.KV/Put", message);
  assert.equal(status, 0, reason);
}

async function startMember(
  command = ourCommand(),
  flags: string[] = [],
): Promise<{ member: Member; stop: () => Promise<void> }> {
  const dir = await temporaryDir();
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const member = await Member.start({ command, dataDir: `${dir.path}/data`, clientPort, peerPort, flags });
  await waitForStorageVersion(clientPort);
  const stop = async (): Promise<void> => {
    await member.kill();
    await dir.remove();
  };
  return { member, stop };
}

/** Runs an attack until `during` resolves. */
async function underAttack(name: AttackName, port: number, during: () => Promise<void>): Promise<AttackReport> {
  const worker = new Worker(new URL("hostile-attacker.worker.js", import.meta.url), { workerData: { name, port } });
  try {
    await once(worker, "message");
    await during();
    const reported = once(worker, "message");
    worker.postMessage("stop");
    const [report] = (await reported) as [AttackReport];
    return report;
  } finally {
    await worker.terminate();
  }
}

/** Opens `count` connections in batches, and waits for the server's first frame on each. */
async function connectMany(port: number, count: number): Promise<RawHttp2[]> {
  const clients: RawHttp2[] = [];
  while (clients.length < count) {
    const some = Array.from({ length: Math.min(250, count - clients.length) }, () => new RawHttp2(port));
    clients.push(...some);
    await Promise.all(some.map((client) => client.until(() => client.frames.length > 0)));
  }
  return clients;
}

describe("hostile clients", { skip: process.platform !== "linux" }, () => {
  let member: Member;
  let stop: () => Promise<void>;
  let other: GrpcClient;
  /** Number of sockets that the member has open when it is not under attack. */
  let quietSockets = 0;
  const isQuiet = (): Promise<void> => until(() => socketCount(member.pid) <= quietSockets, "its sockets to be closed");
  before(async () => {
    ({ member, stop } = await startMember());
    // Start the HTTP thread before counting sockets. It starts on the first request and has sockets of its own.
    const first = connect(member.port, "127.0.0.1").resume();
    first.end("GET /version HTTP/1.0\r\n\r\n");
    await once(first, "close");
    other = new GrpcClient(member.port);
    await put(other);
    quietSockets = socketCount(member.pid);
  });
  after(async () => {
    other.close();
    await stop();
  });

  for (const name of attackNames) {
    test(name, async (t) => {
      const memory = anonymousMemoryBytes(member.pid);
      const grown = (): number => anonymousMemoryBytes(member.pid) - memory;
      const report = await underAttack(name, member.port, async () => {
        for (let i = 0; i < putsMin; i++) await put(other);
        // Memory use may fluctuate during the attack.
        await until(
          () => grown() < growthMax,
          () => `less than ${grown() >> 20} MiB of memory`,
        );
      });
      t.diagnostic(`${report.bytes >> 20} MiB on ${report.connections} connections`);
      assert.ok(report.bytes > 0);
      await isQuiet();
      await put(other);
    });
  }

  test("10,000 connections, first idle, then with a call each", async (t) => {
    const limit = Number(/^Max open files\s+(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1] ?? Infinity);
    const count = Math.min(10_000, limit - 500);
    t.diagnostic(`${count} connections`);
    assert.ok(count >= 2000, `the limit of ${limit} open files is too low for this test`);
    const clients = await connectMany(member.port, count);
    assert.ok(socketCount(member.pid) >= count);
    for (let i = 0; i < 20; i++) await put(other);
    const { EndHeaders, EndStream } = FrameFlag;
    const call = Buffer.concat([
      rawFrame(FrameKind.Headers, EndHeaders, 1, requestBlock("/etcdserverpb.KV/Range")),
      rawFrame(FrameKind.Data, EndStream, 1, frame(Buffer.from("\n\u0003key"))),
    ]);
    for (const client of clients) client.send(call);
    const responded = Promise.all(
      clients.map((client) =>
        client.until(() => client.frames.some(({ kind, flags }) => kind === FrameKind.Headers && flags === 5)),
      ),
    );
    for (let i = 0; i < 20; i++) await put(other);
    await responded;
    assert.equal(clients.filter(({ closed }) => closed).length, 0);
    for (const client of clients) client.destroy();
    await isQuiet();
    await put(other);
  });
});

test("clients beyond the file descriptor limit wait, and are served when others disconnect", async (t) => {
  const command = ["/bin/sh", "-c", 'ulimit -n 400 && exec "$0" "$@"', ...ourCommand()];
  const { member, stop } = await startMember(command);
  t.after(stop);
  const other = new GrpcClient(member.port);
  t.after(() => other.close());
  await put(other);
  const clients = Array.from({ length: 400 }, () => new RawHttp2(member.port));
  t.after(() => clients.forEach((client) => client.destroy()));
  const served = (): RawHttp2[] => clients.filter(({ frames }) => frames.length > 0);
  await until(
    () => served().length >= 230,
    () => `230 clients served, not ${served().length}`,
  );
  const sleeps = sleepCount(member.pid, "edge");
  for (let i = 0; i < 20; i++) await put(other);
  await until(
    () => sleepCount(member.pid, "edge") >= sleeps + 20,
    "the edge to sleep instead of spinning on waiting clients",
  );
  assert.ok(served().length <= 250, `${served().length} clients are served, but 150 descriptors must stay reserved`);
  const first = served();
  for (const client of first.slice(0, 200)) client.destroy();
  await until(
    () => served().length === clients.length,
    () => `all served, not ${served().length}`,
  );
  await put(other);
});

test("an HTTP client needs one file descriptor, and the metrics port has a reserve of its own", async (t) => {
  const [metricsPort = 0] = await freePorts(1);
  const command = ["/bin/sh", "-c", 'ulimit -n 300 && exec "$0" "$@"', ...ourCommand()];
  const { member, stop } = await startMember(command, [`--listen-metrics-urls=http://127.0.0.1:${metricsPort}`]);
  t.after(stop);
  const send = (port: number, path: string, body?: object): Promise<IncomingMessage> =>
    new Promise((resolve, reject) => {
      const options = { host: "127.0.0.1", port, path, method: body === undefined ? "GET" : "POST", agent: false };
      request(options, resolve).on("error", reject).end(JSON.stringify(body));
    });
  const key = base64("watched");
  const watch = { create_request: { key } };
  let eventCount = 0;
  const countEvents = (chunk: Buffer): void => void (eventCount += Number(chunk.includes('"events"')));
  const watchers: IncomingMessage[] = [];
  while (watchers.length < 110)
    watchers.push((await send(member.port, "/v3/watch", watch)).on("data", countEvents).on("error", () => {}));

  const socket = new WebSocket(`ws://127.0.0.1:${member.port}/v3/watch`).on("message", countEvents);
  t.after(() => socket.terminate());
  await once(socket, "open");
  socket.send(JSON.stringify(watch));
  await once(socket, "message");
  await text(await send(member.port, "/v3/kv/put", { key }));
  await assertEventually(() => eventCount === 111, "every watcher to receive the event");
  const large = { key: base64("large"), value: base64("0123456789".repeat(100_000)) };
  await text(await send(member.port, "/v3/kv/put", large));
  assert.ok((await text(await send(member.port, "/v3/kv/range", { key: large.key }))).includes(large.value));

  const leaked = Array.from({ length: 100 }, () => new RawHttp2(member.port));
  t.after(() => leaked.forEach((client) => client.destroy()));
  await until(() => leaked.filter(({ frames }) => frames.length > 0).length >= 15, "the limit to be reached");
  for (const path of ["/livez", "/readyz", "/metrics"])
    assert.equal((await send(metricsPort, path)).resume().statusCode, 200, path);
  assert.equal((await send(metricsPort, "/debug/vars")).statusCode, 404);
  assert.ok(leaked.some(({ frames }) => frames.length === 0));

  for (const watcher of watchers) watcher.destroy();
  const metrics = async (): Promise<string> => text(await send(metricsPort, "/metrics"));
  await until(async () => (await metrics()).includes("mvcc_watcher_total 1\n"), "the watches to be canceled");
});

test("clients that use up the descriptors of two addresses leave room at a third that is already busy", async (t) => {
  const [first = 0, second = 0, third = 0, peerPort = 0] = await freePorts(4);
  const command = ["/bin/sh", "-c", 'ulimit -n 300 && exec "$0" "$@"', ...ourCommand()];
  const urls = [first, second, third].map((port) => `http://127.0.0.1:${port}`);
  // With TLS on the same address, a connection can also end during its handshake.
  const flags = [`--listen-client-urls=${urls.join()},https://127.0.0.1:${third}`, "--auto-tls"];
  const dir = await temporaryDir();
  const member = await Member.start({ command, dataDir: dir.path, clientPort: first, peerPort, flags });
  t.after(() => member.kill().then(dir.remove));
  const open = async (port: number, count: number, servedMin = count): Promise<RawHttp2[]> => {
    const clients = Array.from({ length: count }, () => new RawHttp2(port));
    t.after(() => clients.forEach((client) => client.destroy()));
    await until(() => clients.filter(({ frames }) => frames.length > 0).length >= servedMin, `${servedMin} clients`);
    return clients;
  };
  await open(third, 50);
  await open(first, 100, 60);
  await open(second, 100, 16);
  // The reserve is available again after each use, although other clients are waiting.
  for (const bytes of ["", "\x16 is not a handshake", ""]) {
    await new Promise((resolve) =>
      connect(third, "127.0.0.1")
        .on("error", () => {})
        .on("close", resolve)
        .resume()
        .end(bytes),
    );
    for (const client of await open(third, 16)) client.destroy();
  }
});
