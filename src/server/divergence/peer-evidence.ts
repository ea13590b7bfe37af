/** Collects what this member knows about one peer, and derives this member's standing from all voters. */
import type { StateSample } from "../../apply/index.js";
import type { Claim } from "./claim.js";
import { compareHistories, lacksEntriesOf, sharesId } from "./history.js";
import type { Comparison } from "./samples.js";

const otherHistory: Comparison = {
  index: 0,
  names: ["revision", "checksum"],
  difference: "it belongs to another history with the same cluster ID",
};

export class PeerEvidence {
  /** The peer's last claim. Null for etcd, or a member with --divergence-check=false. */
  claim: Claim | null = null;
  samples: readonly StateSample[] = [];
  /** Whether the peer's claim contradicts this member's history, or is unrelated to it. */
  isForeign = false;
  /** Whether no Raft messages may be exchanged with the peer. */
  isExcluded = false;
  /** Whether the peer lacks entries that this member applied before its restart. */
  lacksEntries = false;
  /** Whether the peer's claim proves that it is of this member's history. */
  isSameHistory = false;
  #isOtherHistory = false;
  /** Whether any claim of the peer's process has contradicted this member's log. Later ones may omit that segment. */
  #hasContradicted = false;
  /** The first difference in state. It outlasts a restart of the peer, and ends when the same values agree again. */
  #stateMismatch: Comparison | null = null;
  /** The last index at which each value was equal. */
  readonly #agreed = new Map<string, number>();

  get mismatch(): Comparison | null {
    return this.#isOtherHistory ? otherHistory : this.#stateMismatch;
  }

  get difference(): string | null {
    return this.mismatch?.difference ?? null;
  }

  /** The last index at which the peer had this member's state, or 0 if there is none or it differs now. */
  get agreedIndex(): number {
    return this.mismatch === null ? Math.max(0, ...this.#agreed.values()) : 0;
  }

  /** Returns whether this peer agrees with this member about a value in which another peer differs. */
  confirms({ index, names }: Comparison): boolean {
    return this.mismatch === null && names.some((name) => this.#hasAgreed(name, index));
  }

  #hasAgreed(name: string, index: number): boolean {
    return (this.#agreed.get(name) ?? -1) >= index;
  }

  record(comparison: Comparison | null): void {
    if (comparison === null) return;
    if (comparison.difference !== null) {
      this.#stateMismatch ??= comparison;
      return this.#agreed.clear();
    }
    for (const name of comparison.names)
      if (!this.#hasAgreed(name, comparison.index)) this.#agreed.set(name, comparison.index);
    const known = this.#stateMismatch;
    if (known?.names.every((name) => this.#hasAgreed(name, known.index)) === true) this.#stateMismatch = null;
  }

  setClaim(claim: Claim | null): void {
    if (claim?.runId !== this.claim?.runId) [this.isForeign, this.#hasContradicted, this.samples] = [false, false, []];
    this.claim = claim;
  }

  /** Compares the peer's claim with this member's, which may list all of its segments. */
  compareClaims(own: Claim): void {
    const { claim } = this;
    if (claim === null) return;
    const histories = compareHistories(own, claim);
    this.isSameHistory = histories === "same";
    this.#hasContradicted ||= histories === "different";
    this.isForeign = this.#hasContradicted || histories === "unrelated";
    this.lacksEntries = lacksEntriesOf(claim, own);
    // A claim lists only a few segments, so sometimes only one side can see the contradiction.
    this.#isOtherHistory = this.isForeign || claim.rejected.includes(own.runId);
    this.isExcluded = this.#isOtherHistory || (!sharesId(own.identity, claim.identity) && lacksEntriesOf(own, claim));
  }
}

/**
 * - `consistent`: no active voter is known to differ, or a quorum has this member's state.
 * - `disputed`: a voter differs, and no quorum shows which of the two is right.
 * - `outvoted`: a quorum differs from this member.
 */
type Standing = "consistent" | "disputed" | "outvoted";

/** Returns how the voters differ from this member. Quarantined ones are known to be wrong, and do not count. */
export function mismatchesOf(voters: readonly PeerEvidence[]): Comparison[] {
  return voters.flatMap(({ mismatch, claim }) => (claim?.isQuarantined === true ? [] : (mismatch ?? [])));
}

/** `voters` are the other voters of which anything is known. `isVoter` is about this member. */
export function standingAmong(voters: readonly PeerEvidence[], quorum: number, isVoter: boolean): Standing {
  const mismatches = mismatchesOf(voters);
  if (mismatches.length >= quorum || voters.filter(({ lacksEntries }) => lacksEntries).length >= quorum)
    return "outvoted";
  const isSettled = (mismatch: Comparison): boolean =>
    voters.filter((voter) => voter.confirms(mismatch)).length + Number(isVoter) >= quorum;
  return mismatches.every(isSettled) ? "consistent" : "disputed";
}
