/**
 * Decides which files of a backup history have expired.
 *
 * Age is measured by monotonic clocks and handed from leader to leader in the history's head file. A wall clock that
 * jumps therefore expires nothing, and neither does time during which no member was backing up.
 */
import type { History, StoredSnapshot } from "./catalog.js";
import type { SnapshotAge } from "./head.js";

/**
 * The ages of at most about this many snapshots are tracked per retention period, which keeps the backup's head file
 * small.
 */
const trackedMax = 64;

export class SnapshotAges {
  readonly #retentionMs: number;
  readonly #nowMs: () => number;
  /** Oldest first. */
  #tracked: { readonly name: string; readonly sinceMs: number }[];

  /** `nowMs` is a monotonic clock. */
  constructor(history: History | undefined, retentionMs: number, nowMs: () => number) {
    this.#retentionMs = retentionMs;
    this.#nowMs = nowMs;
    this.#tracked = (history?.head?.ages ?? []).map(({ name, ageMs }) => ({ name, sinceMs: nowMs() - ageMs }));
    const newest = history?.snapshots.at(-1);
    if (this.#tracked.length === 0 && newest !== undefined) this.add(newest.name);
  }

  get ages(): SnapshotAge[] {
    return this.#tracked.map(({ name, sinceMs }) => ({ name, ageMs: Math.floor(this.#nowMs() - sinceMs) }));
  }

  /**
   * Records a snapshot that has just been stored. Of the snapshots that are older than the retention period, only the
   * newest remains tracked.
   */
  add(name: string): void {
    const sinceMs = this.#nowMs();
    const last = this.#tracked.at(-1);
    if (last === undefined || sinceMs - last.sinceMs >= this.#retentionMs / trackedMax)
      this.#tracked.push({ name, sinceMs });
    this.#tracked = this.#tracked.slice(Math.max(0, this.#baseAt()));
  }

  /** Stops tracking snapshots that are missing or expired. Returns whether any of them was tracked. */
  forget(names: readonly string[]): boolean {
    const count = this.#tracked.length;
    this.#tracked = this.#tracked.filter(({ name }) => !names.includes(name));
    return this.#tracked.length < count;
  }

  /** Name of the newest snapshot that is older than the retention period, or null. */
  get base(): string | null {
    return this.#tracked[this.#baseAt()]?.name ?? null;
  }

  #baseAt(): number {
    return this.#tracked.findLastIndex(({ sinceMs }) => this.#nowMs() - sinceMs >= this.#retentionMs);
  }
}

/**
 * Returns the files that are not needed to restore the snapshot `base` or any later state. Snapshots come first, so
 * that an interrupted deletion leaves no gap. The last log file is kept: it identifies the backup history if the head
 * file is lost.
 */
export function expiredFiles({ snapshots, logs }: History, base: StoredSnapshot): string[] {
  const older = snapshots.slice(0, snapshots.indexOf(base));
  const lastIndex = logs.reduce((last, { index }) => Math.max(last, index), 0);
  return [...older, ...logs.filter(({ index }) => index <= base.index && index < lastIndex)].map(({ name }) => name);
}
