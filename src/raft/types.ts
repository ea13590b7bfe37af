/**
 * The types that only Raft and its host exchange: roles, soft state and snapshots. All are plain, immutable data. Types
 * that the WAL and the store also need (`HardState`, `ConfState`) are in proto/.
 */
import type { ConfState } from "../proto/index.js";

/** The member ID that means "no member": no leader is known, or no vote was cast. */
export const none = 0n;

/** A member's current role. The numbers are the same as in etcd's metrics and logs. */
export const Role = { Follower: 0, Candidate: 1, Leader: 2, PreCandidate: 3 } as const;
export type Role = (typeof Role)[keyof typeof Role];

/** etcd's names for the roles, indexed by `Role`. */
export const roleNames = ["StateFollower", "StateCandidate", "StateLeader", "StatePreCandidate"] as const;

/** Volatile state, which need not survive a restart. */
export interface SoftState {
  readonly lead: bigint;
  readonly role: Role;
}

/** An image of the state machine that replaces the log up to `index`. `data` is opaque to Raft. */
export interface Snapshot {
  readonly index: number;
  readonly term: number;
  readonly confState: ConfState;
  readonly data: Uint8Array;
}

/** The result of a ReadIndex request. A member may serve the read once it has applied `index` (thesis §6.4). */
export interface ReadState {
  readonly index: number;
  /** The context that was given with the request. */
  readonly context: Uint8Array;
}

/**
 * Upper bound on terms and indexes. Messages with larger values are rejected on arrival, so that arithmetic on them
 * stays exact.
 */
export const positionMax = 2 ** 52;

/** Orders IDs as unsigned numbers. */
export function compareIds(a: bigint, b: bigint): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
