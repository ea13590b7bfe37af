/**
 * Serves LeaseLeases: all lease IDs, ordered by expiry according to a copy of the main thread's lease clock (its table
 * of lease expiry times). The list is sorted and encoded in time slices. Calls that arrived with the same copy share
 * the encoded bytes, and are sent one per time slice.
 *
 * Limits: one list is built at a time, and one waits. A newer copy replaces the waiting one and inherits its calls.
 * Memory is therefore bounded by three copies and one response.
 */
import { ascending, copyOf, sortInSlices } from "../../platform/base/index.js";
import { ErrTooManyRequests, GrpcCode } from "../../proto/errors/index.js";
import { ReplyBatchWriter, ReplyKind } from "../../platform/native/index.js";
import { writeVarintHalves } from "../../proto/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { InternalCallReader } from "./internal-calls.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";

/** Number of elements moved while sorting, and of lease IDs encoded, per time slice: about 1 ms of work. */
const sortSlice = 10_000;
const idsSlice = 10_000;
/** Maximum size of a LeaseStatus: its tag and length, and the tag and value of its ID. */
const statusBytesMax = 2 + 11;
/** A response larger than this is passed to the network front end in parts of this size. */
const partBytesMax = 512 << 10;
/** Maximum number of waiting calls. */
const callsMax = 10_000;

interface LeaseListsOptions {
  readonly store: MvccStore;
  /** The response batch that is sent at the end of each apply loop iteration. Used for immediate rejections. */
  readonly replies: ReplyBatchWriter;
  readonly header: HeaderWriter;
  /** Sends a batch of responses immediately, separately from the apply loop's shared batch. */
  readonly send: (bytes: Uint8Array, length: number) => void;
  /** Yields to other tasks on this thread. Awaited between time slices. */
  readonly yield: () => Promise<void>;
  readonly fatal: (error: unknown) => void;
}

/** A waiting call, and the Raft term for its response header. */
interface ListCall {
  readonly callId: number;
  readonly raftTerm: number;
}

interface List {
  readonly sequence: number;
  /** Lease IDs as little-endian int64. */
  readonly ids: Uint32Array;
  readonly expiries: Float64Array;
  readonly calls: ListCall[];
}

export class LeaseLists {
  readonly #options: LeaseListsOptions;
  readonly #writer = new ReplyBatchWriter();
  #waiting: List | null = null;
  #running = false;
  #pending = 0;

  constructor(options: LeaseListsOptions) {
    this.#options = options;
  }

  /** Number of calls without a response yet. */
  get pending(): number {
    return this.#pending;
  }

  /** Queues a LeaseLeases call. `record` is the decoded message from the main thread, which points into `bytes`. */
  enqueue(call: ListCall, record: InternalCallReader, bytes: Uint8Array): void {
    const waiting = this.#waiting;
    const reusesCopy = record.operand === 0;
    if (this.#pending >= callsMax || (reusesCopy && waiting?.sequence !== record.number)) return this.#reject(call);
    this.#pending++;
    if (reusesCopy) waiting!.calls.push(call);
    else {
      const count = (record.tailEnd - record.tailStart) / 16;
      const tail = copyOf(bytes, record.tailStart, record.tailEnd).buffer;
      const calls = [...(waiting?.calls ?? []), call];
      const sequence = record.number;
      this.#waiting = {
        sequence,
        ids: new Uint32Array(tail, 0, 2 * count),
        expiries: new Float64Array(tail, 8 * count),
        calls,
      };
    }
    if (!this.#running) void this.#run();
  }

  #reject({ callId }: ListCall): void {
    this.#options.replies.status(callId, ErrTooManyRequests.code, ErrTooManyRequests.message);
  }

  async #run(): Promise<void> {
    this.#running = true;
    try {
      // Yield first, so that the other calls that share this copy of the lease expiry times can arrive.
      await this.#options.yield();
      for (let list = this.#takeWaiting(); list !== null; list = this.#takeWaiting()) await this.#respond(list);
    } catch (error) {
      this.#options.fatal(error);
    } finally {
      this.#running = false;
    }
  }

  #takeWaiting(): List | null {
    const list = this.#waiting;
    this.#waiting = null;
    return list;
  }

  async #respond(list: List): Promise<void> {
    const body = await this.#encode(list);
    for (const call of list.calls) {
      await this.#send(call, body);
      this.#pending--;
    }
  }

  /** Sends a response, in parts if it is large. */
  async #send({ callId, raftTerm }: ListCall, body: Uint8Array): Promise<void> {
    const { store, header, send, yield: yieldNow } = this.#options;
    const writer = this.#writer;
    const isLong = body.length > partBytesMax;
    for (let from = 0; from === 0 || from < body.length; from += partBytesMax) {
      const part = body.subarray(from, from + partBytesMax);
      const isLast = from + partBytesMax >= body.length;
      const kind = !isLong ? ReplyKind.MessageAndEnd : isLast ? ReplyKind.LastPart : ReplyKind.Part;
      let at = writer.begin(callId, kind, headerBytesMax + part.length);
      if (from === 0) {
        header.raftTerm = raftTerm;
        at = header.write(store.currentRevision, writer.bytes, at);
      }
      writer.bytes.set(part, at);
      writer.finish(at + part.length);
      if (isLong && isLast) writer.status(callId, GrpcCode.OK, "");
      send(writer.bytes, writer.length);
      writer.clear();
      await yieldNow();
    }
  }

  async #encode({ ids, expiries }: List): Promise<Uint8Array> {
    const yieldNow = this.#options.yield;
    const sorting = sortInSlices(ascending(expiries.length), (a, b) => expiries[a]! < expiries[b]!, sortSlice);
    let step = sorting.next();
    for (; step.done !== true; step = sorting.next()) await yieldNow();
    const order = step.value;
    const body = new Uint8Array(order.length * statusBytesMax);
    let at = 0;
    for (let from = 0; from < order.length; from += idsSlice) {
      at = encodeIds(ids, order.subarray(from, from + idsSlice), body, at);
      await yieldNow();
    }
    return body.subarray(0, at);
  }
}

/** Writes a LeaseStatus (field 2) for each ID, in the given order. */
function encodeIds(ids: Uint32Array, order: Uint32Array, into: Uint8Array, at: number): number {
  for (const i of order) {
    into[at] = 0x12;
    // LeaseStatus has the ID as field 1.
    into[at + 2] = 0x08;
    const end = writeVarintHalves(ids[2 * i]!, ids[2 * i + 1]!, into, at + 3);
    into[at + 1] = end - at - 2;
    at = end;
  }
  return at;
}
