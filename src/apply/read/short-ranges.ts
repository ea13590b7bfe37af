/**
 * Passes gets and short ranges to native threads in batches, while the apply thread is busy. It only finds their
 * records in the key index. The other threads read and verify the records, and respond.
 *
 *   add … dispatch; all within one iteration of the apply loop
 *
 * Limit: about `pendingBytesMax` of responses are in progress. The apply thread serves further calls itself.
 */
import { bufferBytes } from "../../platform/base/index.js";
import { writeVarint, type RangeFields } from "../../proto/index.js";
import type { ShortScan } from "../../storage/mvcc/index.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";
import type { Prefetcher } from "./prefetcher.js";
import { SliceRefs, type SliceRefsOptions } from "./slice-refs.js";

const countTag = 0x20;
/** Maximum size of one range. A larger one is a long read, which is subject to backpressure. */
const rangeBytesMax = 256 << 10;
/** A batch is dispatched once it reaches either of these limits. It then takes a thread about a millisecond. */
const batchMax = { calls: 256, bytes: 1 << 20 };
/** Bytes counted for each record in addition to its key and value, for its other fields and for the time to find it. */
const recordOverheadBytes = 512;
/** Size of the other responses to be built at which the apply thread is busy. Below it, a wake-up only adds latency. */
const busyBytes = 16 << 10;
const pendingBytesMax = bufferBytes("shortRangeResponses");

interface ShortRangesOptions extends SliceRefsOptions {
  readonly header: HeaderWriter;
  /** The responses that the apply thread has built in this turn. */
  readonly replies: { readonly length: number };
}

export class ShortRanges {
  readonly #options: ShortRangesOptions;
  readonly #prefetcher: Prefetcher;
  readonly #scan: ShortScan;
  readonly #refs: SliceRefs;
  readonly #scratch = new Uint8Array(headerBytesMax);
  readonly #callIds = new Uint32Array(batchMax.calls);
  #calls = 0;
  #bytes = 0;
  /** The lowest main revision that the batch's state of the file may lack. Null until a state is pinned. */
  #endMain: number | null = null;
  #pendingBytes = 0;

  constructor(options: ShortRangesOptions, prefetcher: Prefetcher) {
    this.#options = options;
    this.#prefetcher = prefetcher;
    this.#scan = options.store.newShortScan();
    this.#refs = new SliceRefs(options);
  }

  /** Whether any responses are in progress. */
  get isActive(): boolean {
    return this.#bytes + this.#pendingBytes > 0;
  }

  /** Whether enough responses are in progress that even a single call is passed on. */
  get isBusy(): boolean {
    return this.#calls > 0 || this.#options.replies.length + this.#pendingBytes >= busyBytes;
  }

  /**
   * Adds an authorized range to the batch. Returns false if the caller must serve it. `laterCalls` estimates the number of
   * calls that are waiting, whose responses are assumed to be as large as this one.
   */
  add(callId: number, range: RangeFields, laterCalls: number): boolean {
    const { store, header } = this.#options;
    const scan = this.#scan;
    if (this.#pendingBytes >= pendingBytesMax || store.changeCount > 0 || !isPlain(range)) return false;
    if (!scan.find(range) || scan.bytes > rangeBytesMax) return false;
    const bytes = scan.bytes + scan.count * recordOverheadBytes;
    if (!(this.isBusy || laterCalls * bytes >= busyBytes) || !this.#isMostlyInFile()) return false;
    const { records } = this.#refs;
    const scratch = this.#scratch;
    records.addFields(scratch, 0, header.write(store.currentRevision, scratch, 0));
    this.#refs.recordRefs(scan.mains, scan.subs, scan.count);
    scratch[0] = countTag;
    records.addFields(scratch, 0, writeVarint(scan.count, scratch, 1));
    this.#callIds[this.#calls++] = callId;
    this.#bytes += bytes;
    if (this.#calls === batchMax.calls || this.#bytes >= batchMax.bytes) this.dispatch();
    return true;
  }

  /** Passes the batch, if there is one, to a native thread. */
  dispatch(): void {
    if (this.#endMain === null) return;
    this.#endMain = null;
    const refs = this.#refs;
    if (this.#calls === 0) return refs.drop();
    const [callIds, bytes] = [this.#callIds.subarray(0, this.#calls), this.#bytes];
    this.#pendingBytes += bytes;
    refs.dispatch(
      (state, onEnd) => this.#options.backend.reads!.respond(callIds, state, refs.records, onEnd),
      (pageFaults) => {
        this.#pendingBytes -= bytes;
        if (pageFaults > 0) this.#prefetcher.turnOn();
      },
    );
    refs.records.clear();
    this.#calls = this.#bytes = 0;
  }

  /** The records that are not in the file must be copied on this thread anyway. Returns false for an empty range. */
  #isMostlyInFile(): boolean {
    const { mains, count } = this.#scan;
    const endMain = (this.#endMain ??= this.#refs.pin());
    let inFile = 0;
    for (let i = 0; i < count; i++) if (mains[i]! < endMain) inFile++;
    return 2 * inFile > count;
  }
}

/** Returns whether the response consists of the newest records, unchanged and in key order. */
function isPlain(range: RangeFields): boolean {
  return range.revision <= 0 && !(range.countOnly || range.keysOnly || range.needsSort || range.hasRevisionFilters);
}
