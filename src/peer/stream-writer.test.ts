import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType } from "../platform/base/index.js";
import type { PeerSocket } from "../platform/native/index.js";
import { message } from "./messages.test-support.js";
import { StreamDecoder, StreamKind } from "./stream-codec.js";
import { StreamWriter } from "./stream-writer.js";

const indexes = Array.from({ length: 32 }, (_, i) => i);

/** Adds appends of `entryBytes` while there is room, and flushes. Returns the appends' previous indexes, by write. */
function writesOf(entryBytes: number): number[][] {
  const writes: number[][] = [];
  const ends = { from: 1n, to: 2n };
  const decoder = new StreamDecoder(StreamKind.MsgApp, ends, ({ index }) => writes.at(-1)!.push(index));
  const write = (bytes: Uint8Array, length: number): void => {
    writes.push([]);
    decoder.read(bytes, 0, length);
  };
  const writer = new StreamWriter(StreamKind.MsgApp, { established: () => {}, lost: () => {}, sent: () => {} });
  const features = { runsEtcdTs: false };
  writer.attach({ ...features, isChunked: false, accept: () => ({ unsentBytes: 0, write }) as PeerSocket });
  for (const prevIndex of indexes) {
    if (!writer.hasRoom()) break;
    const entry = { term: 1, index: prevIndex + 1, type: EntryType.Normal, data: new Uint8Array(entryBytes) };
    writer.add(message("append", { ...ends, term: 1, prevTerm: 1, prevIndex, entries: [EntryBatch.single(entry)] }));
  }
  writer.flush();
  assert.ok(writer.hasRoom());
  return writes;
}

test("small messages share one write", () => {
  assert.deepEqual(writesOf(1000), [indexes]);
});

test("a follower's backlog is written in parts, and about 16 MiB at a time", () => {
  assert.deepEqual(
    writesOf(1 << 20),
    indexes.slice(0, 17).map((index) => [index]),
  );
});
