/**
 * Responds to the lease calls that the main thread forwards (`internal-calls.ts`), using the lease table and the
 * current revision.
 */
import { copyOf } from "../../platform/base/index.js";
import { ErrTooManyRequests } from "../../proto/errors/index.js";
import { type LeaseTable } from "../../state/lease/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import { writeVarint, writeVarintHalves } from "../../proto/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { FromApply } from "../messages/control.js";
import { InternalCallReader, InternalOp } from "./internal-calls.js";
import type { LeaseKeyLists } from "./lease-key-lists.js";
import type { LeaseLists } from "./lease-lists.js";
import { headerBytesMax, writeDelimited, type HeaderWriter } from "../requests/response.js";

/** Maximum encoded size of an int64 field, including its tag. */
const fieldBytesMax = 11;
/** A lease with more keys than this has them listed over several time slices. */
const unslicedKeysMax = 512;
const minusOne = { low: 0xffff_ffff, high: 0xffff_ffff } as const;

interface LeaseResponderOptions {
  readonly store: MvccStore;
  readonly leases: LeaseTable;
  readonly replies: ReplyBatchWriter;
  readonly header: HeaderWriter;
  readonly post: (event: FromApply) => void;
}

export class LeaseResponder {
  readonly #options: LeaseResponderOptions;
  readonly #call = new InternalCallReader();
  /** Offset at which the current response starts. */
  #start = 0;
  readonly #lists: LeaseLists | undefined;
  readonly #keyLists: LeaseKeyLists | undefined;

  /**
   * `lists` serves LeaseLeases, and `keyLists` lists the keys of large leases. The applier omits both, because it has
   * no such calls.
   */
  constructor(options: LeaseResponderOptions, lists?: LeaseLists, keyLists?: LeaseKeyLists) {
    this.#options = options;
    this.#lists = lists;
    this.#keyLists = keyLists;
  }

  /**
   * Responds to the lease call that the main thread encoded in `bytes[start, end)`. The Raft term must already be set
   * in the response header writer.
   */
  respond(callId: number, raftTerm: number, bytes: Uint8Array, start: number, end: number): void {
    const call = this.#call;
    call.read(bytes, start, end);
    switch (call.op) {
      case InternalOp.TimeToLive:
        this.#timeToLive(callId);
        break;
      case InternalOp.Leases:
        this.#lists?.enqueue({ callId, raftTerm }, call, bytes);
        break;
      case InternalOp.Head:
        this.#head(callId, bytes, call.tailStart, call.tailEnd);
        break;
      case InternalOp.Barrier:
        this.#options.post({ type: "barrier", token: call.number });
        break;
      case InternalOp.Keys:
        this.#keyLists?.enqueueForMain(call.number, call.idLow, call.idHigh);
        break;
      case InternalOp.EndWatch:
      case InternalOp.Permission:
        // `Calls` handles these operations.
        break;
    }
  }

  /** Responds to a grant with the ID and TTL of the lease, which must exist. */
  respondGranted(callId: number, low: number, high: number): void {
    const { replies, leases } = this.#options;
    let at = this.#begin(callId);
    at = this.#writeId(low, high, at);
    at = this.#writeSeconds(0x18, leases.ttlOf(low, high), at);
    replies.finish(at);
  }

  /** Responds with only a header. */
  respondHeaderOnly(callId: number): void {
    this.#options.replies.finish(this.#begin(callId));
  }

  #timeToLive(callId: number): void {
    const { replies, leases } = this.#options;
    const { idLow, idHigh, number: milliseconds, operand } = this.#call;
    let at = this.#begin(callId);
    at = this.#writeId(idLow, idHigh, at);
    if (!leases.has(idLow, idHigh)) {
      replies.bytes[at++] = 0x18;
      replies.finish(writeVarintHalves(minusOne.low, minusOne.high, replies.bytes, at));
      return;
    }
    const ttl = leases.ttlOf(idLow, idHigh);
    // A lease whose expiry the main thread does not track yet (NaN) has only just been granted.
    at = this.#writeSeconds(0x18, Number.isNaN(milliseconds) ? ttl - 1 : Math.trunc(milliseconds / 1000), at);
    at = this.#writeSeconds(0x20, ttl, at);
    if (operand === 1 && leases.keyCountOf(idLow, idHigh) > unslicedKeysMax && this.#keyLists !== undefined) {
      return this.#listKeys(callId, at);
    }
    if (operand === 1) {
      for (const key of leases.keysOf(idLow, idHigh)) at = writeDelimited(replies, at, 0x2a, key, 0, key.length);
    }
    replies.finish(at);
  }

  /** Hands the current response, written up to `at`, to `LeaseKeyLists`, which appends the lease's keys. */
  #listKeys(callId: number, at: number): void {
    const { replies } = this.#options;
    const head = copyOf(replies.bytes, this.#start, at);
    replies.abandon();
    if (this.#keyLists!.isFull) replies.status(callId, ErrTooManyRequests.code, ErrTooManyRequests.message);
    else this.#keyLists!.enqueue(callId, this.#call.idLow, this.#call.idHigh, head);
  }

  #head(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { replies } = this.#options;
    const at = this.#begin(callId);
    replies.ensure(at + end - start);
    replies.bytes.set(bytes.subarray(start, end), at);
    replies.finish(at + end - start);
  }

  /** Starts a reply and writes its header. Reserves space for three more fields. */
  #begin(callId: number): number {
    const { replies, header, store } = this.#options;
    const at = replies.begin(callId, ReplyKind.MessageAndEnd, headerBytesMax + 3 * fieldBytesMax);
    this.#start = at;
    return header.write(store.currentRevision, replies.bytes, at);
  }

  /** Writes the lease ID as field 2. */
  #writeId(low: number, high: number, at: number): number {
    if ((low | high) === 0) return at;
    const { bytes } = this.#options.replies;
    bytes[at] = 0x10;
    return writeVarintHalves(low, high, bytes, at + 1);
  }

  #writeSeconds(tag: number, seconds: number, at: number): number {
    const { bytes } = this.#options.replies;
    if (seconds === 0) return at;
    bytes[at++] = tag;
    if (seconds > 0) return writeVarint(seconds, bytes, at);
    // The TTL is negative if the lease is past its expiry.
    return writeVarintHalves(seconds >>> 0, 0xffff_ffff, bytes, at);
  }
}
