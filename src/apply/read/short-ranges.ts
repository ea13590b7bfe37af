/**
 * Passes gets and short ranges to native threads in batches, while the apply thread is busy. It only finds their
 * records. The other threads fetch them, and respond.
 *
 *   add … dispatch; all within one iteration of the apply loop
 *
 * Limit: about `pendingBytesMax` of responses are in progress. The apply thread serves further calls itself.
 */
import { bufferBytes } from "../../platform/base/index.js";
import type { CallBatchReader } from "../../platform/native/index.js";
import type { Backend, RecordFetcher } from "../../storage/backend/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";
import type { Prefetcher } from "./prefetcher.js";
import type { RangeFinder } from "./range-finder.js";
import { kvsTag } from "./range-plan.js";

/** A batch is dispatched once it reaches either of these limits. It then takes a thread about a millisecond. */
const batchMax = { calls: 256, bytes: 1 << 20 };
/** Maximum size of one range. */
const rangeBytesMax = 256 << 10;
/** Bytes counted for each record in addition to its size, for the time to find it. */
const recordOverheadBytes = 512;
/** Size of the other responses to be built at which the apply thread is busy. Below it, a wake-up only adds latency. */
const usualBusyBytes = 16 << 10;
const pendingBytesMax = bufferBytes("shortRangeResponses");

export interface ShortRangesOptions {
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly header: HeaderWriter;
  /** The responses that the apply thread has built in this turn. */
  readonly replies: { readonly length: number };
  readonly send: (bytes: Uint8Array, length: number) => void;
  /** Called when a record is corrupt. */
  readonly fatal: (error: unknown) => void;
  /** Overrides the size of the responses at which the apply thread is busy. */
  readonly busyBytes?: number | undefined;
}

export class ShortRanges {
  readonly #options: ShortRangesOptions;
  readonly #prefetcher: Prefetcher;
  readonly #fetcher: RecordFetcher;
  readonly #busyBytes: number;
  readonly #scratch = new Uint8Array(headerBytesMax);
  readonly #callIds = new Uint32Array(batchMax.calls);
  #calls = 0;
  #bytes = 0;
  #pendingBytes = 0;

  constructor(options: ShortRangesOptions, prefetcher: Prefetcher) {
    this.#options = options;
    this.#prefetcher = prefetcher;
    this.#fetcher = options.backend.newFetcher(options);
    this.#busyBytes = options.busyBytes ?? usualBusyBytes;
  }

  /** Whether any responses are in progress. */
  get isActive(): boolean {
    return this.#bytes + this.#pendingBytes > 0;
  }

  /** Adds a Range whose records have been found to the batch. Returns false if the caller must serve it. */
  add(call: CallBatchReader, finder: RangeFinder): boolean {
    const { store, header, replies } = this.#options;
    if (this.#pendingBytes >= pendingBytesMax || !finder.isVerbatim || finder.bytes > rangeBytesMax) return false;
    const bytes = finder.bytes + finder.length * recordOverheadBytes;
    // The responses to the calls that follow are assumed to be as large as this one.
    const laterBytes = (bytes * call.bytesLeft) / (call.recordEnd - call.recordStart);
    const isBusy = this.#calls > 0 || Math.max(replies.length + this.#pendingBytes, laterBytes) >= this.#busyBytes;
    if (!isBusy || !this.#isMostlyOnDisk(finder)) return false;
    const [fetcher, scratch] = [this.#fetcher, this.#scratch];
    const { found } = finder;
    fetcher.addFields(scratch, 0, header.write(store.currentRevision, scratch, 0));
    for (let row = 0; row < finder.length; row++) fetcher.addRecord(found.modMain(row), found.modSub(row));
    fetcher.addFields(scratch, 0, finder.writeCount(scratch, 0));
    this.#callIds[this.#calls++] = call.callId;
    this.#bytes += bytes;
    if (this.#calls === batchMax.calls || this.#bytes >= batchMax.bytes) this.dispatch();
    return true;
  }

  /** Passes the batch, if there is one, to a native thread. */
  dispatch(): void {
    if (this.#calls === 0) return;
    const [callIds, bytes] = [this.#callIds.subarray(0, this.#calls), this.#bytes];
    this.#pendingBytes += bytes;
    this.#calls = this.#bytes = 0;
    this.#fetcher.respond(callIds, kvsTag, (hasWaited) => {
      this.#pendingBytes -= bytes;
      if (hasWaited) this.#prefetcher.turnOn();
    });
  }

  /** The other records must be copied on this thread anyway. Returns false for an empty range. */
  #isMostlyOnDisk({ found, length }: RangeFinder): boolean {
    let onDisk = 0;
    for (let row = 0; row < length; row++) if (this.#fetcher.isOnDisk(found.modMain(row))) onDisk++;
    return 2 * onDisk > length;
  }
}
