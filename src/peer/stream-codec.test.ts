/** Tests of the stream codec. The expected bytes were captured from a real etcd 3.7 leader. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { EntryBatch, EntryType, SeededPrng } from "../platform/base/index.js";
import { decodeRaftMessage, emptyConfState } from "../proto/index.js";
import { decodeMessage, encodeMessage } from "./message-codec.js";
import { StreamDecoder, StreamEncoder, StreamError, type StreamKind } from "./stream-codec.js";
import { blankMessage, MessageType, type WireMessage } from "./wire-message.js";

const from = 2n;
const to = 1n;

const batchOf = (term: number, firstIndex: number, ...data: string[]): EntryBatch => {
  const buffers = data.map((text) => Buffer.from(text));
  const ends = new Uint32Array(buffers.length);
  buffers.reduce((end, buffer, i) => (ends[i] = end + buffer.length), 0);
  return new EntryBatch({
    term,
    firstIndex,
    types: new Uint8Array(buffers.length).fill(EntryType.Normal),
    ends,
    bytes: Buffer.concat(buffers),
  });
};

const message = (fields: Partial<WireMessage>): WireMessage => ({ ...blankMessage(0, 0n, 0n, 0), ...fields });

const append = (term: number, index: number, commit: number, ...entries: EntryBatch[]): WireMessage =>
  message({ type: MessageType.App, from, to, term, logTerm: term, index, entries, commit });

const streamOf = (kind: StreamKind, ...messages: WireMessage[]): Buffer => {
  const encoder = new StreamEncoder(kind);
  for (const each of messages) encoder.add(each);
  return contentOf(encoder);
};
/** Returns the data of an HTTP/1.1 chunk, after checking its framing. */
const contentOf = ({ output }: StreamEncoder): Buffer => {
  const text = Buffer.from(output.bytes.subarray(0, output.frame()));
  const content = text.subarray(10, -2);
  assert.equal(text.toString("latin1", 0, 10), `${content.length.toString(16).padStart(8, "0")}\r\n`);
  assert.equal(text.toString("latin1", text.length - 2), "\r\n");
  return content;
};

const read = (kind: StreamKind, chunks: readonly Uint8Array[]): WireMessage[] => {
  const received: WireMessage[] = [];
  const decoder = new StreamDecoder(kind, { from, to }, (each) => received.push(each));
  for (const chunk of chunks) {
    // As in a socket's buffer, the chunk lies between other bytes and is overwritten afterward.
    const buffer = Buffer.concat([Buffer.alloc(3, 0xff), chunk, Buffer.alloc(20, 0xff)]);
    decoder.read(buffer, 3, 3 + chunk.length);
    buffer.fill(0xff);
  }
  return received;
};

/** Flattens a message's entries, so that comparisons ignore how they are batched. */
const plain = (m: WireMessage): object => ({
  ...m,
  entries: m.entries.flatMap((batch) =>
    Array.from({ length: batch.count }, (_, i) => {
      const index = batch.firstIndex === 0 ? 0 : batch.firstIndex + i;
      const start = i === 0 ? 0 : batch.ends[i - 1]!;
      const data = Buffer.from(batch.bytes.subarray(start, batch.ends[i])).toString();
      return { term: batch.term, index, type: batch.types[i], data };
    }),
  ),
});

