/**
 * Locks and elections, built from keys, leases and watches, and compatible with clientv3's concurrency package. The
 * server's v3lock and v3election services and etcdctl run them. The client library, which also has read locks and
 * semaphores and survives lost responses, shares their requests and their waiting loop.
 *
 * A contender's key is the name, a slash, and its lease ID in hex. The contender with the lowest create revision under
 * the prefix holds the lock or is the leader. Each of the others waits for the deletion of the key just before its own.
 *
 * Thread: the caller's; in the server, the HTTP thread.
 * Invariants: all I/O goes through the client or the functions that are passed in. A canceled call deletes its key,
 * but never one for which another call has succeeded.
 * Errors are EtcdErrors with etcd's code and message.
 */
export type { ConcurrencyClient, TxnOptions } from "./client.js";
export { WatchEndedError } from "./contender.js";
export { campaign, leader, leaders, observe, proclaim, resign } from "./election.js";
export { Holders } from "./holders.js";
export { lock, unlock } from "./lock.js";
export { contenderKey, createIfAbsent, createRevisionOf, oldest, putIfCreatedAt, readBytesMax } from "./requests.js";
export { awaitTurn } from "./wait.js";
