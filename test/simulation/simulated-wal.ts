/**
 * Implements the native WAL interface on a simulated disk. It queues records, writes them in batches, syncs them and
 * wakes its owner, each after a simulated disk delay.
 */
import { copyOf } from "../../src/platform/base/index.js";
import { WalFlag, walFlagLimit, type WalHandle, type WalRoom } from "../../src/platform/native/index.js";
import type { WalHandleFactory } from "../../src/storage/wal/index.js";
import type { Random } from "./random.js";
import type { LogDisk } from "./log-disk.js";
import { LogState } from "./log-records.js";
import type { Thread, Timeline } from "./timeline.js";

const batchBytesMax = 4 << 20;
/** A sync that takes at least this long counts as slow. */
const slowMs = 5;
/** Interval at which a hung disk finds out whether it has been healed. */
const hungPollMs = 500;
/** Mean latencies of a read, of which each takes one. */
const readsMs = [0.2, 0.2, 0.2, 2, 2, 20, 150];
const readFaultOneIn = 12;

const ioError = (operation: string): string =>
  JSON.stringify({ name: "WalIoError", message: `wal: ${operation}: I/O error`, noSpace: false });

/** A disk's current behavior. */
export interface DiskBehavior {
  /** Mean latencies. */
  writeMs: number;
  syncMs: number;
  /** No write or sync completes before this time. */
  hungUntil: number;
  /** If true, the next sync fails. */
  failNext: boolean;
}

/** Crash points around WAL writes and backend flushes, where a crash is most likely to expose a bug. */
export const writePoints = ["beforeWrite", "beforeSync", "afterSync", "beforeFlush", "afterFlush"] as const;
/**
 * Crash points during the installation of a peer's snapshot: after its file is stored, before and after the new backend
 * is built from it, and before and after that backend replaces the old one.
 */
export const installPoints = ["snapshotStored", "beforeBuild", "afterBuild", "beforeReplace", "afterReplace"] as const;
/** Crash points while a key index checkpoint is written, right after it is renamed, and during a defragmentation. */
export const maintenancePoints = ["duringCheckpoint", "afterCheckpoint", "duringDefragmentation"] as const;
export type FaultPoint = (typeof writePoints | typeof installPoints | typeof maintenancePoints)[number];

/** Effects of disk faults that are counted. */
type DiskFaultEffect =
  | "disk hung"
  | "sync slow"
  | "sync failed"
  | "write misdirected"
  | "torn write cut"
  | "read failed"
  | "read misplaced";

interface SimulatedWalDependencies {
  readonly disk: LogDisk;
  readonly behavior: DiskBehavior;
  readonly timeline: Timeline;
  readonly random: Random;
  /** The WAL's writer thread. `owner` is the thread that uses the WAL. */
  readonly writer: Thread;
  readonly owner: Thread;
  readonly faultPoint: (faultPoint: FaultPoint) => void;
  /** Called on the writer thread after each successful sync. */
  readonly synced: (token: number) => void;
  readonly released: (index: number) => void;
  /** Called when a read asks for an entry that the owner has released. */
  readonly readsReleased: (index: number) => void;
  readonly noteFault: (what: DiskFaultEffect) => void;
}

type Recovered = NonNullable<ReturnType<WalHandle["takeRecovered"]>>;

class SimulatedWal implements WalHandle {
  readonly #dependencies: SimulatedWalDependencies;
  readonly #onWake: () => void;
  #recovered: Recovered | null;
  #chunks: Uint8Array[];
  #queue: { readonly records: Uint8Array; readonly token: number }[] = [];
  #waitingBytes = 0;
  #busy = false;
  #durableToken = -1;
  #polledToken = -1;
  #releasedIndex = 0;
  #isQuiet = false;
  #failed = false;
  /** Set while closing. Called once the queue is empty. */
  #onIdle: (() => void) | null = null;
  #closed = false;

  constructor(
    dependencies: SimulatedWalDependencies,
    onWake: () => void,
    opened: { readonly recovered: Recovered; readonly chunks: Uint8Array[] },
  ) {
    this.#dependencies = dependencies;
    this.#onWake = onWake;
    this.#recovered = opened.recovered;
    this.#chunks = opened.chunks;
  }

  takeRecovered(): Recovered | null {
    const recovered = this.#recovered;
    this.#recovered = null;
    return recovered;
  }

