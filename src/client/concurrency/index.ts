/**
 * Locks and elections, built from keys, leases and watches as in clientv3's concurrency package. The server's v3lock
 * and v3election services and etcdctl run them. The client library, which also has read locks and semaphores and
 * survives lost responses, builds on their requests.
 *
 * A contender's key is the name, a slash, and its lease ID in hex. The contender with the lowest create revision under
 * the prefix holds the lock or is the leader. Each of the others waits for the deletion of the key just before its own.
 *
 * Thread: the caller's; in the server, the HTTP thread.
 * Invariants: all I/O goes through the `ConcurrencyClient` that is passed in. A contender that cancels while waiting
 * leaves no key behind. Errors are EtcdErrors with etcd's code and message.
 */
export type { ConcurrencyClient } from "./client.js";
export { campaign, leader, leaders, observe, proclaim, resign } from "./election.js";
export { lock, unlock } from "./lock.js";
export {
  contenderKey,
  createIfAbsent,
  createRevisionOf,
  newestUpTo,
  oldest,
  putIfCreatedAt,
  readBytesMax,
} from "./requests.js";
export { WatchEndedError } from "./wait.js";
