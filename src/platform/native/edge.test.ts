import assert from "node:assert/strict";
import net from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { gzipSync } from "node:zlib";
import { temporaryDirOf } from "../base/temporary-dir.test-support.js";
import { CallFlag, CallKind, MetadataTag } from "./call-batch.js";
import { bulkReplyBatch, EdgeListenError, edgeCounters, gatewaySubmit, replyBatch, startEdge } from "./edge.js";
import { setGatewayMailbox } from "./gateway.js";
import {
  echo,
  EdgeHarness,
  framed,
  methods,
  outcome,
  putPath,
  receiveBytesMax,
  snapshotPath,
  unframed,
  watchPath,
  type Client,
} from "./edge-harness.test-support.js";
import { Mailbox } from "./mailbox.js";
import { ReplyBatchWriter, ReplyKind } from "./reply-batch.js";

const message = Buffer.from("hello");
const put = framed(message);

describe("calls with an immediate response", () => {
  let harness: EdgeHarness;
  let client: Client;
  before(() => {
    harness = new EdgeHarness(echo);
    client = harness.connect();
  });
  after(async () => {
    client.destroy();
    await harness.close();
  });

  test("a unary call gets headers, its message and trailers", async () => {
    const { http, trailersOnly, code, text, headers, data, resetCode } = await client.call(putPath, [put]);
    assert.deepEqual(
      { http, trailersOnly, code, text, resetCode },
      { http: 200, trailersOnly: false, code: 0, text: "", resetCode: 0 },
    );
    assert.equal(headers["content-type"], "application/grpc");
    assert.deepEqual(unframed(data), [message]);
  });

  test("keeps HPACK indexes consistent across many calls and errors", async () => {
    for (let i = 0; i < 20; i++) {
      assert.equal((await client.call(putPath, [put])).code, 0);
      assert.equal((await client.call("/x.Y/Z", [put])).text, "unknown service x.Y");
      assert.equal(
        (await client.call(putPath, [put], { "content-type": "application/grpc+proto" })).headers["content-type"],
        "application/grpc+proto",
      );
    }
  });

  test("supports a client without an HPACK dynamic table", async () => {
    const small = harness.connect({ settings: { headerTableSize: 0 } });
    for (let i = 0; i < 3; i++) assert.equal((await small.call(putPath, [put])).code, 0);
    small.destroy();
  });

  test("an empty message and one at the receive limit", async () => {
    assert.deepEqual(unframed((await client.call(putPath, [framed(Buffer.alloc(0))])).data), [Buffer.alloc(0)]);
    const large = Buffer.alloc(receiveBytesMax, 7);
    const response = unframed((await client.call(putPath, [framed(large)])).data);
    assert.ok(response[0]?.equals(large));
  });

  test("reassembles a message sent in many chunks", async () => {
    const stream = client.open(putPath);
    for (const byte of put) stream.write(Buffer.from([byte]));
    stream.end();
    assert.deepEqual(unframed((await outcome(stream)).data), [message]);
  });

  test("accepts a gzip-compressed message", async () => {
    const headers = { "grpc-encoding": "gzip" };
    const { data } = await client.call(putPath, [framed(gzipSync(message), 1)], headers);
    assert.deepEqual(unframed(data), [message]);
  });

  test("handles many concurrent large messages on one connection", async () => {
    const large = framed(Buffer.alloc(1_500_000, 1));
    const responses = await Promise.all(Array.from({ length: 40 }, () => client.call(putPath, [large])));
    for (const { code, data } of responses) assert.deepEqual([code, data.length], [0, large.length]);
  });

  test("many connections at once", async () => {
    const clients = Array.from({ length: 200 }, () => harness.connect());
    const responses = await Promise.all(
      clients.flatMap((other) => Array.from({ length: 5 }, () => other.call(putPath, [put]))),
    );
    assert.ok(responses.every(({ code }) => code === 0));
    for (const other of clients) other.destroy();
  });

  test("counters", async () => {
    const into = harness.edge.counterBuffer();
    harness.edge.counters(into);
    const base = 1 * edgeCounters.perMethod;
    const before = Array.from(into);
    await client.call(putPath, [put]);
    harness.edge.counters(into);
    const delta = (counter: number): number => into[base + counter]! - before[base + counter]!;
    assert.equal(delta(edgeCounters.started), 1);
    assert.equal(delta(edgeCounters.messagesReceived), 1);
    assert.equal(delta(edgeCounters.messagesSent), 1);
    assert.equal(delta(edgeCounters.ended + 0), 1);
    const total = methods.length * edgeCounters.perMethod + edgeCounters.total.bytesReceived;
    assert.equal(into[total]! - before[total]!, message.length);
  });
});

