/**
 * A summary of a committed Raft log, from which a member can prove that a backup holds a prefix of its own log.
 *
 * Cluster ID, index and term cannot prove that: a member that restarts empty, or from an older copy of its data
 * directory, repeats all three with other entries. But one term is written by one leader process, and every request
 * carries an ID that is never reused. Two logs that share a request of a term therefore agree on that term for as long
 * as both contain it, and on everything before it (Raft's Log Matching Property, §5.3). One digest per term is enough.
 *
 * Every member derives the summary from the entries that it applies.
 */
import { createHash } from "node:crypto";
import { EntryType, type EntryBatch } from "../platform/base/index.js";

/**
 * - `request`: begins with a request; requests and empty entries follow.
 * - `empty`: empty entries only, such as a new leader's first.
 * - `config`: one configuration change. --force-new-cluster appends these to another leader's term.
 * - `mark`: one entry of which only the term is known.
 */
type SegmentKind = "request" | "empty" | "config" | "mark";

/** Summarizes a run of consecutive Raft entries of one term. */
export interface Segment {
  readonly kind: SegmentKind;
  readonly term: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
  /** Digest of the first entry; "" for the kinds `empty` and `mark`. */
  readonly digest: string;
}

/** Identifies one entry. */
export interface EntryDigest {
  readonly index: number;
  readonly digest: string;
}

/** Stands for the last request of a Raft log that is known to have none. An unknown request is null instead. */
export const noRequest: EntryDigest = { index: 0, digest: "" };

const segmentsMax = 1024;

export function digestOf(batch: EntryBatch, index: number): string {
  return createHash("sha256").update(`${batch.term} `).update(batch.dataOf(index)).digest("hex").slice(0, 32);
}

function kindOf(batch: EntryBatch, index: number): SegmentKind {
  if (batch.typeOf(index) !== EntryType.Normal) return "config";
  return batch.startOf(index) === batch.endOf(index) ? "empty" : "request";
}

export function hasRequest(batch: EntryBatch): boolean {
  for (let index = batch.lastIndex; index >= batch.firstIndex; index--)
    if (kindOf(batch, index) === "request") return true;
  return false;
}

/** Identifies the first request in the batches. Returns null if there is none. */
export function firstRequestIn(batches: readonly { readonly batch: EntryBatch }[]): EntryDigest | null {
  for (const { batch } of batches)
    for (let index = batch.firstIndex; index <= batch.lastIndex; index++)
      if (kindOf(batch, index) === "request") return { index, digest: digestOf(batch, index) };
  return null;
}

/** Identifies the last request in the batches that is at or before `indexMax`. Returns null if there is none. */
export function lastRequestIn(
  batches: readonly { readonly batch: EntryBatch }[],
  indexMax = Infinity,
): EntryDigest | null {
  for (const { batch } of batches.toReversed())
    for (let index = Math.min(batch.lastIndex, indexMax); index >= batch.firstIndex; index--)
      if (kindOf(batch, index) === "request") return { index, digest: digestOf(batch, index) };
  return null;
}

/**
 * Summary of a committed Raft log, as runs of entries of one term (segments) in ascending order. There are holes where
 * a member received a snapshot instead of entries.
 */
export class Lineage {
  #segments: { -readonly [K in keyof Segment]: Segment[K] }[];

  constructor(segments: readonly Segment[] = []) {
    this.#segments = segments.map((segment) => ({ ...segment }));
  }

  get segments(): readonly Segment[] {
    return this.#segments;
  }

  get lastIndex(): number {
    return this.#segments.at(-1)?.lastIndex ?? 0;
  }

  /**
   * Adds the batch's entries after `lastIndex` to the summary. Returns whether they started a new segment (a run of
   * entries of one term) instead of only extending the last.
   */
  add(batch: EntryBatch): boolean {
    const before = this.#segments.at(-1);
    let last = before;
    for (let index = Math.max(batch.firstIndex, this.lastIndex + 1); index <= batch.lastIndex; index++) {
      const kind = kindOf(batch, index);
      const fits = kind !== "config" && (last?.kind === "request" || last?.kind === kind);
      if (fits && last?.term === batch.term && last.lastIndex === index - 1) {
        last.lastIndex = index;
        continue;
      }
      const digest = kind === "empty" ? "" : digestOf(batch, index);
      last = { kind, term: batch.term, firstIndex: index, lastIndex: index, digest };
      this.#segments.push(last);
    }
    if (this.#segments.length > segmentsMax) this.#segments = newestSegments(this.#segments, segmentsMax / 2);
    return last !== before;
  }

  /** Records the term of an entry whose content is no longer available. */
  mark(index: number, term: number): void {
    if (index <= this.lastIndex) return;
    this.#segments.push({ kind: "mark", term, firstIndex: index, lastIndex: index, digest: "" });
  }

  /** Returns the summary of the entries up to `index`. */
  upTo(index: number): Lineage {
    const started = this.#segments.filter(({ firstIndex }) => firstIndex <= index);
    return new Lineage(started.map((segment) => ({ ...segment, lastIndex: Math.min(segment.lastIndex, index) })));
  }

  /** Returns the term of an entry, or null if it is unknown. */
  termAt(index: number): number | null {
    const before = this.#segments.findLast(({ firstIndex }) => firstIndex <= index);
    const after = this.#segments.find(({ lastIndex }) => lastIndex >= index);
    return before !== undefined && before.term === after?.term ? before.term : null;
  }

  /** Returns whether the two logs certainly differ at some index. */
  contradicts(other: Lineage): boolean {
    return this.#segments.some((a) => other.#segments.some((b) => excludes(a, b) || excludes(b, a)));
  }

  /**
   * Returns whether `stored`, which must not contradict this log, is certainly a prefix of it. `sharedIndex` is the
   * index of a request that the caller found in both logs, or 0.
   */
  continues(stored: Lineage, sharedIndex: number): boolean {
    const requests = stored.#segments.filter(({ kind }) => kind === "request");
    const last = requests.at(-1);
    if (last === undefined) return false;
    const isShared = ({ term, firstIndex, digest }: Segment): boolean =>
      term === last.term && this.#segments.some((own) => own.firstIndex === firstIndex && own.digest === digest);
    if (sharedIndex < last.firstIndex && !requests.some(isShared)) return false;
    const tail = stored.#segments.slice(stored.#segments.lastIndexOf(last));
    return tail.every(({ term, lastIndex }) => this.termAt(lastIndex) === term);
  }
}

/**
 * Returns whether two runs of entries must come from different Raft logs: `b` begins within or after `a`, with an entry
 * that the log of `a` cannot have at that index.
 */
function excludes(a: Segment, b: Segment): boolean {
  if (b.firstIndex < a.firstIndex) return false;
  if (b.firstIndex > a.lastIndex) return b.term < a.term;
  if (a.term !== b.term) return true;
  if (a.kind === "mark" || b.kind === "mark") return false;
  if (a.firstIndex === b.firstIndex) return a.digest !== b.digest;
  return b.kind === "config" || (a.kind === "empty" && b.kind === "request");
}

/**
 * Returns the last `count` segments of a Raft log summary and, if it is older, the last segment that holds a request,
 * which is needed to prove that a backup is a prefix of a member's log.
 */
export function newestSegments<T extends Segment>(segments: readonly T[], count: number): T[] {
  const lastRequestAt = segments.findLastIndex(({ kind }) => kind === "request");
  return segments.filter((_, i) => i >= segments.length - count || i === lastRequestAt);
}
