/** Tests an edge with several threads, each of which has one of the connections. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test, type TestContext } from "node:test";
import { CallKind, gatewayCallBit, MetadataTag } from "./call-batch.js";
import { EdgeHarness, framed, outcome, unframed, watchPath } from "./edge-harness.test-support.js";
import { bulkReplyBatch, edgeCounters, type EdgeOptions } from "./edge.js";
import { ReplyKind } from "./reply-batch.js";

const threads = 4;

/** Opens a stream on each thread. */
async function open(t: TestContext, options: Partial<EdgeOptions> = {}) {
  const harness = new EdgeHarness(() => {}, { threads, ...options });
  t.after(() => harness.close());
  const connect = async (token: string) => {
    const client = harness.connect();
    t.after(() => client.destroy());
    const stream = client.open(watchPath, { token });
    const result = outcome(stream);
    return {
      client,
      stream,
      result,
      ...(await harness.until(({ metadata }) => metadata(MetadataTag.Token) === token)),
    };
  };
  const calls = await Promise.all(Array.from({ length: threads }, (_, i) => connect(`token ${i}`)));
  assert.equal(new Set(calls.map(({ callId }) => callId >>> 27)).size, threads);
  return { harness, calls, connect };
}

test("connection IDs and token numbers are distinct, and the counters include all threads", async (t) => {
  const { harness, calls } = await open(t);
  assert.equal(new Set(calls.map(({ connectionId }) => connectionId)).size, threads);
  assert.equal(new Set(calls.map(({ metadata }) => metadata(MetadataTag.TokenNumber))).size, threads);
  const counts = harness.edge.counterBuffer().fill(7);
  harness.edge.counters(counts);
  assert.equal(counts.at(edgeCounters.total.connections - edgeCounters.totals), threads);
  assert.deepEqual(harness.edge.clientVersions(), [{ version: "unknown", unary: 0, stream: threads }]);
});

test("messages with a shared tail reach each stream whole and in order", async (t) => {
  const { harness, calls } = await open(t);
  const { writer } = harness;
  // Each thread delivers a batch of this size in several chunks.
  const tails = Array.from({ length: 50 }, (_, i) => Buffer.alloc(50_000 + i, i));
  for (const tail of tails) {
    writer.message(gatewayCallBit, ReplyKind.Message, Buffer.from("for the gateway"));
    const tailStart = writer.begin(1, ReplyKind.Message, tail.length);
    writer.bytes.set(tail, tailStart);
    writer.finish(tailStart + tail.length);
    for (const [i, { callId }] of calls.entries()) {
      const at = writer.begin(callId, ReplyKind.SharedTail, 1);
      writer.bytes[at] = i;
      writer.finishWithTail(at + 1, tailStart, tail.length, tail === tails.at(-1));
    }
  }
  bulkReplyBatch(writer.bytes, writer.length);
  writer.clear();
  for (const [i, { callId, result }] of calls.entries()) {
    await harness.until((record) => record.kind === CallKind.Writable && record.callId === callId);
    writer.status(callId, 0, "");
    harness.flush();
    assert.deepEqual(
      unframed((await result).data),
      tails.map((tail) => Buffer.concat([Buffer.of(i), tail])),
    );
  }
});

test("a descriptor that any thread frees admits one waiting client", async (t) => {
  const { harness, calls, connect } = await open(t, { descriptorsMax: threads });
  for (const [i, { client, stream, callId }] of calls.entries()) {
    const waiting = connect(`later ${i}`);
    stream.write(framed(Buffer.of()));
    await harness.until((record) => record.kind === CallKind.Message && record.callId === callId);
    assert.equal(harness.records.filter(({ kind }) => kind === CallKind.Connect).length, threads + i);
    client.destroy();
    assert.equal((await waiting).callId >>> 27, callId >>> 27);
  }
});

test("a redirection reaches the connections of all threads, and their calls continue", async (t) => {
  const { harness, calls } = await open(t);
  const goAways = calls.map(({ client }) => once(client.session, "goaway"));
  harness.edge.redirectClients();
  await Promise.all(goAways);
  for (const { callId } of calls) harness.writer.status(callId, 0, "");
  harness.flush();
  for (const { result } of calls) assert.equal((await result).code, 0);
});

test("going offline closes the connections of all threads, and frees their descriptors", async (t) => {
  const { harness, calls, connect } = await open(t, { descriptorsMax: threads });
  harness.edge.goOffline();
  for (const { result, connectionId } of calls) {
    assert.equal((await result).code, undefined);
    await harness.until((record) => record.kind === CallKind.Disconnect && record.connectionId === connectionId);
  }
  harness.edge.goOnline();
  await Promise.all(calls.map((_, i) => connect(`later ${i}`)));
});

test("a shutdown sends GOAWAY on all threads, and waits for the calls of each", async (t) => {
  const { harness, calls } = await open(t);
  const closed = harness.edge.close(600_000);
  await Promise.all(calls.map(({ client }) => once(client.session, "goaway")));
  // The accepting thread ends first.
  for (const { callId, result, client } of calls.sort((a, b) => a.callId - b.callId)) {
    harness.writer.status(callId, 0, "");
    harness.flush();
    assert.equal((await result).code, 0);
    client.destroy();
  }
  await closed;
});
