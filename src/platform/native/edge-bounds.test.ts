import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import net from "node:net";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { CallKind } from "./call-batch.js";
import { edgeCounters, pendingReplyBytes } from "./edge.js";
import { Client, echo, EdgeHarness, framed, putPath, watchPath } from "./edge-harness.test-support.js";
import { ReplyKind } from "./reply-batch.js";

const message = Buffer.from("hello");
const put = framed(message);

describe("call termination", () => {
  const silent = (): EdgeHarness => new EdgeHarness(() => {});

  test("an expired deadline fails the call with Go's message and cancels it", async () => {
    const harness = silent();
    const client = harness.connect();
    const got = await client.call(putPath, [put], { "grpc-timeout": "300m" });
    assert.deepEqual([got.code, got.text], [4, "context deadline exceeded"]);
    const call = await harness.until(({ kind }) => kind === CallKind.Call);
    await harness.until(({ kind, callId }) => kind === CallKind.Cancel && callId === call.callId);
    harness.writer.message(call.callId, ReplyKind.MessageAndEnd, message);
    harness.flush();
    assert.equal((await client.call("/x.Y/Z", [])).code, 12, "the late reply was dropped");
    const counters = harness.edge.counterBuffer();
    harness.edge.counters(counters);
    assert.equal(counters[edgeCounters.perMethod + edgeCounters.ended + 4], 1);
    client.destroy();
    await harness.close();
  });

  test("a stream reset cancels the call; a lost connection cancels its calls and disconnects", async () => {
    const harness = silent();
    const client = harness.connect();
    const first = client.open(putPath);
    first.write(put);
    const call = await harness.until(({ kind }) => kind === CallKind.Call);
    first.close(8);
    await harness.until(({ kind, callId }) => kind === CallKind.Cancel && callId === call.callId);
    const second = client.open(watchPath);
    second.write(put);
    const watch = await harness.until(({ kind }) => kind === CallKind.Message);
    client.destroy();
    await harness.until(
      ({ kind, connectionId }) => kind === CallKind.Disconnect && connectionId === watch.connectionId,
    );
    assert.deepEqual(
      harness.records.slice(-2).map(({ kind, callId }) => [kind, callId]),
      [
        [CallKind.Cancel, watch.callId],
        [CallKind.Disconnect, 0],
      ],
    );
    await harness.close();
  });

  test("percent-encodes the status message", async () => {
    const text = "etcdserver: 100% ümlaut\n";
    const harness = new EdgeHarness((record, { writer }) => {
      if (record.kind === CallKind.Call) writer.status(record.callId, 3, text);
    });
    const client = harness.connect();
    const got = await client.call(putPath, [put]);
    assert.deepEqual([got.trailersOnly, got.code, got.text], [true, 3, text]);
    assert.equal(got.headers["grpc-message"], "etcdserver: 100%25 %C3%BCmlaut%0A");
    client.destroy();
    await harness.close();
  });

  test("close lets in-flight calls finish and stops accepting connections", async () => {
    const listener = { address: { host: "127.0.0.1", port: 0 }, grpc: true };
    const harness = new EdgeHarness(() => {}, { listeners: [listener, listener, listener] });
    const clients = Array.from({ length: 6 }, () => harness.connect());
    const ended = clients.map((client) => client.call(putPath, [put]));
    const goaways = clients.map((client) => new Promise((resolve) => client.session.once("goaway", resolve)));
    const isCall = ({ kind }: { kind: number }): boolean => kind === CallKind.Call;
    await harness.until(() => harness.records.filter(isCall).length === clients.length);
    const closed = harness.edge.close(300_000);
    await Promise.all(goaways);
    for (const { callId } of harness.records.filter(isCall))
      harness.writer.message(callId, ReplyKind.MessageAndEnd, message);
    harness.flush();
    for (const { code } of await Promise.all(ended)) assert.equal(code, 0);
    await closed;
    await assert.rejects(
      new Promise((resolve, reject) => net.connect(harness.port, "127.0.0.1", () => resolve(1)).on("error", reject)),
      /ECONNREFUSED/,
    );
  });

  test("close aborts calls that outlast the grace period", async () => {
    const harness = silent();
    const client = harness.connect();
    const ended = client.call(putPath, [put]);
    await harness.until(({ kind }) => kind === CallKind.Call);
    await harness.edge.close(20);
    assert.equal((await ended).code, undefined);
    client.destroy();
  });
});