describe("streams", () => {
  test("a bidi stream delivers open, messages in both directions, half-close and end", async () => {
    const harness = new EdgeHarness((record, { writer }) => {
      if (record.kind === CallKind.Message) writer.message(record.callId, ReplyKind.Message, record.message);
      if (record.kind === CallKind.HalfClose) writer.status(record.callId, 1, "etcdserver: watch canceled");
    });
    const client = harness.connect();
    const got = await client.call(watchPath, [framed(Buffer.from("a")), framed(Buffer.from("b"))]);
    assert.deepEqual(unframed(got.data).map(String), ["a", "b"]);
    assert.deepEqual([got.trailersOnly, got.code, got.text], [false, 1, "etcdserver: watch canceled"]);
    await harness.until(({ kind }) => kind === CallKind.Cancel);
    const kinds = harness.records.filter(({ callId }) => callId !== 0).map(({ kind }) => kind);
    assert.deepEqual(kinds, [CallKind.Call, CallKind.Message, CallKind.Message, CallKind.HalfClose, CallKind.Cancel]);
    client.destroy();
    await harness.close();
  });

  test("a server stream arrives as one Call record with its request, after the client half-closes", async () => {
    const harness = new EdgeHarness((record, { writer }) => {
      if (record.kind !== CallKind.Call) return;
      for (const part of ["x", "y", "z"]) writer.message(record.callId, ReplyKind.Message, Buffer.from(part));
      writer.status(record.callId, 0, "");
    });
    const client = harness.connect();
    const got = await client.call(snapshotPath, [put]);
    assert.deepEqual(unframed(got.data).map(String), ["x", "y", "z"]);
    assert.equal(got.code, 0);
    assert.deepEqual(harness.records.find(({ kind }) => kind === CallKind.Call)?.message, message);
    client.destroy();
    await harness.close();
  });

  test("receives more data than the stream's flow-control window", async () => {
    const harness = new EdgeHarness((record, { writer }) => {
      if (record.kind === CallKind.HalfClose) writer.status(record.callId, 0, "");
    });
    const client = harness.connect();
    const chunk = framed(Buffer.alloc(70_000, 3));
    const large = framed(Buffer.alloc(1_000_000, 4));
    const chunks = Array.from({ length: 60 }, (_, i) => (i % 20 === 19 ? large : chunk));
    assert.equal((await client.call(watchPath, chunks)).code, 0);
    assert.equal(harness.records.filter(({ kind }) => kind === CallKind.Message).length, 60);
    client.destroy();
    await harness.close();
  });

  test("buffers replies for a slow reader, and delivers Writable once they are read", async () => {
    const part = Buffer.alloc(64 << 10, 5);
    let sent = 0;
    const harness = new EdgeHarness((record, { writer }) => {
      if (record.kind !== CallKind.Call && record.kind !== CallKind.Writable) return;
      // Send four messages per record. The last one requests a Writable record.
      for (let i = 0; i < 4; i++, sent++) {
        const at = writer.begin(record.callId, ReplyKind.Message, part.length);
        writer.bytes.set(part, at);
        writer.finish(at + part.length, i === 3);
      }
      if (sent === 400) writer.status(record.callId, 0, "");
    });
    const client = harness.connect();
    const stream = client.open(snapshotPath);
    stream.end(put);
    stream.pause();
    await new Promise((resolve) => stream.once("response", resolve));
    const probe = await client.call("/x.Y/Z", [put]);
    assert.equal(probe.code, 12, "other calls are still served");
    assert.ok(sent < 40, `${sent} messages were sent to a client that reads nothing`);
    const ended = outcome(stream);
    stream.resume();
    assert.equal((await ended).data.length, 400 * (part.length + 5));
    client.destroy();
    await harness.close();
  });
});

