/**
 * The members of the cluster and their quorums (thesis §4.3). A configuration is immutable.
 *
 * A member's slot is its position in `members`. Callers keep their values for each member in arrays indexed by slot, so
 * that a quorum is computed without looking up IDs.
 */
import type { ConfState } from "../proto/index.js";

/** The slot of an ID that is not in the configuration. */
export const noSlot = -1;

export class Configuration {
  readonly state: ConfState;
  /** Voters and learners, in ascending order. */
  readonly members: readonly bigint[];
  /** The voters of both sets, in ascending order. */
  readonly voters: readonly bigint[];
  readonly #incomingSlots: readonly number[];
  readonly #outgoingSlots: readonly number[];

  constructor(state: ConfState) {
    this.state = state;
    this.voters = ascendingSet([...state.voters, ...state.votersOutgoing]);
    this.members = ascendingSet([...this.voters, ...state.learners]);
    this.#incomingSlots = state.voters.map((id) => this.slotOf(id));
    this.#outgoingSlots = state.votersOutgoing.map((id) => this.slotOf(id));
  }

  /** Whether there are two sets of voters. */
  get isJoint(): boolean {
    return this.#outgoingSlots.length > 0;
  }

  slotOf(id: bigint): number {
    return this.members.indexOf(id);
  }

  has(id: bigint): boolean {
    return this.members.includes(id);
  }

  isVoter(id: bigint): boolean {
    return this.voters.includes(id);
  }

  /** Returns the number of voters with an ID below `id`, not counting `leader`. */
  rankOf(id: bigint, leader: bigint): number {
    return this.voters.filter((voter) => voter < id && voter !== leader).length;
  }

  /**
   * Returns the highest value that a majority of every set of voters has reached, or 0 if there are no voters. `values`
   * is indexed by slot, and none is negative.
   */
  quorumValue(values: readonly number[]): number {
    const incoming = majorityValue(this.#incomingSlots, values);
    return this.isJoint ? Math.min(incoming, majorityValue(this.#outgoingSlots, values)) : incoming;
  }
}

function ascendingSet(ids: readonly bigint[]): bigint[] {
  return [...new Set(ids)].toSorted((a, b) => (a < b ? -1 : 1));
}

/** Takes quadratic time, which for the few voters of a cluster is faster than sorting. */
function majorityValue(slots: readonly number[], values: readonly number[]): number {
  let highest = 0;
  for (let i = 0; i < slots.length; i++) {
    const value = values[slots[i]!]!;
    if (value <= highest) continue;
    let reached = 0;
    for (let j = 0; j < slots.length; j++) if (values[slots[j]!]! >= value) reached++;
    if (2 * reached > slots.length) highest = value;
  }
  return highest;
}