describe("misbehaving clients", () => {
  test("sends GOAWAY to a client that pings too often", async () => {
    const harness = new EdgeHarness(echo);
    const client = harness.connect();
    await client.call(putPath, [put]);
    const goawayCode = new Promise<number>((resolve) => client.session.once("goaway", resolve));
    for (let i = 0; i < 5; i++) client.session.ping(() => {});
    assert.equal(await goawayCode, 11);
    client.destroy();
    await harness.close();
  });

  test("disconnects an idle client that does not acknowledge pings", async () => {
    const harness = new EdgeHarness(echo, { keepalive: { intervalMs: 50, timeoutMs: 100 } });
    const raw = net.connect(harness.port, "127.0.0.1");
    raw.write(Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), Buffer.alloc(9).fill(4, 3, 4)]));
    raw.resume();
    await new Promise((resolve) => raw.once("close", resolve));
    await harness.close();
  });

  test("keeps a client that acknowledges pings", async () => {
    const harness = new EdgeHarness(echo, { keepalive: { intervalMs: 50, timeoutMs: 60_000 } });
    const client = harness.connect();
    await client.call(putPath, [put]);
    for (let i = 0; i < 3; i++) await once(client.session, "ping");
    assert.equal((await client.call(putPath, [put])).code, 0);
    client.destroy();
    await harness.close();
  });

  test("as in etcd, a keepalive interval or timeout of 0 leaves both at their defaults", async () => {
    const harness = new EdgeHarness(echo, { keepalive: { intervalMs: 0, timeoutMs: 0 } });
    const client = harness.connect();
    let pings = 0;
    client.session.on("ping", () => pings++);
    for (let i = 0; i < 3; i++) assert.equal((await client.call(putPath, [put])).code, 0);
    assert.equal(pings, 0);
    client.destroy();
    await harness.close();
  });

  test("stops dispatching calls of a client that does not read replies, which bounds memory", async () => {
    const response = Buffer.alloc(100_000, 1);
    const harness = new EdgeHarness((record, { writer }) => {
      if (record.kind === CallKind.Call) writer.message(record.callId, ReplyKind.MessageAndEnd, response);
    });
    const client = harness.connect({ settings: { initialWindowSize: 0 } });
    for (let i = 0; i < 3000; i++) client.open(putPath).end(put);
    const other = harness.connect();
    for (let i = 0; i < 50; i++)
      assert.equal((await other.call(putPath, [put])).code, 0, "other clients are still served");
    const first = harness.records.find(({ kind }) => kind === CallKind.Call)?.connectionId;
    const dispatched = harness.records.filter(
      ({ kind, connectionId }) => kind === CallKind.Call && connectionId === first,
    ).length;
    assert.ok(dispatched <= 1100, `${dispatched} calls were dispatched for a client that reads nothing`);
    // The other client's last response may still be counted.
    assert.ok(
      pendingReplyBytes() <= (dispatched + 1) * framed(response).length,
      `${pendingReplyBytes()} bytes are pending`,
    );
    client.destroy();
    other.destroy();
    await harness.close();
  });

  test("stops reading from clients while calls are not drained, and loses none", async () => {
    const harness = new EdgeHarness(echo);
    harness.paused = true;
    const client = harness.connect();
    const body = framed(Buffer.alloc(1 << 20, 9));
    const responses = Array.from({ length: 80 }, () => client.call(putPath, [body]));
    const counters = harness.edge.counterBuffer();
    let received = -1;
    for (let before = -2; received < 5 || received !== before;) {
      before = received;
      await setTimeout(200);
      harness.edge.counters(counters);
      received = counters[edgeCounters.perMethod + edgeCounters.messagesReceived]!;
    }
    // The limit is the queue's 8 MiB plus the flow-control credit that the connection may already have been granted.
    assert.ok(received <= 8 + 22, `${received} MiB were received`);
    harness.paused = false;
    harness.drain();
    for (const { code } of await Promise.all(responses)) assert.equal(code, 0);
    client.destroy();
    await harness.close();
  });
});

/** Returns the number of voluntary context switches of the edge thread of process `pid`. */
function edgeSleeps(pid: number): number {
  const dir = `/proc/${pid}/task`;
  const threads = readdirSync(dir).map((thread) => readFileSync(`${dir}/${thread}/status`, "utf8"));
  const edge = threads.find((status) => status.startsWith("Name:\tedge\n"));
  return Number(/^voluntary_ctxt_switches:\s+(\d+)$/m.exec(edge!)?.[1]);
}

const preface = Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), Buffer.alloc(9).fill(4, 3, 4)]);

test(
  "when out of file descriptors, serves existing clients, does not spin, and accepts the others later",
  { timeout: 600_000, skip: process.platform !== "linux" },
  async (t) => {
    const program = fileURLToPath(new URL("edge-echo.test-support.js", import.meta.url));
    const child = spawn("/bin/sh", ["-c", 'ulimit -n 100 && exec "$0" "$1"', process.execPath, program], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    t.after(() => child.kill("SIGKILL"));
    const [line] = (await once(child.stdout, "data")) as [Buffer];
    const port = Number(line.toString());
    const first = new Client(port, {});
    assert.equal((await first.call(putPath, [put])).code, 0);
    const served = new Set<net.Socket>();
    const sockets = Array.from({ length: 200 }, () => {
      const socket = net.connect(port, "127.0.0.1");
      socket.write(preface);
      socket.on("error", () => {});
      return socket.once("data", () => served.add(socket));
    });
    t.after(() => sockets.forEach((socket) => socket.destroy()));
    while (served.size < 40) await setTimeout(20);
    // An edge that retried accept in a busy loop would never sleep.
    const sleeps = edgeSleeps(child.pid!);
    while (edgeSleeps(child.pid!) < sleeps + 20) await setTimeout(20);
    assert.ok(served.size < 100, `${served.size} of 200 are served`);
    assert.equal((await first.call(putPath, [put])).code, 0);
    while (served.size < sockets.length) {
      for (const socket of served) socket.destroy();
      await setTimeout(20);
    }
    assert.equal((await first.call(putPath, [put])).code, 0);
    first.destroy();
  },
);
