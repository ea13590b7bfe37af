/** Identifies a database or snapshot file by its content, and verifies a snapshot's SHA-256 trailer. */
import { createHash } from "node:crypto";
import { closeSync, fstatSync, openSync, readSync, statSync } from "node:fs";
import { SnapshotFileError } from "./snapshot-file.js";
import { digestBytes } from "./snapshot-writer.js";

/**
 * Content of `member/snap/db` while a restore or conversion fills a new data directory. Neither etcd nor etcd-ts starts
 * on it, so an interrupted run cannot be mistaken for a new member.
 */
export const placeholderContent = "etcdutl has not finished writing this data directory.\n";

/** Each format's magic bytes (latin1) and their offset. */
const signatures = {
  bbolt: [16, "\xed\xda\x0c\xed"],
  lmdb: [24, "\xde\xc0\xef\xbe"],
  placeholder: [0, placeholderContent],
  age: [0, "age-encryption.org/v1\n"],
  gzip: [0, "\x1f\x8b\x08"],
  zip: [0, "PK\x03\x04"],
  zstd: [0, "\x28\xb5\x2f\xfd"],
  xz: [0, "\xfd7zXZ\x00"],
  bzip2: [0, "BZh"],
  tar: [257, "ustar"],
} as const;

export type FileFormat = keyof typeof signatures | "unknown";

/** Number of leading bytes that `formatOfHead` needs. */
export const formatHeadBytes = 512;

/** Returns the format that a file's first bytes announce. The file may still be corrupt. */
export function formatOfHead(head: Uint8Array): FileFormat {
  const text = Buffer.from(head.subarray(0, formatHeadBytes)).toString("latin1");
  const found = Object.entries(signatures).find(([, [offset, magic]]) => text.startsWith(magic, offset));
  // Object.entries widens the keys to string.
  return (found?.[0] ?? "unknown") as FileFormat;
}

/** Returns the size that the first bytes of a bbolt or LMDB file state, or 0 for anything else. It may be wrong. */
export function announcedBytesOf(head: Buffer): number {
  const format = head.length < formatHeadBytes ? "unknown" : formatOfHead(head);
  // Both start with a meta page, which has the page size and the number of pages (bbolt) or the last page (LMDB).
  if (format === "bbolt") return head.readUInt32LE(24) * Number(head.readBigUInt64LE(56));
  return format === "lmdb" ? head.readUInt32LE(48) * (Number(head.readBigUInt64LE(144)) + 1) : 0;
}

/** Returns the format of the file at `path`, or null if there is no such file. */
export function fileFormatOf(path: string): FileFormat | null {
  if (statSync(path, { throwIfNoEntry: false })?.isFile() !== true) return null;
  const fd = openSync(path, "r");
  try {
    const head = new Uint8Array(formatHeadBytes);
    return formatOfHead(head.subarray(0, readSync(fd, head)));
  } finally {
    closeSync(fd);
  }
}

const sectorBytes = 512;
const chunkBytes = 1 << 20;

/** Returns whether a bbolt file ends in the SHA-256 that `snapshot save` appends. Like etcd, decides by the size. */
export function hasDigest(path: string): boolean {
  return statSync(path).size % sectorBytes === digestBytes;
}

/** Returns the size of a bbolt file without its trailer. */
export function databaseBytes(path: string): number {
  return statSync(path).size - (hasDigest(path) ? digestBytes : 0);
}

/** Throws SnapshotFileError, with etcd's message, unless the trailer matches the rest of the file. */
export function checkDigest(path: string): void {
  if (!hasDigest(path)) throw new SnapshotFileError("snapshot missing hash but --skip-hash-check=false");
  const fd = openSync(path, "r");
  try {
    const hash = createHash("sha256");
    const chunk = Buffer.alloc(chunkBytes);
    const end = fstatSync(fd).size - digestBytes;
    for (let at = 0; at < end;) {
      const length = readSync(fd, chunk, 0, Math.min(chunkBytes, end - at), at);
      if (length === 0) throw new SnapshotFileError("the snapshot was truncated while it was being read");
      hash.update(chunk.subarray(0, length));
      at += length;
    }
    const expected = Buffer.alloc(digestBytes);
    readSync(fd, expected, 0, digestBytes, end);
    const found = hash.digest();
    if (!found.equals(expected))
      throw new SnapshotFileError(`expected sha256 [${expected.join(" ")}], got [${found.join(" ")}]`);
  } finally {
    closeSync(fd);
  }
}