  nextChunk(): Promise<Uint8Array> {
    const chunk = this.#chunks.shift() ?? new Uint8Array(0);
    return new Promise((resolve) => this.#dependencies.owner.run(0.1, () => resolve(chunk)));
  }

  append(records: Uint8Array, length: number, token: number): number {
    if (this.#closed) return 0;
    this.#queue.push({ records: copyOf(records, 0, length), token });
    this.#waitingBytes += length;
    this.#next();
    return this.#waitingBytes;
  }

  appendParts(parts: readonly Uint8Array[], token: number): number {
    const records = Buffer.concat(parts);
    return this.append(records, records.length, token);
  }

  setQuiet(isQuiet: boolean): void {
    this.#isQuiet = isQuiet;
    if (!isQuiet && this.#durableToken > this.#polledToken) this.#wake();
  }

  /** Starts the next batch with the queued records. */
  #next(): void {
    if (this.#busy || this.#failed) return;
    if (this.#queue.length === 0) {
      this.#onIdle?.();
      this.#onIdle = null;
      return;
    }
    this.#busy = true;
    let bytes = 0;
    let count = 0;
    while (count < this.#queue.length && (count === 0 || bytes + this.#queue[count]!.records.length <= batchBytesMax))
      bytes += this.#queue[count++]!.records.length;
    const taken = this.#queue.splice(0, count);
    const { behavior } = this.#dependencies;
    this.#later(behavior.writeMs, () => this.#write(joined(taken.map(({ records }) => records)), taken.at(-1)!.token));
  }

  /** Calls `run` after about `meanMs`, or once the disk stops hanging. */
  #later(meanMs: number, run: () => void): void {
    const { timeline, writer, random, behavior, noteFault } = this.#dependencies;
    const attempt = (): void => {
      if (timeline.now >= behavior.hungUntil) return run();
      noteFault("disk hung");
      writer.run(Math.min(behavior.hungUntil - timeline.now, hungPollMs), attempt);
    };
    writer.run(random.around(meanMs), attempt);
  }

  #write(records: Uint8Array, token: number): void {
    const { disk, random, behavior, faultPoint, writer, noteFault } = this.#dependencies;
    faultPoint("beforeWrite");
    if (!writer.alive) return;
    if (disk.write(records, random) === "misdirected") noteFault("write misdirected");
    if (behavior.syncMs >= slowMs) noteFault("sync slow");
    faultPoint("beforeSync");
    this.#later(behavior.syncMs, () => this.#sync(records.length, token));
  }

  #sync(length: number, token: number): void {
    const { disk, behavior, faultPoint, writer, synced, noteFault } = this.#dependencies;
    if (behavior.failNext) {
      behavior.failNext = false;
      noteFault("sync failed");
      this.#failed = true;
      this.#wake();
      return;
    }
    disk.sync();
    this.#waitingBytes -= length;
    this.#durableToken = token;
    this.#busy = false;
    faultPoint("afterSync");
    if (!writer.alive) return;
    synced(token);
    if (!this.#isQuiet) this.#wake();
    this.#next();
  }

  #wake(): void {
    const { owner, random } = this.#dependencies;
    owner.run(random.around(0.05), this.#onWake);
  }

  /** A read may complete late, fail, or return the entries that follow the requested ones. */
  read(first: number, last: number, term: number, bytes: number): Promise<Uint8Array> {
    const { disk, owner, random, noteFault, readsReleased } = this.#dependencies;
    if (first <= this.#releasedIndex) readsReleased(first);
    return new Promise((resolve, reject) => {
      owner.run(random.around(random.pick(readsMs)), () => {
        const fault = random.oneIn(readFaultOneIn) ? random.pick(["read failed", "read misplaced"] as const) : null;
        if (fault !== null) noteFault(fault);
        const hasFailed = fault === "read failed" || first <= this.#releasedIndex;
        const entries = hasFailed ? null : disk.readEntries(fault === null ? first : first + 1, last, term, bytes);
        if (entries === null) reject(new Error(ioError("read")));
        else resolve(new Uint8Array(Buffer.concat(entries.map((record) => record.bytes))));
      });
    });
  }

  heldBytes(): number {
    return 0;
  }

  release(index: number): void {
    this.#releasedIndex = Math.max(
      this.#releasedIndex,
      Math.min(index, this.#dependencies.disk.durable.mark?.index ?? 0),
    );
    this.#dependencies.released(index);
    this.#dependencies.disk.release(index);
  }

  poll(): number {
    this.#polledToken = this.#durableToken;
    return walFlagLimit * (this.#durableToken + 1) + (this.#failed ? WalFlag.Failed : 0);
  }

  room(): WalRoom {
    return { pendingBytes: 0, currentBytes: Infinity, spareBytes: Infinity, releasableIndex: Infinity };
  }

  stats(into: Float64Array): void {
    into.fill(0);
  }

  failure(): string | null {
    return this.#failed ? ioError("sync") : null;
  }

  close(): Promise<void> {
    this.#closed = true;
    return new Promise((resolve) => {
      this.#onIdle = () => this.#dependencies.owner.run(0.1, () => resolve());
      this.#next();
    });
  }
}

function joined(parts: readonly Uint8Array[]): Uint8Array {
  if (parts.length === 1) return parts[0]!;
  return new Uint8Array(Buffer.concat(parts));
}

function recoveredOf(metadata: Uint8Array, state: LogState): Recovered {
  const { hardState, mark } = state;
  return {
    metadata,
    lastIndex: state.lastIndex,
    direct: true,
    ...(hardState === null ? {} : { hardState }),
    ...(mark === null ? {} : { mark }),
  };
}

/** Returns the functions that create and open a WAL on the simulated disk. */
export function simulatedWalFactory(dependencies: SimulatedWalDependencies): WalHandleFactory {
  const { disk, owner, random, noteFault } = dependencies;
  const soon = (): Promise<void> => new Promise((resolve) => owner.run(random.around(1), resolve));
  return {
    async create(_options, metadata, onWake) {
      await soon();
      disk.metadata = copyOf(metadata);
      return new SimulatedWal(dependencies, onWake, { recovered: recoveredOf(metadata, new LogState()), chunks: [] });
    },
    async open(_options, onWake) {
      await soon();
      const { metadata, state, truncated } = disk.recover();
      if (truncated) noteFault("torn write cut");
      const entries = new Uint8Array(Buffer.concat(state.entries.map(({ bytes }) => bytes)));
      const chunks = entries.length === 0 ? [] : [entries];
      return new SimulatedWal(dependencies, onWake, { recovered: recoveredOf(metadata, state), chunks });
    },
  };
}
