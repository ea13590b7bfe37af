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
import { Client, echo, EdgeRig, framed, putPath, watchPath } from "./edge-rig.test-support.js";
import { ReplyKind } from "./reply-batch.js";

const message = Buffer.from("hello");
const put = framed(message);

describe("call termination", () => {
  const silent = (): EdgeRig => new EdgeRig(() => {});

  test("an expired deadline fails the call with Go's message and cancels it", async () => {
    const rig = silent();
    const client = rig.connect();
    const got = await client.call(putPath, [put], { "grpc-timeout": "300m" });
    assert.deepEqual([got.code, got.text], [4, "context deadline exceeded"]);
    const call = await rig.until(({ kind }) => kind === CallKind.Call);
    await rig.until(({ kind, callId }) => kind === CallKind.Cancel && callId === call.callId);
    rig.writer.message(call.callId, ReplyKind.MessageAndEnd, message);
    rig.flush();
    assert.equal((await client.call("/x.Y/Z", [])).code, 12, "the late reply was dropped");
    const counters = rig.edge.counterBuffer();
    rig.edge.counters(counters);
    assert.equal(counters[edgeCounters.perMethod + edgeCounters.ended + 4], 1);
    client.destroy();
    await rig.close();
  });

  test("a stream reset cancels the call; a lost connection cancels its calls and disconnects", async () => {
    const rig = silent();
    const client = rig.connect();
    const first = client.open(putPath);
    first.write(put);
    const call = await rig.until(({ kind }) => kind === CallKind.Call);
    first.close(8);
    await rig.until(({ kind, callId }) => kind === CallKind.Cancel && callId === call.callId);
    const second = client.open(watchPath);
    second.write(put);
    const watch = await rig.until(({ kind }) => kind === CallKind.Message);
    client.destroy();
    await rig.until(({ kind, connectionId }) => kind === CallKind.Disconnect && connectionId === watch.connectionId);
    assert.deepEqual(
      rig.seen.slice(-2).map(({ kind, callId }) => [kind, callId]),
      [
        [CallKind.Cancel, watch.callId],
        [CallKind.Disconnect, 0],
      ],
    );
    await rig.close();
  });

  test("percent-encodes the status message", async () => {
    const text = "etcdserver: 100% ümlaut\n";
    const rig = new EdgeRig((seen, { writer }) => {
      if (seen.kind === CallKind.Call) writer.status(seen.callId, 3, text);
    });
    const client = rig.connect();
    const got = await client.call(putPath, [put]);
    assert.deepEqual([got.trailersOnly, got.code, got.text], [true, 3, text]);
    assert.equal(got.headers["grpc-message"], "etcdserver: 100%25 %C3%BCmlaut%0A");
    client.destroy();
    await rig.close();
  });

  test("close lets in-flight calls finish and stops accepting connections", async () => {
    const listener = { address: { host: "127.0.0.1", port: 0 }, grpc: true };
    const rig = new EdgeRig(() => {}, { listeners: [listener, listener, listener] });
    const clients = Array.from({ length: 6 }, () => rig.connect());
    const ended = clients.map((client) => client.call(putPath, [put]));
    const goaways = clients.map((client) => new Promise((resolve) => client.session.once("goaway", resolve)));
    const isCall = ({ kind }: { kind: number }): boolean => kind === CallKind.Call;
    await rig.until(() => rig.seen.filter(isCall).length === clients.length);
    const closed = rig.edge.close(300_000);
    await Promise.all(goaways);
    for (const { callId } of rig.seen.filter(isCall)) rig.writer.message(callId, ReplyKind.MessageAndEnd, message);
    rig.flush();
    for (const { code } of await Promise.all(ended)) assert.equal(code, 0);
    await closed;
    await assert.rejects(
      new Promise((resolve, reject) => net.connect(rig.port, "127.0.0.1", () => resolve(1)).on("error", reject)),
      /ECONNREFUSED/,
    );
  });

  test("close aborts calls that outlast the grace period", async () => {
    const rig = silent();
    const client = rig.connect();
    const ended = client.call(putPath, [put]);
    await rig.until(({ kind }) => kind === CallKind.Call);
    await rig.edge.close(20);
    assert.equal((await ended).code, undefined);
    client.destroy();
  });
});

