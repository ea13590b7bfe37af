/**
 * Maintains the head file (0-head.json) of the backup history that a leader is writing, and checks that the stored file
 * still matches the copy in memory.
 */
import { readWhole, type BackupStore } from "./backup-store.js";
import { endOf, gapsOf, headName, isWithin, parseFileName, type History } from "./catalog.js";
import { encodeHead, type ClockStep, type Gap, type Losses, type Point, type SnapshotDigest } from "./head.js";
import { Lineage, newestSegments, type EntryDigest, type Segment } from "./lineage.js";
import type { LinkedPart } from "./linked-entries.js";
import type { TimedBatch } from "./log-file.js";
import type { MemberLog } from "./ownership.js";
import type { SnapshotAges } from "./retention.js";
import { clockStepsIn } from "./tail.js";

/** Maximum lengths of the lists in a backup's head file, which is rewritten every few seconds. */
const segmentsMax = 32;
const clockStepsMax = 64;
const skippedMax = 64;
const digestsMax = 32;
const lostMax = 32;

const takeOverAttemptsMax = 3;

interface HistoryHeadOptions {
  readonly store: BackupStore;
  readonly id: string;
  readonly cluster: string;
  /** The ID of this backup job. */
  readonly writer: string;
  /** The stored backup histories that this cluster wrote and now continues; empty when it starts a new one. */
  readonly own: readonly History[];
  /**
   * Backward jumps of the leader's clock that occur in the `own` histories, but that their head files do not record.
   */
  readonly clockSteps: readonly ClockStep[];
  readonly lastRequest: EntryDigest | null;
  readonly ages: SnapshotAges;
}

export class HistoryHead {
  readonly #options: HistoryHeadOptions;
  /** The last entry that is stored; null if there is none. */
  #end: Point | null = null;
  #lastRequest: EntryDigest | null;
  #clockSteps: ClockStep[];
  #skipped: Gap[];
  #digests: readonly SnapshotDigest[];
  #lost: Losses;
  /** Content of the head file as it was last read or written; null if there is none. */
  #stored: Uint8Array | null;
  /** Whether another job wrote the stored file, and may still rely on it. */
  #needsTakeOver: boolean;

  constructor(options: HistoryHeadOptions) {
    this.#options = options;
    const { own } = options;
    for (const end of own.map(endOf)) if (end !== null && end.index > this.endIndex) this.#end = pointOf(end);
    const head = own[0]?.head ?? null;
    this.#lastRequest = options.lastRequest;
    this.#clockSteps = own.flatMap((history) => history.head?.clockSteps ?? []);
    for (const step of options.clockSteps) this.#addClockStep(step);
    this.#skipped = own.flatMap((history) => history.head?.skipped ?? []);
    this.#digests = head?.digests ?? [];
    this.#lost = head?.lost ?? { snapshots: [], entries: [] };
    this.#stored = head === null ? null : encodeHead(head);
    this.#needsTakeOver = head !== null && head.writer !== options.writer;
  }

  get endIndex(): number {
    return this.#end?.index ?? 0;
  }

  get endTimeMs(): number {
    return this.#end?.timeMs ?? 0;
  }

  /** The last stored request that is known, or null. */
  get lastRequest(): EntryDigest | null {
    return this.#lastRequest;
  }

