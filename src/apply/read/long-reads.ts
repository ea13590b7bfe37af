/**
 * Runs every response that does not fit in one time slice through the same steps: plan, find, fetch, send. A turn
 * advances one of them by one time slice, and connections take turns. Few are in progress at a time. The others wait,
 * and hold only their requests.
 *
 * Invariants:
 * - From its plan to its end, a read pins its revision: a compaction removes nothing that it needs. See `oldestRevision`.
 * - A response is sent only if the permissions are still those under which it was authorized.
 * - A read that a snapshot has interrupted is planned again.
 */
import { memoryBudget } from "../../platform/base/index.js";
import { ReplyBatchWriter, type FieldOrder } from "../../platform/native/index.js";
import { ErrAuthOldRevision } from "../../proto/errors/index.js";
import type { AuthStore } from "../../state/auth/index.js";
import type { Backend, RecordFetcher } from "../../storage/backend/index.js";
import { FoundRecords, type MvccStore, type SliceLimits } from "../../storage/mvcc/index.js";
import { tooLargeError, type Failure } from "../requests/errors.js";
import { Slice, type Sliced } from "../requests/slice.js";
import { FairQueue, type QueuedCall } from "./fair-queue.js";
import type { RangeFinder } from "./range-finder.js";
import type { ResponseBudget } from "./response-budget.js";
import { messageBytes, sendMessage, SplicedResponse, type Gap, type SplicedMessage } from "./spliced-response.js";

/** Number of the reads in progress that are reserved for connections that have none, which thus need not wait. */
const reservedReads = 1;
/** Maximum number of fetches in progress for one read. */
const fetchesMax = 4;
/** Size of a fetch, as a multiple of a time slice. Listing a record costs far less than reading it. */
const fetchSlices = { keys: 2, bytes: 16 };

/** One response, or one message of a stream. */
export interface LongRead extends QueuedCall {
  /** Whether it may start while clients have too many unread bytes. */
  readonly isPage: boolean;
  /** Auth revision at which it was authorized, 0 if auth was disabled, or null if it cannot become outdated. */
  readonly authRevision: number | null;
  /** The revision that must stay readable while it waits. */
  readonly waitingRevision?: number;
  /** Writes the outline of the response, at the store's revision when it is called. */
  plan(slice: Slice): Sliced<SplicedResponse | Failure>;
  /** Turns the filled response into a message. By default, that is the response, and ends the call. */
  complete?(response: SplicedResponse): SplicedMessage | Failure;
  /** Returns what the client is told about a failure. By default, that is the failure. */
  explain?(failure: Failure): Failure;
  /** Called with the size of the message once it has been sent, or with null after a failure. Not called on a cancel. */
  ended(bytes: number | null): void;
}

interface LongReadsOptions {
  readonly store: MvccStore;
  readonly backend: Pick<Backend, "newFetcher">;
  readonly auth: Pick<AuthStore, "revision" | "isEnabled">;
  readonly budget: ResponseBudget;
  /** The work of one time slice. */
  readonly limits: SliceLimits;
  readonly send: (bytes: Uint8Array, length: number) => void;
  /** Schedules an iteration of the apply loop. */
  readonly wake: () => void;
  /** Called when a record is corrupt. */
  readonly fatal: (error: unknown) => void;
}

/** One attempt at a read. */
class Attempt implements QueuedCall {
  readonly callId: number;
  readonly connectionId: number;
  readonly read: LongRead;
  readonly epoch: number;
  revision: number;
  steps: Sliced<SplicedMessage | Failure> | null = null;
  /** Whether the next step can make progress. */
  isReady = (): boolean => true;
  response: SplicedResponse | null = null;
  reservedBytes = 0;
  fetches = 0;

  constructor(read: LongRead, store: MvccStore) {
    this.callId = read.callId;
    this.connectionId = read.connectionId;
    this.read = read;
    this.epoch = store.epoch;
    this.revision = read.waitingRevision ?? store.currentRevision;
  }
}

const firstReady = (attempts: readonly Attempt[]): number => attempts.findIndex(({ isReady }) => isReady());

