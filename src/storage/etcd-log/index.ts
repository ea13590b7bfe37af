/**
 * Reads and writes etcd's own WAL format (3.5 and later), whose segments are named `<sequence>-<index>.wal`. It reads a
 * WAL as etcd does at startup, and writes one that etcd can start from.
 *
 * Thread: any. All I/O is synchronous, as this is meant for tools.
 *
 * Invariants: every record's checksum is verified. Only the end of the last segment may be torn. Any other unreadable
 * data causes an `EtcdLogError` that gives its location.
 *
 *   const { memberId, clusterId, hardState, snapshots, torn } = readEtcdLog(dir);
 *   for (const batch of entriesAfter(dir, index)) …;       // no gaps; a later batch may overwrite entries
 *   writeEtcdLog(dir, { memberId, clusterId, mark, hardState, batches });
 */
export { EtcdLogError, etcdSegments, type TornEnd } from "./segments.js";
export { entriesAfter, entriesAndSnapshots, readEtcdLog, type EtcdLogHead } from "./read.js";
export { writeEtcdLog, type EtcdLogContent } from "./write.js";
