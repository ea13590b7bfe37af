/**
 * Computes the database sizes that a member reports and that count against its quota.
 *
 * LMDB gives a value of more than half a page whole pages of its own, where bbolt packs several values into one node.
 * Values of 4,200 bytes thus need a third more space than in etcd. So that whatever fits the quota in etcd also fits it
 * here, the unused part of such pages, the padding, is not counted. It is at most half of the file.
 */
import type { BackendSizes, ReusableSpace } from "./backend.js";

/** Minimum size of a record in a bbolt file without its value: the element header and the revision. */
export const recordOverheadBytes = 16 + 17;
/** Page size of a new database. LMDB would take the host's, with which the same data can need much more space. */
export const pageBytes = 4096;
/** Upper estimate of what LMDB adds to an entry: its headers and our checksum. */
const nodeOverheadBytes = 32;
/** Upper estimate of a node that refers to a child page or to the pages of a large value. */
const pointerNodeBytes = 64;
/** Upper estimate of the bytes by which a stored record exceeds the request that wrote it. */
const requestOverheadBytes = 128;

/** How one commit uses the file. */
export interface FileUsage {
  /** Size of the allocated pages, and of those that hold data. */
  readonly allocatedBytes: number;
  readonly usedBytes: number;
  /** Size of all pages of the `key` bucket, and of those that belong to a single value. */
  readonly recordPagesBytes: number;
  readonly overflowBytes: number;
  /** Number of records, and the uncompressed length of their values. */
  readonly records: number;
  readonly recordBytes: number;
}

const packedBytesOf = ({ records, recordBytes }: FileUsage): number => records * recordOverheadBytes + recordBytes;

/** Returns the padding, but never so much that the records would count as smaller than bbolt could store them. */
export function paddingOf(usage: FileUsage): number {
  return Math.max(0, Math.min(usage.overflowBytes / 2, usage.recordPagesBytes - packedBytesOf(usage)));
}

/** Returns an upper bound for the share of the reported size that a copy of uncompressed records would save. */
export function wastedShareOf(usage: FileUsage): number {
  const neededBytes = usage.usedBytes - usage.recordPagesBytes + packedBytesOf(usage);
  return 1 - neededBytes / sizesOf(usage, paddingOf(usage)).total;
}

/**
 * `paddingBytesPeak` is the most padding that the file has had. Subtracting only the current padding would make the
 * total grow with each compaction, which turns padding into free pages.
 */
export function sizesOf(usage: FileUsage, paddingBytesPeak: number): BackendSizes {
  const inUse = usage.usedBytes - paddingOf(usage);
  const total = Math.max(inUse, usage.allocatedBytes - paddingBytesPeak);
  return { total, inUse, inUseOnDisk: usage.usedBytes, packed: packedBytesOf(usage) };
}

/** Returns an upper estimate of the space that an entry of `bytes` takes among others of the same size. */
export function storedBytesOf(bytes: number): number {
  const nodeBytes = bytes + nodeOverheadBytes;
  if (nodeBytes <= pageBytes / 2) return pageBytes / Math.floor(pageBytes / nodeBytes) + nodeOverheadBytes / 4;
  return Math.ceil(nodeBytes / pageBytes) * pageBytes + pointerNodeBytes;
}

/**
 * Computes an upper estimate of the size of a newly built tree. It follows the order of the entries, because one that does
 * not fit into a leaf page leaves the rest of that page empty.
 */
export class TreeSizeEstimate {
  bytes = 0;
  #leafFreeBytes = 0;

  add(entryBytes: number): void {
    let nodeBytes = entryBytes + nodeOverheadBytes;
    if (nodeBytes > pageBytes / 2) {
      this.bytes += Math.ceil(nodeBytes / pageBytes) * pageBytes;
      nodeBytes = pointerNodeBytes;
    }
    if (nodeBytes > this.#leafFreeBytes) {
      this.bytes += pageBytes + pointerNodeBytes;
      this.#leafFreeBytes = pageBytes;
    }
    this.#leafFreeBytes -= nodeBytes;
  }
}

/** Returns how much of the free pages can be used by requests of at most `requestBytes` each. */
export function reusableBytesFor(space: ReusableSpace, requestBytes: number): number {
  const pages = Math.ceil((requestBytes + requestOverheadBytes) / pageBytes);
  return space[Math.ceil(Math.log2(pages))] ?? 0;
}
