/**
 * Computes etcd's Hash: a CRC-32C over all buckets in name order, covering each bucket's name and then the key and
 * value of each entry. Keys that may differ between consistent members are excluded, as are changes made after the
 * call.
 */
import { Bucket, buckets, metaKey, type Backend, type BackendEntry, type SmallBucket } from "../backend/index.js";
import type { MvccStoreOptions } from "./store-options.js";

const ignoredMetaKeys = [metaKey.consistentIndex, metaKey.term, metaKey.storageVersion];
const encoder = new TextEncoder();

export async function hashStore(options: MvccStoreOptions, currentRevision: number): Promise<number> {
  const { backend, crc32c, yield: yieldNow, keyLeases } = options;
  // There may be very many leases, so they are read from the lease table in chunks.
  const leases = keyLeases?.bucketBytes?.();
  const small = new Map<Bucket, BackendEntry[]>();
  for (const bucket of buckets) {
    if (bucket === Bucket.Key || (bucket === Bucket.Lease && leases !== undefined)) continue;
    small.set(bucket, entriesOf(backend, bucket));
  }
  let crc = 0;
  for (const bucket of buckets) {
    if (bucket === Bucket.Lease && leases !== undefined) {
      crc = crc32c(crc, encoder.encode(bucket));
      for (const chunk of leases) {
        crc = crc32c(crc, chunk);
        await yieldNow();
      }
      continue;
    }
    if (bucket !== Bucket.Key) {
      crc = hashSmall(crc32c, crc, bucket, small.get(bucket)!);
      continue;
    }
    const end = currentRevision + 1;
    const selection = { ranges: [{ from: 0, end, putsOnly: false }], end };
    crc = crc32c(crc, encoder.encode(bucket));
    crc = (await backend.checksumRecords({ selection, crc, yield: yieldNow, isStale: () => false }))!;
  }
  return crc >>> 0;
}

function entriesOf(backend: Backend, bucket: SmallBucket): BackendEntry[] {
  const entries = backend.entries(bucket);
  if (bucket !== Bucket.Meta) return entries;
  return entries.filter(({ key }) => !ignoredMetaKeys.some((name) => Buffer.compare(name, key) === 0));
}

function hashSmall(
  crc32c: MvccStoreOptions["crc32c"],
  crc: number,
  bucket: SmallBucket,
  entries: readonly BackendEntry[],
): number {
  crc = crc32c(crc, encoder.encode(bucket));
  for (const { key, value } of entries) crc = crc32c(crc32c(crc, key), value);
  return crc;
}