describe("streams between members", () => {
  test("encodes the first append as a full message, and consecutive ones as entries only", () => {
    const bytes = streamOf("msgapp", append(2, 0x67, 0x67, batchOf(2, 0x68, "abc")), append(2, 0x68, 0x68));
    assert.equal(
      bytes.toString("hex"),
      "02" +
        "0000000000000019" +
        "080310011802200228023067" +
        "3a09100218682203616263" +
        "4067" +
        "01" +
        "0000000000000000" +
        "0000000000000068",
    );
  });

  test("round-trips an append with many batches, as a lagging follower receives it", () => {
    const batches = Array.from({ length: 40 }, (_, i) => batchOf(2, 8 + i, `entry ${i}`.padEnd(5 + 7 * (i % 9), ".")));
    const sent = append(2, 7, 7, ...batches);
    for (const kind of ["msgapp", "message"] as const)
      assert.deepEqual(read(kind, [streamOf(kind, sent)]).map(plain), [plain(sent)]);
  });

  test("link heartbeats match etcd's encoding and are not delivered as messages", () => {
    for (const [kind, hex] of [
      ["msgapp", "00"],
      ["message", "00000000000000020808"],
    ] as const) {
      const encoder = new StreamEncoder(kind);
      encoder.heartbeat();
      const bytes = contentOf(encoder);
      assert.equal(Buffer.from(bytes).toString("hex"), hex);
      assert.deepEqual(read(kind, [bytes]), []);
    }
  });

  test("decodes a message with explicit zero fields, as older etcd versions encode it", () => {
    const bytes = Buffer.from("080810011802200028003000400050005800", "hex");
    const heartbeat = message({ type: MessageType.Heartbeat, to: 1n, from: 2n });
    assert.deepEqual(decodeMessage(bytes), heartbeat);
    assert.deepEqual(decodeMessage(encodeMessage(heartbeat)), heartbeat);
  });

  test("round-trips a snapshot message", () => {
    const confState = { ...emptyConfState, voters: [1n, from], learners: [7n] };
    const snapshot = { index: 9, term: 2, confState, data: Uint8Array.of(1, 2) };
    const sent = message({ type: MessageType.Snap, from, to, term: 3, snapshot });
    assert.deepEqual(decodeMessage(encodeMessage(sent)), sent);
  });

  test("decodes complete messages in order however the stream is split", () => {
    const prng = new SeededPrng(7);
    const sent: WireMessage[] = [];
    let index = 5;
    for (let i = 0; i < 60; i++) {
      const term = 1 + Math.floor(i / 20);
      const count = prng.uint32() % 4;
      const entries =
        count === 0
          ? []
          : [batchOf(term, index + 1, ...Array.from({ length: count }, () => "x".repeat(prng.uint32() % 300)))];
      sent.push(append(term, index, index, ...entries));
      // Occasionally simulate a message that was dropped before it reached the stream.
      index += prng.uint32() % 8 === 0 ? 1 : count;
    }
    for (const kind of ["msgapp", "message"] as const) {
      const bytes = streamOf(kind, ...sent);
      const chunks: Uint8Array[] = [];
      for (let at = 0; at < bytes.length;) {
        const size = 1 + (prng.uint32() % 200);
        chunks.push(bytes.subarray(at, at + size));
        at += size;
      }
      assert.deepEqual(read(kind, chunks).map(plain), sent.map(plain), kind);
    }
  });

  test("agrees with the generated codec on every field, including large values", () => {
    const fields = { type: MessageType.AppResp, to: 2n ** 64n - 3n, from: 2n ** 63n + 1n, term: 2 ** 31, logTerm: 300 };
    const rest = {
      index: 2 ** 52 + 1,
      commit: 2 ** 32 + 5,
      reject: true,
      rejectHint: 127,
      context: Uint8Array.of(1, 2),
    };
    const sent = message({ ...fields, ...rest });
    const bytes = encodeMessage(sent);
    const generated = decodeRaftMessage(bytes);
    for (const [name, value] of Object.entries({ ...fields, ...rest }))
      assert.deepEqual(generated[name as keyof typeof generated], value, name);
    assert.deepEqual(decodeMessage(bytes), sent);
    assert.equal(decodeMessage(Buffer.from("080420ffffffffffffffffff01", "hex")).term, Number.MAX_SAFE_INTEGER);
    const appends = [append(3, 2 ** 40, 2 ** 40), append(3, 2 ** 40, 2 ** 40 + 1, batchOf(3, 2 ** 40 + 1, "a"))];
    assert.deepEqual(read("msgapp", [streamOf("msgapp", ...appends)]).map(plain), appends.map(plain));
  });

  test("round-trips proposals, whose entries have no index yet", () => {
    const sent = message({ type: MessageType.Prop, from, to, entries: [batchOf(0, 0, "a", "", "c")] });
    assert.deepEqual(read("message", [streamOf("message", sent)]).map(plain), [plain(sent)]);
  });

  test("rejects a malformed stream before allocating memory for it", () => {
    const long = Buffer.from("ffffffffffffffff", "hex");
    const cases: readonly (readonly [StreamKind, Buffer])[] = [
      ["message", long],
      ["msgapp", Buffer.concat([Buffer.of(2), long])],
      ["msgapp", Buffer.concat([Buffer.of(1), long])],
      ["msgapp", Buffer.of(9)],
      ["message", Buffer.from("000000000000000108", "hex")],
    ];
    for (const [kind, bytes] of cases) assert.throws(() => read(kind, [bytes]), StreamError);
  });
});
