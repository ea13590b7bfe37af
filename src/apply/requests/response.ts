/**
 * Helpers that write parts of KV responses directly into a reply batch. Each takes an offset `at` and returns the new
 * offset. A helper that may need more space than its caller reserved with `begin` calls `ensure` itself.
 */
import type { ReplyBatchWriter } from "../../platform/native/index.js";
import { sizeVarint, writeVarint, writeVarint64 } from "../../proto/index.js";

/** Call ID of a request that no call waits for. */
export const noCall = 0;
/** Offset that stands for a response that is not written, because no call waits for it or it has grown too large. */
export const noResponse = -1;

/** Maximum size of a response header: tag and length, cluster ID, member ID, revision and term. */
export const headerBytesMax = 2 + 11 + 11 + 10 + 10;

/** Copies `source[start, end)` to `target` at offset `at`. For short spans, a loop is faster than `set(subarray)`. */
export function copyBytes(source: Uint8Array, start: number, end: number, target: Uint8Array, at: number): number {
  if (end - start > 128) {
    target.set(source.subarray(start, end), at);
    return at + end - start;
  }
  for (let i = start; i < end; i++) target[at++] = source[i]!;
  return at;
}

/**
 * Writes the `header` field (field 1) of responses. Everything but the revision rarely changes, and is kept
 * pre-encoded.
 */
export class HeaderWriter {
  readonly #identity: Uint8Array;
  #term = new Uint8Array(0);
  #raftTerm = -1;

  constructor(clusterId: bigint, memberId: bigint) {
    const identity = new Uint8Array(22);
    identity[0] = 0x08;
    let at = writeVarint64(clusterId, identity, 1);
    identity[at++] = 0x10;
    at = writeVarint64(memberId, identity, at);
    this.#identity = identity.subarray(0, at);
  }

  /**
   * Sets the Raft term for response headers: the term that the main thread reported with the batch of requests or
   * entries being processed.
   */
  set raftTerm(term: number) {
    if (term === this.#raftTerm) return;
    this.#raftTerm = term;
    const bytes = new Uint8Array(10);
    bytes[0] = 0x20;
    this.#term = term === 0 ? bytes.subarray(0, 0) : bytes.subarray(0, writeVarint(term, bytes, 1));
  }

  /** Returns the number of bytes that `write` will write. As protobuf requires, a revision of 0 is omitted. */
  size(revision: number): number {
    return 2 + this.#identity.length + (revision === 0 ? 0 : 1 + sizeVarint(revision)) + this.#term.length;
  }

  /** Writes the header, including its tag. */
  write(revision: number, bytes: Uint8Array, at: number): number {
    bytes[at++] = 0x0a;
    bytes[at] = this.size(revision) - 2;
    at = copyBytes(this.#identity, 0, this.#identity.length, bytes, at + 1);
    if (revision !== 0) {
      bytes[at++] = 0x18;
      at = writeVarint(revision, bytes, at);
    }
    return copyBytes(this.#term, 0, this.#term.length, bytes, at);
  }
}

/** Writes the header of a response within a transaction, which contains only the revision. */
export function writeNestedHeader(revision: number, bytes: Uint8Array, at: number): number {
  bytes[at] = 0x0a;
  bytes[at + 1] = 1 + sizeVarint(revision);
  bytes[at + 2] = 0x18;
  return writeVarint(revision, bytes, at + 3);
}

/** Maximum number of bytes that `writeNestedHeader` writes. */
export const nestedHeaderBytesMax = 13;

/** Writes `source[start, end)` as a length-delimited field, growing the buffer as needed. */
export function writeDelimited(
  writer: ReplyBatchWriter,
  at: number,
  tag: number,
  source: Uint8Array,
  start: number,
  end: number,
): number {
  writer.ensure(at + 11 + end - start);
  const { bytes } = writer;
  bytes[at++] = tag;
  at = writeVarint(end - start, bytes, at);
  return copyBytes(source, start, end, bytes, at);
}

/** Starts a length-delimited field whose length is not known yet. Returns the offset of its content. */
export function openDelimited(writer: ReplyBatchWriter, at: number, tag: number): number {
  writer.ensure(at + 2);
  writer.bytes[at] = tag;
  return at + 2;
}

/**
 * Ends the field whose content is at `[start, end)`. The content is moved if its length needs more than one byte.
 * Returns the new end.
 */
export function closeDelimited(writer: ReplyBatchWriter, start: number, end: number): number {
  const length = end - start;
  const extra = sizeVarint(length) - 1;
  if (extra > 0) {
    writer.ensure(end + extra);
    writer.bytes.copyWithin(start + extra, start, end);
  }
  writeVarint(length, writer.bytes, start - 1);
  return end + extra;
}
