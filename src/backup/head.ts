/**
 * The head file of a history. It records where the stored Raft log ends, and other metadata that file names cannot
 * express. The leader rewrites it after each log file. Early versions wrote no head, and every revision can be restored
 * without one.
 */
import { BackupError } from "./backup-error.js";
import { decodeCheckedJson, encodeCheckedJson } from "./checked-json.js";
import type { EntryDigest, Segment } from "./lineage.js";

/** Identifies a state of the cluster by its Raft index, revision and time. */
export interface Point {
  /** Index of the last entry that was applied. */
  readonly index: number;
  readonly revision: number;
  /** Unix time in milliseconds, by the leader's clock. It labels a state and never orders states. */
  readonly timeMs: number;
}

/** The leader's clock went back from `fromMs` to `toMs` at an entry. Times in between occurred twice. */
export interface ClockStep {
  readonly index: number;
  readonly fromMs: number;
  readonly toMs: number;
}

/** A range of entries, from `firstIndex` to `lastIndex`, that is not in the backup. */
export interface Gap {
  readonly firstIndex: number;
  readonly lastIndex: number;
}

/** A lower bound of a snapshot's age, measured by the monotonic clocks of successive leaders. */
export interface SnapshotAge {
  readonly name: string;
  readonly ageMs: number;
}

/** The SHA-256 of the snapshot with this index and time. */
export interface SnapshotDigest {
  readonly index: number;
  readonly timeMs: number;
  readonly sha256: string;
}

/** Snapshots and entries that were stored, but that a leader later found missing. */
export interface Losses {
  readonly snapshots: readonly string[];
  readonly entries: readonly Gap[];
}

export interface Head {
  /** Cluster ID in hex. */
  readonly cluster: string;
  /** The last entry that was stored. A restore that finds fewer files knows that the tail is missing. */
  readonly end: Point;
  /**
   * The newest part of the Raft log's lineage (a per-term summary that proves which cluster wrote the log), up to
   * `end`.
   */
  readonly segments: readonly Segment[];
  readonly lastRequest: EntryDigest | null;
  /**
   * Other directories in the backup location that were proven to hold the same Raft log, and so count as part of this
   * history.
   */
  readonly merged: readonly string[];
  readonly clockSteps: readonly ClockStep[];
  /**
   * Raft entries that were never backed up, because the leader no longer had them when the destination became writable
   * again.
   */
  readonly skipped: readonly Gap[];
  /** Ages of the snapshots that are tracked to enforce the retention period, oldest first. */
  readonly ages: readonly SnapshotAge[];
  /** Digests of the newest snapshots. */
  readonly digests?: readonly SnapshotDigest[];
  readonly lost?: Losses;
  /** A random ID of the backup job that wrote the file. */
  readonly writer?: string;
}

const format = 1;

export const encodeHead = (head: Head): Uint8Array => encodeCheckedJson({ format, ...head });

/** Returns null if the file is corrupt. Throws BackupError if a later version wrote it. */
export function decodeHead(name: string, bytes: Uint8Array): Head | null {
  // The checksum shows that `encodeHead` wrote it.
  const content = decodeCheckedJson(bytes) as (Head & { readonly format: number }) | null;
  if (content === null) return null;
  const { format: found, ...head } = content;
  if (found !== format) throw new BackupError(`${name} has format ${found}, which this version cannot read`);
  return head;
}