describe("bulk replies", () => {
  test("arrive whole and in order at any size, while other calls are served", async () => {
    // A record has a 16-byte header, so 64 messages of the second size exactly fill what the edge consumes per
    // iteration.
    const sizes = [100, (16 << 10) - 16, 300_000, 0, 70_000];
    const batches = 120;
    const writer = new ReplyBatchWriter();
    const harness = new EdgeHarness((record, edge) => {
      if (record.method !== 2 || record.kind !== CallKind.Call) return echo(record, edge);
      for (let batch = 0; batch < batches; batch++) {
        const size = sizes[batch % sizes.length]!;
        const message = Buffer.alloc(size, batch);
        for (let i = 0; i < Math.max(1, Math.floor((1 << 20) / (size + 16) / 4)); i++) {
          writer.message(record.callId, ReplyKind.Message, message);
        }
        if (batch === batches - 1) writer.status(record.callId, 0, "");
        bulkReplyBatch(writer.bytes, writer.length);
        writer.clear();
      }
    });
    const client = harness.connect();
    const other = harness.connect();
    const stream = outcome(client.open(watchPath));
    for (let i = 0; i < 50; i++) assert.equal((await other.call(putPath, [put])).code, 0);
    const { code, data } = await stream;
    assert.equal(code, 0);
    let at = 0;
    for (let batch = 0; batch < batches; batch++) {
      const size = sizes[batch % sizes.length]!;
      const count = Math.max(1, Math.floor((1 << 20) / (size + 16) / 4));
      for (let i = 0; i < count; i++, at += size + 5) {
        assert.equal(data.readUInt32BE(at + 1), size);
        if (size > 0) assert.equal(data[at + 5 + size - 1], batch);
      }
    }
    assert.equal(at, data.length);
    client.destroy();
    other.destroy();
    await harness.close();
  });
});

describe("call attributes", () => {
  test("metadata and flags", async () => {
    const harness = new EdgeHarness(echo);
    const client = harness.connect();
    await client.call(putPath, [put], {
      authorization: "Bearer abc.1",
      hasleader: "true",
      "client-api-version": "3.7",
      "grpcgateway-accept": "application/json",
      "x-other": "y",
    });
    for (let i = 0; i < 2; i++)
      await client.call(putPath, [put], { token: "def.2", hasleader: "false", "client-api-version": "\u00fc" });
    const [first, second, third] = harness.records.filter(({ kind }) => kind === CallKind.Call);
    assert.equal(first?.flags, CallFlag.RequireLeader | CallFlag.Gateway);
    assert.equal(first?.metadata(MetadataTag.Token), "abc.1");
    assert.equal(first?.metadata(MetadataTag.ClientApiVersion), "3.7");
    assert.equal(second?.flags, CallFlag.BadClientApiVersion);
    assert.equal(second?.metadata(MetadataTag.Token), "def.2");
    const numbers = [first, second, third].map((call) => call?.metadata(MetadataTag.TokenNumber));
    assert.ok(numbers[0] !== numbers[1] && numbers[1] === numbers[2], "each token has a number");
    assert.equal(first?.method, 1);
    const connected = harness.records.find(({ kind }) => kind === CallKind.Connect);
    assert.equal(connected?.connectionId, first?.connectionId);
    assert.match(connected?.metadata(MetadataTag.RemoteAddress) ?? "", /^127\.0\.0\.1:\d+$/);
    assert.deepEqual(harness.edge.clientVersions(), [{ version: "3.7", unary: 1, stream: 0 }]);
    client.destroy();
    await harness.close();
  });
});