describe("misbehaving clients", () => {
  test("sends GOAWAY to a client that pings too often", async () => {
    const rig = new EdgeRig(echo);
    const client = rig.connect();
    await client.call(putPath, [put]);
    const gone = new Promise<number>((resolve) => client.session.once("goaway", resolve));
    for (let i = 0; i < 5; i++) client.session.ping(() => {});
    assert.equal(await gone, 11);
    client.destroy();
    await rig.close();
  });

  test("disconnects an idle client that does not acknowledge pings", async () => {
    const rig = new EdgeRig(echo, { keepalive: { intervalMs: 50, timeoutMs: 100 } });
    const raw = net.connect(rig.port, "127.0.0.1");
    raw.write(Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), Buffer.alloc(9).fill(4, 3, 4)]));
    raw.resume();
    await new Promise((resolve) => raw.once("close", resolve));
    await rig.close();
  });

  test("keeps a client that acknowledges pings", async () => {
    const rig = new EdgeRig(echo, { keepalive: { intervalMs: 50, timeoutMs: 60_000 } });
    const polite = rig.connect();
    await polite.call(putPath, [put]);
    for (let i = 0; i < 3; i++) await once(polite.session, "ping");
    assert.equal((await polite.call(putPath, [put])).code, 0);
    polite.destroy();
    await rig.close();
  });

  test("as in etcd, a keepalive interval or timeout of 0 leaves both at their defaults", async () => {
    const rig = new EdgeRig(echo, { keepalive: { intervalMs: 0, timeoutMs: 0 } });
    const client = rig.connect();
    let pings = 0;
    client.session.on("ping", () => pings++);
    for (let i = 0; i < 3; i++) assert.equal((await client.call(putPath, [put])).code, 0);
    assert.equal(pings, 0);
    client.destroy();
    await rig.close();
  });

  test("stops dispatching calls of a client that does not read replies, which bounds memory", async () => {
    const answer = Buffer.alloc(100_000, 1);
    const rig = new EdgeRig((seen, { writer }) => {
      if (seen.kind === CallKind.Call) writer.message(seen.callId, ReplyKind.MessageAndEnd, answer);
    });
    const client = rig.connect({ settings: { initialWindowSize: 0 } });
    for (let i = 0; i < 3000; i++) client.open(putPath).end(put);
    const other = rig.connect();
    for (let i = 0; i < 50; i++)
      assert.equal((await other.call(putPath, [put])).code, 0, "other clients are still served");
    const first = rig.seen.find(({ kind }) => kind === CallKind.Call)?.connectionId;
    const given = rig.seen.filter(({ kind, connectionId }) => kind === CallKind.Call && connectionId === first).length;
    assert.ok(given <= 1100, `${given} calls were dispatched for a client that reads nothing`);
    assert.ok(pendingReplyBytes() <= given * framed(answer).length, `${pendingReplyBytes()} bytes are pending`);
    client.destroy();
    other.destroy();
    await rig.close();
  });

  test("stops reading from clients while calls are not drained, and loses none", async () => {
    const rig = new EdgeRig(echo);
    rig.paused = true;
    const client = rig.connect();
    const body = framed(Buffer.alloc(1 << 20, 9));
    const answers = Array.from({ length: 80 }, () => client.call(putPath, [body]));
    const counters = rig.edge.counterBuffer();
    let received = -1;
    for (let before = -2; received < 5 || received !== before;) {
      before = received;
      await setTimeout(200);
      rig.edge.counters(counters);
      received = counters[edgeCounters.perMethod + edgeCounters.messagesReceived]!;
    }
    // The queue's 8 MiB, and what a connection may have been granted to complete by then.
    assert.ok(received <= 8 + 22, `${received} MiB were received`);
    rig.paused = false;
    rig.drain();
    for (const { code } of await Promise.all(answers)) assert.equal(code, 0);
    client.destroy();
    await rig.close();
  });
});

/** How often the edge's thread of a process has waited for something to happen. */
function edgeSleeps(pid: number): number {
  const folder = `/proc/${pid}/task`;
  const threads = readdirSync(folder).map((thread) => readFileSync(`${folder}/${thread}/status`, "utf8"));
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
    // An edge that goes on asking for descriptors never sleeps.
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
