/**
 * Computes the quota that etcd needs for a bbolt file. It can exceed what etcd-ts needs for the same data, because etcd
 * counts the unused part of each page, and does not compress.
 */

/** Room for the pages that etcd copies before it can reuse any, as a share of the file and as a fixed amount. */
const marginShare = 0.01;
const marginBytes = 64 << 10;

/** Returns the lowest --quota-backend-bytes with which etcd accepts writes to a database of this size. */
export function etcdQuotaFor(fileBytes: number): number {
  return Math.ceil(fileBytes * (1 + marginShare)) + marginBytes;
}
