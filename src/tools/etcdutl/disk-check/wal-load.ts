/** Appends to a real WAL, one record at a time, and collects the times that its writer thread measures. */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { EntryBatch, EntryType } from "../../../platform/base/index.js";
import { countSegments, Wal } from "../../../storage/wal/index.js";
import { latencyOf } from "./latency.js";
import type { PhaseLatency, Supervisor } from "./messages.js";

/** With its headers, an entry of this size fills one 4 KiB block, which is the smallest write of the WAL. */
const entryBytes = 3900;
/**
 * Minimum interval between appends. Without one, the fast appends between two database commits would outnumber those
 * that overlap a commit so much that the p99 would not show them.
 */
const intervalMs = 1;
const reportIntervalMs = 100;
/** Interval between appends during zero-filling. It is long enough for the WAL to count as idle and fill at full speed. */
const fillProbeIntervalMs = 400;
/** Number of entries between truncations, which let the WAL reuse its segments. */
const truncationEntries = 100;
const confState = { voters: [1n], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };

export class WalLoad {
  /** Whether the WAL uses O_DIRECT. */
  isDirect = true;
  readonly #supervisor: Supervisor;
  #wal!: Wal;
  #index = 0;
  #token = 0;
  #reportedMs = -Infinity;
  #onDurable = (): void => {};

  private constructor(supervisor: Supervisor) {
    this.#supervisor = supervisor;
  }

  /** Creates a WAL in `dir`, and resolves when it is in its steady state. */
  static async start(dir: string, segmentBytes: number, supervisor: Supervisor): Promise<WalLoad> {
    const load = new WalLoad(supervisor);
    supervisor.activity("wal", "creating the WAL");
    load.#wal = await Wal.create(
      {
        dir,
        segmentBytes,
        onDurable: (token) => {
          if (token === load.#token) load.#onDurable();
        },
        onFatal: (error) => supervisor.fail(error),
        onBuffered: () => (load.isDirect = false),
        onSpace: () => supervisor.fail(new Error(`write ${dir}: no space left on device`)),
      },
      new Uint8Array(0),
    );
    // A new WAL zero-fills its second segment, which would distort the first samples. On a slow disk, that can take
    // longer than the stall timeout, so appends show that the disk still responds.
    while (countSegments(dir) < 2) {
      await load.#append();
      supervisor.activity("wal", null);
      await delay(fillProbeIntervalMs);
    }
    return load;
  }

  /** Appends for `durationMs`, and at least once. */
  async measure(durationMs: number): Promise<PhaseLatency> {
    const [syncsMs, totalsMs]: [number[], number[]] = [[], []];
    const endMs = performance.now() + durationMs;
    do {
      const startMs = performance.now();
      const before = this.#wal.stats();
      await this.#append();
      const after = this.#wal.stats();
      const totalMs = 1000 * (after.fsyncSeconds - before.fsyncSeconds);
      totalsMs.push(totalMs);
      syncsMs.push(Math.max(0, totalMs - 1000 * (after.writeSeconds - before.writeSeconds)));
      if (this.#index % truncationEntries === 0) await this.#truncate();
      if (performance.now() - startMs < intervalMs) await delay(intervalMs);
    } while (performance.now() < endMs);
    this.#supervisor.activity("wal", null);
    this.#reportedMs = -Infinity;
    return { fdatasync: latencyOf(syncsMs), writeAndFdatasync: latencyOf(totalsMs) };
  }

  #append(): Promise<void> {
    if (performance.now() - this.#reportedMs >= reportIntervalMs) {
      this.#reportedMs = performance.now();
      this.#supervisor.activity("wal", "syncing the WAL");
    }
    const index = ++this.#index;
    // Random data, because some storage compresses or deduplicates blocks.
    const batch = EntryBatch.single({ term: 1, index, type: EntryType.Normal, data: randomBytes(entryBytes) });
    const hardState = { term: 1, vote: 1n, commit: index };
    return this.#write((token) => this.#wal.append({ batches: [batch], hardState, token }));
  }

  async #truncate(): Promise<void> {
    const index = this.#index;
    await this.#write((token) => this.#wal.appendSnapshotMark({ index, term: 1, confState }, token));
    this.#wal.release(index);
  }

  /** Calls `queue` with the next token, and resolves when that token is durable. */
  #write(queue: (token: number) => void): Promise<void> {
    return new Promise((resolve) => {
      this.#onDurable = resolve;
      queue(++this.#token);
    });
  }
}
