/**
 * Numbers and times a member's WAL writes.
 *
 * At low load, waking a thread costs more than the work that it then does. The WAL is therefore kept quiet while
 * nothing waits for its writes: it does not wake this thread, and the next message or tick finds them complete.
 *
 * Thread: main.
 */
import { durationText, Fifo, type EntryBatch, type Logger } from "../../platform/base/index.js";
import type { HardState, SnapshotMark } from "../../proto/index.js";
import type { EntriesRead } from "../../raft/index.js";

/** The part of the WAL (`Wal` in storage/wal) that a member uses. A write's token is its number. */
export interface LogWriter {
  append(work: {
    readonly batches: readonly EntryBatch[];
    readonly hardState: HardState;
    readonly token: number;
  }): void;
  /** While the WAL is quiet, completed writes are reported only from `poll`. */
  setQuiet(isQuiet: boolean): void;
  /** Reports completed writes synchronously. */
  poll(): void;
  appendSnapshotMark(mark: SnapshotMark, token: number): void;
  /** Records that a snapshot is to be installed, which invalidates all earlier entries. */
  appendInstall(mark: SnapshotMark, hardState: HardState, token: number): void;
  release(index: number): void;
  read(read: EntriesRead): Promise<EntryBatch[]>;
}

/** Writes that take longer than this are logged. */
const slowSyncMs = 1000;
/** Requests do not wait for a WAL whose writes take longer than this. */
const slowWalMs = 20;

export class WalWrites {
  readonly #wal: LogWriter;
  readonly #nowMs: () => number;
  readonly #logger: Logger;
  /** The start time of each write in flight. */
  readonly #startsMs = new Fifo<number>();
  #durableToken = 0;
  /** The last write as of the previous tick, and the last one that must wake this thread in any case. */
  #tokenAtTick = 0;
  #urgentToken = 0;
  #isQuiet = false;
  /** Duration of the last completed write, and the time at which it completed. */
  #lastWriteMs = 0;
  #lastDurableMs = 0;

  constructor(wal: LogWriter, nowMs: () => number, logger: Logger) {
    this.#wal = wal;
    this.#nowMs = nowMs;
    this.#logger = logger;
  }

  /** The number of the last write that is durable. */
  get durableToken(): number {
    return this.#durableToken;
  }
  get inFlight(): number {
    return this.#startsMs.length;
  }
  /** Whether the last write was slow, or the one in flight is. */
  get isSlow(): boolean {
    return this.#lastWriteMs > slowWalMs || (this.inFlight > 0 && this.#oldestAgeMs(this.#nowMs()) > slowWalMs);
  }

  /**
   * Returns for how long writes have been in flight without one completing, or 0 if there is none. A long queue of
   * writes is not a stall as long as the disk works through it.
   */
  stalledMs(nowMs: number): number {
    return Math.min(this.#oldestAgeMs(nowMs), nowMs - this.#lastDurableMs);
  }

  #oldestAgeMs(nowMs: number): number {
    return Math.max(0, nowMs - (this.#startsMs.first ?? nowMs));
  }

  /** Returns the number for a write that starts now. */
  start(): number {
    this.#startsMs.push(this.#nowMs());
    return this.#durableToken + this.inFlight;
  }

  /** Records that all writes up to `token` are durable. */
  completed(token: number): void {
    if (token === this.#durableToken) return;
    const now = this.#nowMs();
    // A quiet write may have completed long before it is noticed. A slow one stops being quiet at the next tick.
    this.#lastWriteMs = this.#isQuiet ? 0 : this.#oldestAgeMs(now);
    const syncMs = this.#isQuiet ? 0 : this.stalledMs(now);
    this.#lastDurableMs = now;
    for (; this.#durableToken < token; this.#durableToken++) this.#startsMs.dropFirst();
    if (syncMs <= slowSyncMs) return;
    this.#logger.warn("slow fdatasync", { took: durationText(syncMs), "expected-duration": durationText(slowSyncMs) });
  }

  /** Sets whether anything waits for the writes in flight. */
  setAwaited(isAwaited: boolean): void {
    const isQuiet = !isAwaited && this.#urgentToken <= this.#durableToken;
    if (isQuiet === this.#isQuiet) return;
    this.#isQuiet = isQuiet;
    this.#wal.setQuiet(isQuiet);
  }

  /** Makes the writes in flight wake this thread. No message may follow them soon, and they would then look slow. */
  awaitAll(): void {
    this.#urgentToken = this.#durableToken + this.inFlight;
    if (this.inFlight > 0) this.setAwaited(true);
  }

  /** Has the WAL report the writes that have completed quietly. */
  poll(): void {
    if (this.#isQuiet && this.inFlight > 0) this.#wal.poll();
  }

  /** Must be called once per heartbeat interval. Returns whether the WAL has been idle since the previous call. */
  tick(): boolean {
    this.poll();
    this.awaitAll();
    const before = this.#tokenAtTick;
    this.#tokenAtTick = this.#durableToken + this.inFlight;
    return this.inFlight === 0 && this.#tokenAtTick === before;
  }
}
