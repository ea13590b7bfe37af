/**
 * The v3lock and v3election services, built from keys, leases and watches as in etcd's server.
 *
 * A contender's key is the name, a slash, and its lease ID in hex. The contender with the lowest create revision under
 * the prefix holds the lock or is the leader. Each of the others waits for the deletion of the key just before its own.
 *
 * Thread: HTTP.
 * Invariants: all I/O goes through the `ConcurrencyClient` that is passed in. A contender that cancels while waiting
 * leaves no key behind. Errors are EtcdErrors with etcd's code and message.
 */
export type { ConcurrencyClient } from "./client.js";
export { campaign, leader, observe, proclaim, resign } from "./election.js";
export { lock, unlock } from "./lock.js";
export { readBytesMax } from "./requests.js";
