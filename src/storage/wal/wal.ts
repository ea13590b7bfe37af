/**
 * The member's write-ahead log. It makes entries, the HardState and snapshot records (marks) durable before they are
 * acted on. This file encodes the records, with one native call per append. Rust threads do the disk I/O.
 *
 * Thread: the main thread.
 *
 * Invariants: the caller numbers each append with a token. Tokens never decrease from one append to the next, and
 * `onDurable(token)` means that all data up to that token has been synced. Nothing is acknowledged after `onFatal`.
 */
import { existsSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { assert, type EntryBatch, fail } from "../../platform/base/index.js";
import {
  createWalHandle,
  openWalHandle,
  walErrorOf,
  WalFlag,
  walFlagLimit,
  withWalErrors,
  type WalHandle,
  type WalHandleOptions,
  type WalError,
  type WalRecovered,
  type WalRoom,
} from "../../platform/native/index.js";
import {
  type ConfState,
  decodeRaftConfState,
  encodeRaftConfState,
  type HardState,
  type SnapshotMark,
} from "../../proto/index.js";
import { RecordWriter, readEntries } from "./record.js";
import { readStats, type WalStats } from "./stats.js";

export interface WalOptions {
  readonly dir: string;
  /** Size of one WAL segment file. Default: 64 MiB. */
  readonly segmentBytes?: number;
  /** --unsafe-no-fsync: acknowledge writes without waiting for them to reach the disk. */
  readonly unsafeNoFsync?: boolean;
  /** Whether to bypass the page cache (O_DIRECT) if the file system allows it. Default: true. */
  readonly direct?: boolean;
  /** Interval between attempts to preallocate the next WAL segment file on a full disk. Default: 1,000. */
  readonly spaceRetryMs?: number;
  /** How long the writer thread spins for more work before it sleeps. Default: 0. */
  readonly spinUs?: number;
  /**
   * Called when all appends numbered `token` or lower are durable. The caller of `append` chooses these numbers. One
   * call may cover many appends.
   */
  readonly onDurable?: (token: number) => void;
  /** Called once if writing fails. The member must stop. */
  readonly onFatal: (error: WalError) => void;
  /** Called once at open, with the reason, if the file system rejects direct I/O. */
  readonly onBuffered?: (reason: string) => void;
  /**
   * Called with true when the disk is too full to prepare the next segment, while the current one still has space.
   * Called with false when that condition clears.
   */
  readonly onSpace?: (low: boolean) => void;
}

/** Creates or opens the WAL's underlying storage: files written by Rust, or a simulated disk. */
export interface WalHandleFactory {
  readonly create: typeof createWalHandle;
  readonly open: typeof openWalHandle;
}

const nativeHandleFactory: WalHandleFactory = { create: createWalHandle, open: openWalHandle };

/** The contents of one append. */
export interface WalAppend {
  readonly batches: readonly EntryBatch[];
  readonly hardState: HardState | null;
  readonly token: number;
}

/**
 * Receives the WAL's contents: the newest snapshot record, the HardState, then the Raft entries after that snapshot,
 * without gaps.
 */
export interface ReplayVisitor {
  snapshotMark(mark: SnapshotMark): void;
  hardStateRecord(state: HardState): void;
  /** Called for each batch. Its bytes are never reused, so the visitor may keep it. */
  entriesRecord(batch: EntryBatch): void;
}

/** Describes a torn, unacknowledged last batch that was truncated when the WAL was opened. */
export interface WalTruncation {
  readonly segment: string;
  readonly offset: number;
  readonly bytes: number;
}

const defaultSegmentBytes = 64 << 20;
const segmentFile = /^[0-9a-f]{16}-[0-9a-f]{8}\.seg(\.tmp|\.stale)?$/;

export class Wal {
  readonly #options: WalOptions;
  readonly #encoder = new RecordWriter();
  #handle: WalHandle | null = null;
  #recovered: WalRecovered = { metadata: new Uint8Array(0), lastIndex: 0, direct: true };
  /** True once appends are allowed: the WAL is new or has been replayed. */
  #ready = false;
  #lastToken = -1;
  #durableToken = -1;
  #spaceLow = false;
  #failed = false;
  /** The caller of `write` that is waiting. */
  #waiter: { readonly resolve: () => void; readonly reject: (error: WalError) => void } | null = null;

  private constructor(options: WalOptions) {
    this.#options = options;
  }

  /** Creates a WAL that starts at entry 1, and stores `metadata` in it. Throws `WalError`. */
  static async create(
    options: WalOptions,
    metadata: Uint8Array,
    factory: WalHandleFactory = nativeHandleFactory,
  ): Promise<Wal> {
    const wal = new Wal(options);
    wal.#attach(await factory.create(toNativeOptions(options), metadata, () => wal.poll()));
    wal.#ready = true;
    return wal;
  }

  /**
   * Opens a WAL. `replay` must be called next. Throws `WalError`; on corruption, a `WalCorruptError` with the location.
   */
  static async open(options: WalOptions, factory: WalHandleFactory = nativeHandleFactory): Promise<Wal> {
    const wal = new Wal(options);
    wal.#attach(await factory.open(toNativeOptions(options), () => wal.poll()));
    return wal;
  }

  /** Returns whether the directory contains an etcd-ts WAL. */
  static exists(dir: string): boolean {
    return existsSync(dir) && readdirSync(dir).some((name) => segmentFile.test(name) && name.endsWith(".seg"));
  }

  /** Removes a WAL from which nothing was ever acknowledged. Other files in the directory are kept. */
  static removeAll(dir: string): void {
    if (!existsSync(dir)) return;
    // Remove the newest first, so that whatever a crash leaves behind still starts with the first segment.
    const names = readdirSync(dir).filter((name) => segmentFile.test(name));
    names.sort().reverse();
    // A segment cannot be read without its stale list, so the lists are removed last.
    names.sort((a, b) => Number(a.endsWith(".stale")) - Number(b.endsWith(".stale")));
    for (const name of names) rmSync(join(dir, name));
  }

  /** The metadata that was passed to `create`. */
  get metadata(): Uint8Array {
    return this.#recovered.metadata;
  }

  /** The torn batch that was truncated at open, or null if there was none. */
  get truncation(): WalTruncation | null {
    return this.#recovered.cut ?? null;
  }

  /** Replays the WAL into `visitor`, reading it in chunks on another thread. Throws `WalError`. */
  async replay(visitor: ReplayVisitor): Promise<void> {
    assert(!this.#ready, "wal: replay must be called once, right after open");
    const { mark, hardState } = this.#recovered;
    if (mark !== undefined) visitor.snapshotMark({ ...mark, confState: confStateOf(mark.confState) });
    if (hardState !== undefined) visitor.hardStateRecord(hardState);
    for (;;) {
      const chunk = await withWalErrors(this.#opened().nextChunk());
      if (chunk.length === 0) break;
      readEntries(chunk, (batch) => visitor.entriesRecord(batch));
    }
    this.#ready = true;
  }

  /**
   * Queues entries and the HardState as one atomic write: after a crash, either all of it is present or none. Entries
   * at or below the last index replace the existing ones from their first index on. Returns the number of queued bytes.
   */
  append({ batches, hardState, token }: WalAppend): number {
    const encoder = this.#encoder;
    for (let i = 0; i < batches.length; i++) encoder.entries(batches[i]!);
    if (hardState !== null) encoder.hardState(hardState);
    return this.#send(token);
  }

  /**
   * While the WAL is quiet, a completed write does not wake this thread, and `onDurable` is called only from `poll`.
   * Failures are still reported. When it stops being quiet, completed writes are reported asynchronously.
   */
  setQuiet(isQuiet: boolean): void {
    this.#opened().setQuiet(isQuiet);
  }

  /** The native WAL, for `PeerNetwork.followWal`. */
  get handle(): WalHandle {
    return this.#opened();
  }

  /** Appends a snapshot record, which states that the Raft entries up to `mark.index` are durable in the store. */
  appendSnapshotMark(mark: SnapshotMark, token: number): number {
    this.#encoder.snapshotMark({ ...mark, install: false, confState: encodeRaftConfState(mark.confState) });
    return this.#send(token);
  }

  /**
   * Records the installation of a peer's snapshot. All earlier entries are discarded, and the WAL restarts after it.
   */
  appendInstall(mark: SnapshotMark, hardState: HardState, token: number): number {
    this.#encoder.snapshotMark({ ...mark, install: true, confState: encodeRaftConfState(mark.confState) });
    this.#encoder.hardState(hardState);
    return this.#send(token);
  }

  /**
   * Makes one append with the next token, and resolves when it is durable. This is for a WAL on which Raft is not running,
   * so no other append may be in progress. Throws `WalError`.
   */
  write(append: (token: number) => void): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#waiter = { resolve, reject };
      append(this.#lastToken + 1);
    });
  }

  #send(token: number): number {
    assert(this.#ready, "wal: append before the WAL was replayed");
    if (token < this.#lastToken) fail("wal: token decreased", { token, lastToken: this.#lastToken });
    this.#lastToken = token;
    return this.#encoder.flush(this.#opened(), token);
  }

  /** Allows entries up to `index` to be removed. Entries after the newest snapshot record are always kept. */
  release(index: number): void {
    this.#opened().release(index);
  }

  /**
   * Reads durable entries of one term on another thread, from the first until about `bytes` are reached. Throws
   * `WalError`, which does not affect writing.
   */
  async read(range: { firstIndex: number; lastIndex: number; term: number; bytes: number }): Promise<EntryBatch[]> {
    const { firstIndex, lastIndex, term, bytes } = range;
    const records = await withWalErrors(this.#opened().read(firstIndex, lastIndex, term, bytes));
    const batches: EntryBatch[] = [];
    readEntries(records, (batch) => batches.push(batch));
    return batches;
  }

  /** Size of the segments that are in use and not released. */
  get heldBytes(): number {
    return this.#opened().heldBytes();
  }

  /** The usual size of a segment. */
  get segmentBytes(): number {
    return this.#options.segmentBytes ?? defaultSegmentBytes;
  }

  /** Whether the last attempt to prepare the next segment failed for lack of space. */
  get isSpaceLow(): boolean {
    return this.#spaceLow;
  }

  /** Returns how much more the WAL can store without new disk space. */
  room(): WalRoom {
    return this.#opened().room();
  }

  /** Returns the WAL's counters since it was opened. */
  stats(): WalStats {
    return readStats(this.#opened());
  }

  /** Writes everything that is queued, reports it through `onDurable`, and releases all resources. */
  async close(): Promise<void> {
    const handle = this.#opened();
    await handle.close();
    this.poll();
  }

  #opened(): WalHandle {
    assert(this.#handle !== null, "wal: not open");
    return this.#handle;
  }

  #attach(handle: WalHandle): void {
    const recovered = handle.takeRecovered();
    assert(recovered !== null, "wal: opened twice");
    this.#recovered = recovered;
    this.#handle = handle;
    if (!recovered.direct && (this.#options.direct ?? true)) this.#options.onBuffered?.("O_DIRECT: invalid argument");
    // The Rust writer thread may have signaled progress before the handle was set.
    this.poll();
  }

  /** Reads the writer's progress and invokes the callbacks. */
  poll(): void {
    if (this.#handle === null) return;
    const progress = this.#handle.poll();
    const flags = progress % walFlagLimit;
    const durable = (progress - flags) / walFlagLimit - 1;
    if (flags !== 0 || this.#spaceLow) this.#handleFlags(flags);
    if (durable > this.#durableToken) {
      this.#durableToken = durable;
      this.#waiter?.resolve();
      this.#waiter = null;
      this.#options.onDurable?.(durable);
    }
  }

  #handleFlags(flags: number): void {
    const low = (flags & WalFlag.SpaceLow) !== 0;
    if (low !== this.#spaceLow) {
      this.#spaceLow = low;
      this.#options.onSpace?.(low);
    }
    if ((flags & WalFlag.Failed) !== 0 && !this.#failed) {
      this.#failed = true;
      const error = walErrorOf(this.#opened().failure() ?? "wal: failed");
      this.#waiter?.reject(error);
      this.#options.onFatal(error);
    }
  }
}

function toNativeOptions(options: WalOptions): WalHandleOptions {
  return {
    dir: options.dir,
    segmentBytes: options.segmentBytes ?? defaultSegmentBytes,
    batchBytesMax: 4 << 20,
    noFsync: options.unsafeNoFsync ?? false,
    direct: options.direct ?? true,
    spinUs: options.spinUs ?? 0,
    spaceRetryMs: options.spaceRetryMs ?? 1000,
  };
}

function confStateOf(bytes: Uint8Array): ConfState {
  const decoded = decodeRaftConfState(bytes);
  return { ...decoded, autoLeave: decoded.autoLeave ?? false };
}
