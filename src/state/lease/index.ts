/**
 * Lease state. `LeaseTable`, on the apply thread, holds the leases and their attached keys. `LeaseClock`, on the main
 * thread, tracks their expiry while this member is the leader. They do not reference each other: the apply thread
 * reports applied changes to the main thread, which proposes the revokes.
 *
 * Invariants: the table is determined by the Raft log alone, and no lease ends before its TTL unless a client revokes
 * it. A lease ID is passed as two 32-bit halves to avoid allocating a bigint.
 *
 * On the apply thread:
 *
 *   const leases = new LeaseTable(backend, ttlMin, prng.uint32()); // MvccStore reports puts and deletes to it
 *   const error = leases.grant(low, high, ttl);                    // an etcd error class, or null on success
 *   yield* leases.visitKeysInOrder(low, high, …); leases.remove(low, high);
 *
 * On the main thread:
 *
 *   const clock = new LeaseClock(nowMs, prng.uint32());
 *   clock.granted(low, high, ttl, remainingTtl);                   // as reported by the apply thread
 *   clock.promote(extendMs);                                       // on becoming leader: leases start to count down
 *   clock.takeExpired(revokesMax, (low, high) => proposeRevoke(low, high));
 */
export type { KeyWalk } from "./attached-keys.js";
export { KeysReplica } from "./keys-replica.js";
export { LeaseClock, Renewal } from "./lease-clock.js";
export { leaseIdOf, signedLeaseIdOf } from "./lease-id.js";
export { LeaseTable, minimumTtl, type KeyObserver, type LeaseObserver } from "./lease-table.js";
