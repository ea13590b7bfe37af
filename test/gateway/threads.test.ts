/**
 * Tests the JSON gateway on several threads, with the real edge and workers. The tests open and close the threads, and
 * respond to each call with its own ID.
 */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { HttpThreads, unknownState } from "../../src/api/http/index.js";
import { AlarmBoard, silentLogger } from "../../src/platform/base/index.js";
import {
  CallBatchReader,
  callIdsPerHttpThread,
  CallKind,
  edgeCounters,
  gatewayCallBit,
  Mailbox,
  replyBatch,
  ReplyBatchWriter,
  ReplyKind,
  setGatewayMailbox,
  gatewayResponseBytes,
  pendingReplyBytes,
  startEdge,
} from "../../src/platform/native/index.js";
import { encodeRangeResponse } from "../../src/proto/index.js";
import { HttpClient, temporaryDirOf, until } from "../support/index.js";

const threadOf = (callId: number): number => Math.floor((callId - gatewayCallBit) / callIdsPerHttpThread);

function respond(callIds: readonly number[]): void {
  const writer = new ReplyBatchWriter();
  for (const id of callIds) writer.message(id, ReplyKind.MessageAndEnd, encodeRangeResponse({ count: id }));
  replyBatch(writer.bytes, writer.length);
}

async function start(t: TestContext, { descriptorsMax = 10_000, avoidsUws = false } = {}) {
  const served = ["/etcdserverpb.KV/Range"];
  const socketPath = join(temporaryDirOf(t), "http");
  const metricsSocketPath = `${socketPath}-m`;
  const mailbox = new Mailbox(1 << 20);
  setGatewayMailbox(mailbox.handle);
  const calls: number[] = [];
  const address = { host: "127.0.0.1", port: 0 };
  const edge = startEdge(
    {
      listeners: [
        { address, grpc: true, httpSocketPath: socketPath },
        { address, grpc: false, httpSocketPath: metricsSocketPath, isMetrics: true },
      ],
      methods: served.map((path) => ({ path, kind: 0 })),
      receiveBytesMax: 1 << 20,
      maxConcurrentStreams: 100,
      descriptorsMax,
      threads: 3,
      longPollHttpPaths: ["/v3beta/kv/range"],
    },
    () => {
      const [reader, bytes] = [new CallBatchReader(), new Uint8Array(1 << 16)];
      for (let length = edge.drain(bytes); length > 0; length = edge.drain(bytes))
        for (reader.reset(bytes, length); reader.next();) if (reader.kind === CallKind.Call) calls.push(reader.callId);
    },
  );
  const threads = new HttpThreads(2, {
    data: {
      socketPath,
      metricsSocketPath,
      avoidsUws,
      logsDebug: false,
      isAudited: false,
      samplesLoad: false,
      profiling: null,
      // The pool stays asleep, however slow the machine is.
      reportsBusy: false,
      slowAfterMs: 300,
      mailboxHandle: mailbox.handle,
      served,
      enableGateway: true,
      corsOrigins: [],
      hostWhitelist: [],
      serverVersion: "3.7.5",
      messageBytesMax: 1 << 20,
      requestTimeoutMs: 7000,
      state: unknownState,
      alarmBoard: new AlarmBoard().memory,
    },
    debugVars: () => "{}",
    metricsTexts: async ({ numbers }) => [
      `# HELP calls Calls.\n# TYPE calls counter\ncalls ${numbers[edgeCounters.started]}\n`,
    ],
    profiles: async () => [],
    earlyRead: async () => [],
    onCallEnded: () => {},
    logger: silentLogger,
    onFailure: (error) => assert.fail(error),
  });
  t.after(() => Promise.all([threads.close(), edge.close(0)]));
  await threads.first.listening;
  threads.setState(unknownState, true);
  const [port, metricsPort] = edge.addresses.map((text) => Number(text.split(":").at(-1)));
  const clients = [0, 1, 2].map(() => new HttpClient(port!));
  /** Makes one call on each connection, responds to all in one batch, and returns their IDs in ascending order. */
  const round = async (path = "/v3/kv/range", whileInFlight = (): void => {}): Promise<number[]> => {
    const replies = Promise.all(clients.map((client) => client.send({ method: "POST", path })));
    await until(() => calls.length === clients.length, "the calls arrive");
    whileInFlight();
    respond(calls);
    const ids = (await replies).map(({ body }) => Number(/\d+/.exec(body.toString())![0])).sort((a, b) => a - b);
    assert.deepEqual(
      ids,
      calls.splice(0).sort((a, b) => a - b),
    );
    return ids;
  };
  return { further: threads.further, served, clients, round, metricsPort: metricsPort! };
}

for (const [name, options] of Object.entries({
  sockets: {},
  "channels and Node's server": { descriptorsMax: 30, avoidsUws: true },
}))
  test(`connections move between threads without losing a request or a count, with ${name}`, async (t) => {
    const { further, clients, round, metricsPort } = await start(t, options);
    const last = further[1]!;
    assert.deepEqual((await round()).map(threadOf), [0, 0, 0]);
    await Promise.all(further.map((thread) => thread.open()));
    assert.deepEqual((await round("/v3beta/kv/range")).map(threadOf), [0, 0, 0], "long-running requests do not move");
    const before = await round(undefined, () => last.drain());
    assert.deepEqual(before.map(threadOf), [0, 1, 2]);
    assert.equal(last.clients, 1);
    assert.deepEqual((await round()).map(threadOf), [0, 0, 1]);
    assert.equal(last.clients, 0);
    const onMetricsPort = await new HttpClient(metricsPort).send({
      method: "POST",
      path: "/v3/kv/range",
      headers: { Connection: "close" },
    });
    assert.equal(onMetricsPort.status, 404);
    await last.stop();
    await last.open();
    assert.equal((await round())[2], before[2]! + 1, "a restarted thread does not reuse call IDs");
    for (const client of clients) {
      const { body } = await client.send({ method: "GET", path: "/metrics" });
      assert.match(body.toString(), /^calls 15$/m);
    }
  });

test("a thread that cannot start leaves nothing open, and the first one keeps serving", async (t) => {
  const { further, served, round } = await start(t);
  const descriptors = readdirSync("/proc/self/fd").length;
  // A worker asserts that Range is served.
  served.length = 0;
  await assert.rejects(further[0]!.open(), /KV.Range is not served/);
  assert.equal(further[0]!.state, "stopped");
  assert.ok(readdirSync("/proc/self/fd").length <= descriptors);
  assert.deepEqual((await round()).map(threadOf), [0, 0, 0]);
});

test("a thread can be stopped while it starts, and its unread responses count toward the member's limit until then", async (t) => {
  const { further } = await start(t);
  void further[0]!.open();
  gatewayResponseBytes(1).set(70, 30);
  gatewayResponseBytes(2).set(20, 0);
  assert.equal(pendingReplyBytes(), 120);
  await further[0]!.stop();
  assert.equal(further[0]!.state, "stopped");
  gatewayResponseBytes(2).set(0, 0);
  assert.equal(pendingReplyBytes(), 0);
});
