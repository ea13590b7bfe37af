/**
 * Produces the response stream of Maintenance.Snapshot: the store as of one commit as a bbolt file, in 32 KiB messages,
 * followed by one message with the file's SHA-256. It works in steps of one window of messages. The caller sends a
 * window only after the client has consumed the previous one, so memory use is bounded by two windows however slow the
 * client is.
 */
import { createHash } from "node:crypto";
import { PageOutput, sizeBuckets, writeBuckets, type BoltLayout, type BucketSource } from "../bolt/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import { SnapshotFreshness, snapshotFreshnessTag, writeVarint } from "../../proto/index.js";
import { Bucket, metaKey, type PinnedRead } from "../backend/index.js";
import { bucketSources } from "./snapshot-file-writer.js";

/** Same message size as in etcd. Clients report progress per message. */
const blobBytes = 32 << 10;
/** Bytes sent before waiting for the client to consume them. */
export const windowBytes = 16 * blobBytes;

/** Size of the SHA-256 that follows the file. */
export const digestBytes = 32;

const remainingBytesTag = 0x10;
const blobTag = 0x1a;
const versionTag = 0x22;
const fieldBytesMax = 32;

export class SnapshotWriter {
  readonly #sources: readonly BucketSource[];
  readonly #callId: number;
  readonly #freshness: SnapshotFreshness;
  readonly #version: Uint8Array;
  readonly #output = new PageOutput();
  readonly #hash = createHash("sha256");
  #remaining = 0;

  constructor(read: PinnedRead, callId: number, freshness: SnapshotFreshness = SnapshotFreshness.Unknown) {
    this.#freshness = freshness;
    this.#callId = callId;
    this.#sources = bucketSources(read);
    this.#version = read.get(Bucket.Meta, metaKey.storageVersion) ?? new Uint8Array(0);
  }

  /** The storage version, such as "3.7.0". */
  get version(): string {
    return new TextDecoder().decode(this.#version);
  }

  /** Runs the sizing pass, which must complete before `write`. */
  *size(): Generator<undefined, BoltLayout> {
    const layout = yield* sizeBuckets(this.#sources);
    this.#remaining = layout.fileBytes;
    return layout;
  }

  /**
   * Writes messages to `replies`. A step yields true when it has completed a window, which must be sent and consumed
   * before the next step, and false otherwise. When the generator finishes, `replies` holds the last window.
   */
  *write(layout: BoltLayout, replies: ReplyBatchWriter): Generator<boolean, void> {
    for (const _ of writeBuckets(this.#sources, layout, this.#output)) {
      if (this.#output.length < windowBytes) yield false;
      else yield* this.#windows(replies);
    }
    yield* this.#windows(replies);
    this.#blobs(this.#output.length, replies, false);
    this.#message(this.#hash.digest(), replies, false, this.#freshness);
    replies.status(this.#callId, 0, "");
  }

  /** Writes all complete windows. A large value can complete several at once. */
  *#windows(replies: ReplyBatchWriter): Generator<boolean, void> {
    let from = 0;
    for (; this.#output.length - from >= windowBytes; from += windowBytes) {
      this.#blobs(windowBytes, replies, true, from);
      yield true;
    }
    this.#output.drop(from);
  }

  /**
   * Writes `length` bytes of the output as messages. With `notifyWhenSent`, the last one requests a notification when
   * it has been consumed.
   */
  #blobs(length: number, replies: ReplyBatchWriter, notifyWhenSent: boolean, from = 0): void {
    const end = from + length;
    for (let at = from; at < end; at += blobBytes) {
      const blob = this.#output.bytes.subarray(at, Math.min(end, at + blobBytes));
      this.#hash.update(blob);
      this.#remaining -= blob.length;
      this.#message(blob, replies, notifyWhenSent && at + blobBytes >= end);
    }
  }

  #message(
    blob: Uint8Array,
    replies: ReplyBatchWriter,
    notifyWhenSent: boolean,
    freshness: SnapshotFreshness = SnapshotFreshness.Unknown,
  ): void {
    const version = this.#version;
    let at = replies.begin(this.#callId, ReplyKind.Message, blob.length + version.length + fieldBytesMax);
    const { bytes } = replies;
    if (this.#remaining > 0) {
      bytes[at++] = remainingBytesTag;
      at = writeVarint(this.#remaining, bytes, at);
    }
    at = writeBytes(blobTag, blob, bytes, at);
    if (version.length > 0) at = writeBytes(versionTag, version, bytes, at);
    if (freshness !== SnapshotFreshness.Unknown) {
      at = writeVarint(snapshotFreshnessTag, bytes, at);
      bytes[at++] = freshness;
    }
    replies.finish(at, notifyWhenSent);
  }
}

function writeBytes(tag: number, value: Uint8Array, into: Uint8Array, at: number): number {
  into[at++] = tag;
  at = writeVarint(value.length, into, at);
  into.set(value, at);
  return at + value.length;
}