export class LongReads {
  readonly #options: LongReadsOptions;
  readonly #fetcher: RecordFetcher;
  readonly #activeMax = memoryBudget().longReadsMax;
  readonly #waiting = new FairQueue<LongRead>();
  readonly #active = new FairQueue<Attempt>();
  readonly #slice = new Slice();
  readonly #batch = new ReplyBatchWriter();

  constructor(options: LongReadsOptions) {
    this.#options = options;
    this.#fetcher = options.backend.newFetcher(options);
  }

  get pending(): number {
    return this.#waiting.length + this.#active.length;
  }
  get hasWork(): boolean {
    return this.#active.canTake(firstReady) || this.#waiting.canTake(this.#firstToStart);
  }

  /** The lowest revision that a read needs, or Infinity. A compaction above it must wait before it removes anything. */
  get oldestRevision(): number {
    let oldest = Infinity;
    for (const { revision } of this.#active) oldest = Math.min(oldest, revision);
    for (const { waitingRevision = Infinity } of this.#waiting) oldest = Math.min(oldest, waitingRevision);
    return oldest;
  }

  add(read: LongRead): void {
    this.#waiting.push(read);
  }

  /** Drops the read of a call that the client has canceled. */
  cancel(callId: number): void {
    const attempt = this.#active.remove(callId);
    if (attempt !== undefined) this.#release(attempt);
    else this.#waiting.remove(callId);
  }

  /** Starts the reads that may start, and advances one by one time slice. */
  work(): void {
    const { budget, store } = this.#options;
    if (this.pending === 0) return;
    if (this.#waiting.length > 0) budget.poll();
    for (let read; (read = this.#waiting.take(this.#firstToStart)) !== undefined;)
      this.#active.push(new Attempt(read, store));
    let attempt = this.#active.take(firstReady);
    if (attempt === undefined) return;
    if (attempt.epoch !== store.epoch) {
      this.#release(attempt);
      attempt = new Attempt(attempt.read, store);
    }
    const outcome = this.#step(attempt);
    if (outcome === null) this.#active.push(attempt);
    else this.#end(attempt, outcome);
  }

  /** Returns the index of the first of a connection's waiting reads that may start, or −1. */
  readonly #firstToStart = (reads: readonly LongRead[]): number => {
    const { budget } = this.#options;
    const active = this.#active;
    if (active.length >= this.#activeMax - (active.hasConnection(reads[0]!.connectionId) ? reservedReads : 0))
      return -1;
    if (!budget.isPressed) return 0;
    return active.length === 0 && budget.admitsPage ? reads.findIndex(({ isPage }) => isPage) : -1;
  };

  /** Returns null unless the read has ended. */
  #step(attempt: Attempt): SplicedMessage | Failure | null {
    const { authRevision } = attempt.read;
    // As in etcd, a read fails if users or roles have changed since it was authorized, and the client retries it.
    const { auth } = this.#options;
    if (authRevision !== null && authRevision !== (auth.isEnabled ? auth.revision : 0)) return ErrAuthOldRevision;
    const slice = this.#slice;
    slice.reset(this.#options.limits);
    const { done, value } = (attempt.steps ??= this.#run(attempt, slice)).next();
    return done === true ? value : null;
  }

  *#run(attempt: Attempt, slice: Slice): Sliced<SplicedMessage | Failure> {
    const { budget } = this.#options;
    const { read } = attempt;
    const response = yield* read.plan(slice);
    if (!(response instanceof SplicedResponse)) return response;
    attempt.response = response;
    attempt.revision = Math.min(attempt.revision, response.revision);

    let bytes = response.bytes;
    for (const { finder } of response.gaps) {
      for (let isFound = false; !isFound;) {
        if (slice.isUsedUp) yield;
        const { valueOrder } = finder;
        if (valueOrder !== null) yield* this.#narrow(attempt, finder, valueOrder);
        bytes -= finder.bytes;
        isFound = finder.step(slice);
        bytes += finder.bytes;
        if (bytes > budget.responseBytesMax) return tooLargeError(bytes, budget.responseBytesMax);
      }
    }

    yield* this.#waitUntil(attempt, () => budget.hasRoomFor(bytes));
    budget.reserve((attempt.reservedBytes = bytes));
    for (const gap of response.gaps) {
      for (let row = 0; row < gap.finder.length;) {
        if (slice.isUsedUp) yield;
        yield* this.#waitUntil(attempt, () => attempt.fetches < fetchesMax);
        row = this.#fetch(attempt, gap, row);
      }
    }
    yield* this.#waitUntil(attempt, () => attempt.fetches === 0);
    return read.complete?.(response) ?? { pieces: response.pieces(), summary: response.summary(), endsCall: true };
  }

  *#waitUntil(attempt: Attempt, isReady: () => boolean): Sliced<void> {
    if (isReady()) return;
    const always = attempt.isReady;
    attempt.isReady = isReady;
    yield;
    attempt.isReady = always;
  }

  /** Has other threads rank the records of a sort by value, one list at a time, and keeps only the first of each list. */
  *#narrow(attempt: Attempt, finder: RangeFinder, order: FieldOrder): Sliced<void> {
    const [fetcher, slice, { found }] = [this.#fetcher, this.#slice, finder];
    if (order.count >= fetchSlices.keys * this.#options.limits.keys) return;
    const candidates = new FoundRecords();
    const lists: { readonly first: number; positions: readonly number[] | null }[] = [];
    const add = (row: number): void => void (slice.bytes -= fetcher.addRecord(found.modMain(row), found.modSub(row)));
    for (let row = 0; row < found.length || lists.length > 0;) {
      if (slice.isUsedUp) yield;
      if (row < found.length && lists.length < fetchesMax) {
        const list: (typeof lists)[number] = { first: row, positions: null };
        lists.push(list);
        row = this.#list(found, row, found.length, add);
        fetcher.rank(order, (positions) => {
          list.positions = positions;
          this.#options.wake();
        });
        continue;
      }
      yield* this.#waitUntil(attempt, () => lists[0]!.positions !== null);
      const { first, positions } = lists.shift()!;
      for (const position of positions!) candidates.addRow(found, first + position);
    }
    finder.narrow(candidates);
  }

  /** Calls `add` for the rows of one list, as far as the time slice allows. Returns the next row. */
  #list(found: FoundRecords, first: number, rows: number, add: (row: number) => void): number {
    const { limits } = this.#options;
    const slice = this.#slice;
    const end = Math.min(rows, first + fetchSlices.keys * limits.keys);
    let row = first;
    for (let bytes = 0; row < end && bytes < fetchSlices.bytes * limits.bytes && !slice.isUsedUp; row++) {
      add(row);
      bytes += found.valueBytes(row);
    }
    slice.keys -= Math.ceil((row - first) / fetchSlices.keys);
    return row;
  }

  /** Starts to fetch the gap's records from `first` on. Returns the next row. */
  #fetch(attempt: Attempt, { finder, fetched }: Gap, first: number): number {
    const { wake } = this.#options;
    const row = this.#list(finder.found, first, finder.length, (each) => finder.list(each, this.#fetcher, this.#slice));
    const position = fetched.push(undefined) - 1;
    attempt.fetches++;
    this.#fetcher.fetch(finder.tag, (records) => {
      attempt.fetches--;
      if (attempt.response === null) return records.release();
      fetched[position] = records;
      wake();
    });
    return row;
  }

  #end(attempt: Attempt, outcome: SplicedMessage | Failure): void {
    const { callId, read } = attempt;
    const { responseBytesMax } = this.#options.budget;
    const batch = this.#batch;
    const bytes = "pieces" in outcome ? messageBytes(outcome) : 0;
    // The key index does not know the size of leases.
    if (bytes > responseBytesMax) outcome = tooLargeError(bytes, responseBytesMax);
    if ("pieces" in outcome) sendMessage(outcome, callId, batch, this.#fetcher);
    else {
      const { code, message } = read.explain?.(outcome) ?? outcome;
      batch.status(callId, code, message);
      this.#fetcher.send(batch.bytes, batch.length);
      batch.clear();
    }
    this.#release(attempt);
    read.ended("pieces" in outcome ? bytes : null);
  }

  #release(attempt: Attempt): void {
    attempt.response?.release();
    attempt.response = null;
    this.#options.budget.release(attempt.reservedBytes);
  }
}
