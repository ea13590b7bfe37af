/**
 * Reads the segments of an etcd WAL record by record (etcd's wal/decoder.go and wal/repair.go).
 *
 *   frame     u64 little-endian: record length in the lower 56 bits; if padded, the top byte is 0x80 + padding length
 *   record    WalRecord, followed by padding to a multiple of 8 bytes
 *
 * Each record's checksum continues from that of the previous record. A segment starts with a record that holds the last
 * checksum of the previous segment.
 */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { crc32c } from "../../platform/native/index.js";
import { decodeWalRecord, ProtoError, type WalRecord } from "../../proto/index.js";

export const RecordType = { Metadata: 1, Entry: 2, State: 3, Crc: 4, Snapshot: 5 } as const;

export const frameBytes = 8;
const sectorBytes = 512;
const two32 = 2 ** 32;

/** The WAL is corrupt. The message gives the location. */
export class EtcdLogError extends Error {
  override readonly name = "EtcdLogError";
}

/** The location of a torn, unacknowledged write at the end of the WAL. */
export interface TornEnd {
  readonly segment: string;
  readonly offset: number;
}

/** A WAL record. `data` is a view into the segment's bytes. */
interface LogRecord {
  readonly type: number;
  readonly data: Uint8Array;
}

/** Returns the sorted names of the etcd WAL segments in a directory, or an empty list if there are none. */
export function etcdSegments(dir: string): readonly string[] {
  if (!existsSync(dir)) return [];
  return readdirSync(dir)
    .filter((name) => /^[0-9a-f]{16}-[0-9a-f]{16}\.wal$/.test(name))
    .toSorted();
}

export class SegmentReader {
  readonly #dir: string;
  readonly #names: readonly string[];
  #crc = 0;
  /** The torn write at the end of the WAL, if any. Valid only after all records have been read. */
  torn: TornEnd | null = null;

  constructor(dir: string) {
    this.#dir = dir;
    this.#names = etcdSegments(dir);
    for (let i = 1; i < this.#names.length; i++) {
      const [before, name] = [this.#names[i - 1]!, this.#names[i]!];
      if (sequenceOf(name) !== sequenceOf(before) + 1n)
        throw new EtcdLogError(`${join(dir, name)}: the preceding segment is missing; the last one found is ${before}`);
    }
  }

  /** Yields all records except the CRC records that link segments. */
  *records(): Generator<LogRecord> {
    for (const [i, name] of this.#names.entries()) yield* this.#segment(name, i + 1 === this.#names.length);
  }

  *#segment(name: string, isLast: boolean): Generator<LogRecord> {
    const bytes = readFileSync(join(this.#dir, name));
    for (let at = 0; at + frameBytes <= bytes.length;) {
      const low = bytes.readUInt32LE(at);
      const high = bytes.readUInt32LE(at + 4);
      // The rest of the segment is preallocated space.
      if (low === 0 && high === 0) return;
      const start = at + frameBytes;
      const end = start + (high & 0xff_ffff) * two32 + low;
      const padding = high >>> 31 === 1 ? (high >>> 24) & 7 : 0;
      const isWhole = end + padding <= bytes.length;
      const record = isWhole ? this.#read(bytes, start, end) : "it extends past the end of the segment";
      if (typeof record === "string") {
        if (!isLast || (isWhole && !hasEmptySector(bytes, start, end + padding)))
          throw new EtcdLogError(`${join(this.#dir, name)}: the record at byte ${at} is corrupt: ${record}`);
        this.torn = { segment: name, offset: at };
        return;
      }
      if (record.type !== RecordType.Crc) yield record;
      at = end + padding;
    }
  }

  /** Returns the record, or a description of what is wrong with it. */
  #read(bytes: Uint8Array, start: number, end: number): LogRecord | string {
    let record: WalRecord;
    try {
      record = decodeWalRecord(bytes, start, end);
    } catch (error) {
      if (error instanceof ProtoError) return error.message;
      throw error;
    }
    const { type = 0, crc = 0, data = noBytes } = record;
    if (type === RecordType.Crc) {
      // The oldest remaining segment continues the checksum of a purged one, so it cannot be verified.
      if (this.#crc !== 0 && crc !== this.#crc) return "its checksum does not continue from the previous segment";
      this.#crc = crc;
      return { type, data };
    }
    const found = crc32c(this.#crc, data) >>> 0;
    if (found !== crc) return `its checksum is ${found}, not ${crc}`;
    this.#crc = crc;
    return { type, data };
  }
}

const noBytes = new Uint8Array(0);

const sequenceOf = (name: string): bigint => BigInt(`0x${name.slice(0, 16)}`);

/** Returns whether a sector in the range is all zeros. That indicates a torn write, since segments start out zeroed. */
function hasEmptySector(bytes: Uint8Array, start: number, end: number): boolean {
  for (let from = start; from < end;) {
    const to = Math.min(end, from + sectorBytes - (from % sectorBytes));
    if (bytes.subarray(from, to).every((byte) => byte === 0)) return true;
    from = to;
  }
  return false;
}