describe("listeners", () => {
  test("reports an address in use with Go's message", async () => {
    const harness = new EdgeHarness(echo);
    const options = {
      listeners: [{ address: { host: "127.0.0.1", port: harness.port }, grpc: true }],
      methods,
      receiveBytesMax,
      maxConcurrentStreams: 1,
    };
    assert.throws(
      () => startEdge(options, () => {}),
      (error) =>
        error instanceof EdgeListenError &&
        error.code === "EADDRINUSE" &&
        error.message === `listen tcp 127.0.0.1:${harness.port}: bind: address already in use`,
    );
    await harness.close();
  });

  test("an edge can be closed immediately after it starts", async () => {
    for (let i = 0; i < 100; i++) await new EdgeHarness(echo).close();
  });

  test("shares a port only among listeners that set reusePort", async () => {
    const harness = new EdgeHarness(echo, { reusePort: true });
    const another = (reusePort: boolean): Promise<void> => {
      const listeners = [{ address: { host: "127.0.0.1", port: harness.port }, grpc: true }];
      return new EdgeHarness(echo, { listeners, reusePort }).close();
    };
    await another(true);
    assert.throws(() => another(false), EdgeListenError);
    await harness.close();
  });

  test("several listeners, a Unix socket among them", async (t) => {
    const path = join(temporaryDirOf(t), "s");
    const harness = new EdgeHarness(echo, {
      listeners: [{ host: "127.0.0.1", port: 0 }, { host: "localhost", port: 0 }, { path }].map((address) => ({
        address,
        grpc: true,
      })),
    });
    assert.equal(harness.edge.addresses.length, 3);
    assert.equal(harness.edge.addresses[2], path);
    const raw = net.connect(path);
    raw.write(Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), Buffer.alloc(9).fill(4, 3, 4)]));
    await harness.until(({ kind }) => kind === CallKind.Connect);
    raw.destroy();
    await harness.close();
  });
});

describe("the gateway's calls", () => {
  test("are delivered by drain, and their replies go to the gateway's mailbox", async () => {
    const harness = new EdgeHarness(echo);
    const mailbox = new Mailbox(1 << 16);
    setGatewayMailbox(mailbox.handle);
    const record = new DataView(new ArrayBuffer(40));
    record.setUint32(0, 40, true);
    record.setUint32(4, 0x8000_0007, true);
    record.setUint32(8, CallKind.Call | (1 << 16), true);
    record.setUint32(12, message.length, true);
    const bytes = new Uint8Array(record.buffer);
    bytes.set(message, 32);
    const woken = new Promise<void>((resolve) => mailbox.onWake(resolve));
    gatewaySubmit(bytes, 40);
    await woken;
    const into = new Uint8Array(1024);
    assert.equal(mailbox.receive(into), 8 + 24);
    const view = new DataView(into.buffer);
    assert.equal(view.getUint32(8 + 4, true), 0x8000_0007);
    assert.deepEqual(Buffer.from(into.subarray(8 + 16, 8 + 21)), message);
    setGatewayMailbox(null);
    mailbox.close();
    await harness.close();
  });

  test("routes a batch that mixes gateway and gRPC replies", async () => {
    const mailbox = new Mailbox(1 << 16);
    setGatewayMailbox(mailbox.handle);
    const writer = new ReplyBatchWriter();
    const harness = new EdgeHarness((record) => {
      if (record.kind !== CallKind.Call) return;
      writer.status(0x8000_0001, 0, "");
      writer.message(record.callId, ReplyKind.MessageAndEnd, record.message);
      writer.status(0x8000_0002, 5, "no");
      replyBatch(writer.bytes, writer.length);
      writer.clear();
    });
    const client = harness.connect();
    assert.equal((await client.call(putPath, [put])).code, 0);
    assert.equal(mailbox.receive(new Uint8Array(256)), 8 + 16 + 8 + 24);
    setGatewayMailbox(null);
    mailbox.close();
    client.destroy();
    await harness.close();
  });
});
