/** Answers the lease calls that main hands over (`judged-calls.ts`), from the table and with the revision of now. */
import { copyOf } from "../../platform/base/index.js";
import { ErrTooManyRequests } from "../../proto/errors/index.js";
import { writeVarintHalves, type LeaseTable } from "../../state/lease/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import { writeVarint } from "../../proto/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { FromApply } from "../messages/control.js";
import { InternalCallReader, InternalOp } from "./internal-calls.js";
import type { LeaseKeyLists } from "./lease-key-lists.js";
import type { LeaseLists } from "./lease-lists.js";
import { headerBytesMax, writeDelimited, type HeaderWriter } from "../requests/response.js";

/** Tag and value of an int64 field. */
const fieldBytesMax = 11;
/** More keys than these are listed in slices. */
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
  /** Where the response begun last begins. */
  #start = 0;
  readonly #lists: LeaseLists | undefined;
  readonly #keyLists: LeaseKeyLists | undefined;

  /** `lists`, `keyLists`: who answers LeaseLeases and lists very many keys; the applier has no such calls. */
  constructor(options: LeaseResponderOptions, lists?: LeaseLists, keyLists?: LeaseKeyLists) {
    this.#options = options;
    this.#lists = lists;
    this.#keyLists = keyLists;
  }

  /** Answers the call whose record's message is `bytes[start, end)`; the header's term must be set. */
  respond(callId: number, raftTerm: number, bytes: Uint8Array, start: number, end: number): void {
    const call = this.#call;
    call.read(bytes, start, end);
    switch (call.op) {
      case InternalOp.KeepAlive:
        this.#keepAlive(callId);
        break;
      case InternalOp.End: {
        const text = Buffer.from(bytes.buffer, bytes.byteOffset + call.tailStart, call.tailEnd - call.tailStart);
        this.#options.replies.status(callId, call.operand, text.toString());
        break;
      }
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
      case InternalOp.Permission:
        // Asked by `Calls`, who knows the caller.
        break;
    }
  }

  /** Answers a grant: ID and TTL of a lease that exists now. */
  respondGranted(callId: number, low: number, high: number): void {
    const { replies, leases } = this.#options;
    let at = this.#begin(callId, ReplyKind.MessageAndEnd);
    at = this.#writeId(low, high, at);
    at = this.#writeSeconds(0x18, leases.ttlOf(low, high), at);
    replies.finish(at);
  }

  /** Answers with nothing but a header. */
  respondHeaderOnly(callId: number): void {
    this.#options.replies.finish(this.#begin(callId, ReplyKind.MessageAndEnd));
  }

  #keepAlive(callId: number): void {
    const { replies, leases } = this.#options;
    const { idLow, idHigh } = this.#call;
    let at = this.#begin(callId, ReplyKind.Message);
    at = this.#writeId(idLow, idHigh, at);
    if (leases.has(idLow, idHigh)) at = this.#writeSeconds(0x18, leases.ttlOf(idLow, idHigh), at);
    replies.finish(at);
  }

  #timeToLive(callId: number): void {
    const { replies, leases } = this.#options;
    const { idLow, idHigh, number: milliseconds, operand } = this.#call;
    let at = this.#begin(callId, ReplyKind.MessageAndEnd);
    at = this.#writeId(idLow, idHigh, at);
    if (!leases.has(idLow, idHigh)) {
      replies.bytes[at++] = 0x18;
      replies.finish(writeVarintHalves(minusOne.low, minusOne.high, replies.bytes, at));
      return;
    }
    const ttl = leases.ttlOf(idLow, idHigh);
    // What main has not heard of yet was granted this very moment.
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

  /** The response begun last, up to `at`, goes on with the keys of the lease in hand. */
  #listKeys(callId: number, at: number): void {
    const { replies } = this.#options;
    const head = copyOf(replies.bytes, this.#start, at);
    replies.abandon();
    if (this.#keyLists!.isFull) replies.status(callId, ErrTooManyRequests.code, ErrTooManyRequests.message);
    else this.#keyLists!.enqueue(callId, this.#call.idLow, this.#call.idHigh, head);
  }

  #head(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { replies } = this.#options;
    const at = this.#begin(callId, this.#call.operand === 1 ? ReplyKind.Message : ReplyKind.MessageAndEnd);
    replies.ensure(at + end - start);
    replies.bytes.set(bytes.subarray(start, end), at);
    replies.finish(at + end - start);
  }

  /** Begins a reply with its header; room is left for three more fields. */
  #begin(callId: number, kind: ReplyKind): number {
    const { replies, header, store } = this.#options;
    const at = replies.begin(callId, kind, headerBytesMax + 3 * fieldBytesMax);
    this.#start = at;
    return header.write(store.currentRevision, replies.bytes, at);
  }

  /** Field 2, the ID. */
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
    // A lease whose end is overdue.
    return writeVarintHalves(seconds >>> 0, 0xffff_ffff, bytes, at);
  }
}
