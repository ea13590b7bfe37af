/**
 * Leases: which there are and which keys are theirs (`LeaseTable`, on apply, from the log), and when they end
 * (`LeaseClock`, on main, at the leader). Neither knows the other: apply tells main of what it has applied, and main
 * proposes the revokes.
 * Invariants: the table follows from the log alone; no lease ends before its time but by a client's revoke.
 * An ID is two halves of 32 bits, so that none is an object.
 *
 * On apply:
 *
 *   const leases = new LeaseTable(backend, ttlMin, prng.uint32()); // MvccStore tells it which keys are put and deleted
 *   const refusal = leases.grant(low, high, ttl);                  // null, or the class of etcd's error
 *   for (const key of leases.keysOf(low, high)) …; leases.remove(low, high);
 *
 * On main:
 *
 *   const clock = new LeaseClock(nowMs, prng.uint32());
 *   clock.granted(low, high, ttl, remainingTtl);                   // as apply tells it
 *   clock.promote(extendMs);                                       // this member leads: leases count down
 *   clock.takeExpired(endingMax, (low, high) => propose a revoke);
 */
export type { KeyWalk } from "./attached-keys.js";
export { LeaseClock, Renewal } from "./lease-clock.js";
export { leaseIdOf, signedLeaseIdOf } from "./lease-id.js";
export { writeVarintHalves } from "./lease-record.js";
export { LeaseTable, minimumTtl, type LeaseObserver } from "./lease-table.js";
