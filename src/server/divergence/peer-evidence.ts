/** Collects what this member knows about one process of a peer, and derives this member's standing from all voters. */
import type { StateSample } from "../../apply/index.js";
import type { Claim } from "./claim.js";
import { compareHistories, lacksEntriesOf } from "./history.js";
import type { Comparison } from "./samples.js";

export class PeerEvidence {
  /** The peer's last claim. Null for etcd, an earlier release, or a member with --divergence-check=false. */
  claim: Claim | null = null;
  samples: readonly StateSample[] = [];
  /** Whether the peer's claim contradicts this member's history. */
  isForeign = false;
  /** Whether no Raft messages may be exchanged with the peer. */
  isExcluded = false;
  /** Whether the peer lacks entries that this member applied before its restart. */
  lacksEntries = false;
  /** Once it has found a difference, it does not change. */
  comparison: Comparison | null = null;
  /** Whether the peer's claim proves that it is of this member's history. */
  isSameHistory = false;

  get difference(): string | null {
    return this.comparison?.difference ?? null;
  }

  /** Returns whether the peer is known to have this member's state at `index` or later. */
  agreesAt(index: number): boolean {
    return this.comparison !== null && this.comparison.difference === null && this.comparison.index >= index;
  }

  record(comparison: Comparison | null): void {
    if (comparison !== null && this.difference === null) this.comparison = comparison;
  }

  /** Compares the peer's claim with this member's, which may list all of its segments. */
  compareClaims(own: Claim): void {
    const { claim } = this;
    if (claim === null) return;
    const histories = compareHistories(own, claim);
    this.isSameHistory = histories === "same";
    this.isForeign ||= histories === "different";
    this.lacksEntries = lacksEntriesOf(claim, own);
    // A claim lists only a few segments, so sometimes only one side can see the contradiction.
    const isOtherHistory = this.isForeign || claim.rejected.includes(own.runId);
    if (isOtherHistory) this.record({ index: 0, difference: "it belongs to another history with the same cluster ID" });
    this.isExcluded = isOtherHistory || (histories === "unknown" && lacksEntriesOf(own, claim));
  }
}

/**
 * - `consistent`: no active voter is known to differ, or a quorum has this member's state.
 * - `disputed`: a voter differs, and no quorum shows which of the two is right.
 * - `outvoted`: a quorum differs from this member.
 */
type Standing = "consistent" | "disputed" | "outvoted";

/** Returns the Raft index by which all active voters that differ had diverged, or null if there is none. */
export function disputedIndex(voters: readonly PeerEvidence[]): number | null {
  const differing = voters.filter(({ difference, claim }) => difference !== null && claim?.isQuarantined !== true);
  return differing.length === 0 ? null : Math.max(...differing.map(({ comparison }) => comparison!.index));
}

/** `voters` are the other voters of which anything is known. `isVoter` is about this member. */
export function standingAmong(voters: readonly PeerEvidence[], quorum: number, isVoter: boolean): Standing {
  if (voters.filter(({ difference }) => difference !== null).length >= quorum) return "outvoted";
  if (voters.filter(({ lacksEntries }) => lacksEntries).length >= quorum) return "outvoted";
  const index = disputedIndex(voters);
  if (index === null) return "consistent";
  const agreeing = voters.filter((voter) => voter.agreesAt(index)).length + Number(isVoter);
  return agreeing >= quorum ? "consistent" : "disputed";
}
