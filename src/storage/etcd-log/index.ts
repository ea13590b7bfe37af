/**
 * The write-ahead log of a real etcd (3.5 and later): segments named `<sequence>-<index>.wal`, read as etcd reads them at a
 * start, and written for one to start from.
 *
 * Any thread; reading and writing are synchronous, for tools. Invariants: each record's checksum is checked; only the end
 * of the last segment may be torn; everything else that does not read is an EtcdLogError with its place.
 *
 *   const { metadata, hardState, snapshots, torn } = readEtcdLog(folder);
 *   for (const batch of entriesBehind(folder, index)) …;             // without gaps; a later batch may replace entries
 *   writeEtcdLog(folder, { metadata, mark, hardState, batches });
 */
export { EtcdLogError, etcdSegments, type TornEnd } from "./segments.js";
export { entriesAfter, readEtcdLog, type EtcdLogHead } from "./read.js";
export { writeEtcdLog, type EtcdLogContent } from "./write.js";