  /** Records a log file that has been stored. */
  addLog(batches: readonly TimedBatch[], end: LinkedPart): void {
    const { firstIndex } = batches[0]!.batch;
    if (this.#end !== null && firstIndex > this.endIndex + 1) {
      const gap = { firstIndex: this.endIndex + 1, lastIndex: firstIndex - 1 };
      this.#skipped = [...this.#skipped, gap].slice(-skippedMax);
    }
    for (const step of clockStepsIn(batches, this.#end)) this.#addClockStep(step);
    this.#lastRequest = end.lastRequest;
    this.#end = pointOf(end);
  }

  /** Records a snapshot that has been stored. */
  addSnapshot(name: string, { index, timeMs }: Point, sha256: string): void {
    const others = this.#digests.filter((digest) => digest.index !== index || digest.timeMs !== timeMs);
    this.#digests = [...others, { index, timeMs, sha256 }].slice(-digestsMax);
    this.#options.ages.add(name);
  }

  /**
   * Records the snapshots and entries that are missing from the history. Returns those that were not already recorded.
   */
  recordLosses(): Losses {
    const { own, ages } = this.#options;
    const [history] = own;
    if (history === undefined) return { snapshots: [], entries: [] };
    const listed = new Set(own.flatMap(({ snapshots }) => snapshots.map(({ name }) => name)));
    // A snapshot that the stored head file does not name may have been completed after the backup location was listed.
    const isConfirmed = (name: string): boolean => history.head?.ages.some((age) => age.name === name) ?? false;
    const snapshots = ages.ages.map(({ name }) => name).filter((name) => !listed.has(name) && isConfirmed(name));
    const known = [...this.#skipped, ...this.#lost.entries];
    const gaps = gapsOf(history).slice(-lostMax);
    const entries = gaps.filter((gap) => !isWithin(gap, known));
    ages.forget(snapshots);
    this.#lost = {
      snapshots: [...this.#lost.snapshots, ...snapshots].slice(-lostMax),
      entries: entries.length === 0 ? this.#lost.entries : gaps.filter((gap) => !isWithin(gap, this.#skipped)),
    };
    return { snapshots, entries };
  }

  #addClockStep(step: ClockStep): void {
    this.#clockSteps.push(step);
    if (this.#clockSteps.length <= clockStepsMax) return;
    // Merge the two oldest backward clock jumps into one. This can only make more restore times ambiguous, never fewer.
    const [a, b] = this.#clockSteps.splice(0, 2) as [ClockStep, ClockStep];
    this.#clockSteps.unshift({ index: b.index, fromMs: Math.max(a.fromMs, b.fromMs), toMs: Math.min(a.toMs, b.toMs) });
  }

  /**
   * Forgets the clock jumps, gaps and lost snapshots up to Raft index `index`, because the backup files up to that
   * index have been deleted.
   */
  forgetUpTo(index: number): void {
    this.#clockSteps = this.#clockSteps.filter((step) => step.index > index);
    this.#skipped = this.#skipped.filter(({ lastIndex }) => lastIndex > index);
    this.#lost = {
      snapshots: this.#lost.snapshots.filter((name) => parseFileName(name)!.index > index),
      entries: this.#lost.entries.filter(({ lastIndex }) => lastIndex > index),
    };
  }

  /**
   * Returns whether the stored head file is the one that this object last read or wrote. If not, something else has
   * changed the backup location.
   */
  async isUnchanged(): Promise<boolean> {
    if (this.#stored === null) return false;
    const found = await readWhole(this.#options.store, headName(this.#options.id)).catch(() => null);
    return found !== null && Buffer.compare(found, this.#stored) === 0;
  }

  /**
   * Rewrites another job's head file before this job stores its first log file. If that job still runs, in a copy of the
   * cluster, it then lists the location before it writes again. A store that forbids overwriting must not stop the backup.
   */
  async takeOver(member: Pick<MemberLog, "lineage">): Promise<void> {
    for (let attempt = 0; this.#needsTakeOver && attempt < takeOverAttemptsMax; attempt++) {
      // The write that follows the log file reports a lasting failure.
      await this.write(await member.lineage()).catch(() => {});
    }
    this.#needsTakeOver = false;
  }

  /** Writes the head file. `segments` is the member's lineage, the per-term summary of its committed Raft log. */
  async write(segments: readonly Segment[]): Promise<void> {
    const { store, id, cluster, writer, own, ages } = this.#options;
    if (this.#end === null) return;
    const bytes = encodeHead({
      cluster,
      end: this.#end,
      segments: newestSegments(new Lineage(segments).upTo(this.endIndex).segments, segmentsMax),
      lastRequest: this.#lastRequest,
      merged: own.flatMap(({ directories }) => directories).filter((directory) => directory !== id),
      clockSteps: this.#clockSteps,
      skipped: this.#skipped,
      ages: ages.ages,
      digests: this.#digests,
      lost: this.#lost,
      writer,
    });
    await store.write(headName(id), single(bytes));
    this.#stored = bytes;
    this.#needsTakeOver = false;
  }

  /**
   * Carries over the metadata that `previous`, the instance that this one replaces, recorded but may have failed to
   * write to the head file.
   */
  inherit(previous: HistoryHead): void {
    if (previous.endIndex !== this.endIndex) return;
    this.#digests = previous.#digests;
    this.#lost = previous.#lost;
    this.#lastRequest = previous.#lastRequest ?? this.#lastRequest;
    this.#clockSteps = previous.#clockSteps;
    this.#skipped = previous.#skipped;
  }
}

const pointOf = ({ index, revision, timeMs }: Point): Point => ({ index, revision, timeMs });

async function* single(bytes: Uint8Array): AsyncGenerator<Uint8Array, void> {
  yield bytes;
}
