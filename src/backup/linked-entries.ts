/**
 * Links each run of entries that the backup stores to the last request before it. Two Raft logs that share that request
 * share all earlier ones, so a restore can tell whether one file continues another (forks.ts).
 *
 * A member may not know that request after a peer's snapshot or a restart. It cannot take it from the backup, which
 * another copy of the cluster may have written. It therefore leaves a gap, and resumes after the next request.
 */
import { firstRequestIn, lastRequestIn, type EntryDigest } from "./lineage.js";
import { batchesBetween, encodeBatches, readBatches, type EntriesPart, type TimedBatch } from "./log-file.js";
import type { MemberLog } from "./ownership.js";

export interface LinkedPart extends EntriesPart {
  /** The last request before `firstIndex`. */
  readonly previousRequest: EntryDigest;
  /** The last request at or before `index`. */
  readonly lastRequest: EntryDigest;
}

export interface EntrySource extends MemberLog {
  /** Identifies the last request at or before `index`. Returns null if the member does not know it. */
  lastRequestAt(index: number): Promise<EntryDigest | null>;
  /** Proposes a request that changes nothing. Resolves once the member has applied that or another entry. */
  proposeNoOp(): Promise<void>;
}

export const batchesOf = ({ bytes }: EntriesPart): TimedBatch[] => [...readBatches("the member's log", bytes)];

export function linkedPart(part: EntriesPart, previousRequest: EntryDigest): LinkedPart {
  return { ...part, previousRequest, lastRequest: lastRequestIn(batchesOf(part)) ?? previousRequest };
}

/**
 * Returns the entries after the first request in or after `first`. They include another request, which proves to the next
 * leader that the backup is its own. An idle cluster has to commit those requests first.
 */
export async function partAfterRequest(source: EntrySource, first: EntriesPart): Promise<LinkedPart> {
  for (let part = first, batches = batchesOf(first); ;) {
    const request = firstRequestIn(batches);
    if (request !== null && request.index < lastRequestIn(batches)!.index) {
      const firstIndex = request.index + 1;
      const bytes = encodeBatches(batchesBetween(batches, firstIndex, part.index));
      return linkedPart({ ...part, firstIndex, bytes }, request);
    }
    const next = await partFrom(source, part.index + 1);
    batches = [...(next.firstIndex === part.index + 1 ? batches : []), ...batchesOf(next)];
    part = next;
  }
}

async function partFrom(source: EntrySource, index: number): Promise<EntriesPart> {
  for (;;) {
    const part = await source.entries(index);
    if (part !== null) return part;
    await source.proposeNoOp();
  }
}
