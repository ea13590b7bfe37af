/** The statement about its history that a member sends with each Raft connection and probe, and its encoding. */
import type { Segment } from "../../backup/index.js";

export interface Claim {
  /** The sender's member ID and cluster ID, in hexadecimal. */
  readonly memberId: string;
  readonly clusterId: string;
  /** Random ID of the sender's process. */
  readonly runId: string;
  /** Random ID of the sender's data directory. */
  readonly directoryId: string;
  /** See `HistoryFile.identity`. */
  readonly identity: readonly string[];
  /** See `HistoryFile.formerIdentity`. */
  readonly formerIdentity: readonly string[];
  /** See `HistoryFile.restoredRevision`. */
  readonly restoredRevision?: number | undefined;
  /** A few runs of entries from the sender's committed Raft log. */
  readonly segments: readonly Segment[];
  /** Index that the sender had applied when it started, or 0 once it has joined its cluster. */
  readonly startIndex: number;
  readonly lastIndex: number;
  /** Member ID of the sender's leader, or "" if it has none or is a learner, which never notices the loss of one. */
  readonly leaderId: string;
  /** Run IDs of the peers that the sender has found to be of another history. */
  readonly rejected: readonly string[];
  readonly isQuarantined: boolean;
}

export const encodeClaim = (claim: Claim): string => Buffer.from(JSON.stringify(claim)).toString("base64url");

/** Returns null if the text is malformed. */
export function decodeClaim(text: string): Claim | null {
  try {
    // The cast is checked below. A missing array throws.
    const claim = JSON.parse(Buffer.from(text, "base64url").toString()) as Claim;
    const { memberId, clusterId, runId, directoryId, leaderId, identity, formerIdentity, rejected, segments } = claim;
    const texts = [memberId, clusterId, runId, directoryId, leaderId, ...identity, ...formerIdentity, ...rejected];
    const numbers = segments.flatMap(({ term, firstIndex, lastIndex }) => [term, firstIndex, lastIndex]);
    const isValid =
      [identity, formerIdentity, rejected].every(Array.isArray) &&
      [...texts, ...segments.flatMap(({ kind, digest }) => [kind, digest])].every((each) => typeof each === "string") &&
      [claim.startIndex, claim.lastIndex, claim.restoredRevision ?? 0, ...numbers].every(Number.isSafeInteger) &&
      typeof claim.isQuarantined === "boolean";
    return isValid ? claim : null;
  } catch {
    return null;
  }
}
