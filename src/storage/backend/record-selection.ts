/** Implements `Backend.checksumRecords`: on the reader threads for records on disk, and otherwise by scanning them. */
import { crc32c, type RecordReads, type RevisionRange } from "../../platform/native/index.js";
import type { Backend, ChecksumRequest, RecordSelection, RecordVisitor } from "./backend.js";
import { corruptionError } from "./checks.js";
import { tombstoneKeyBytes, writeRevisionKey } from "./revision-key.js";

/** Limits on the records scanned in one time slice, which takes a few milliseconds. */
const slice = { records: 1_000, bytes: 1 << 20 } as const;
/** Number of slots of a revision set that are copied to native code per time slice. */
const slotsPerSlice = 1 << 17;
/** Bytes buffered per call of the native CRC function. */
const bufferBytes = 256 << 10;

export function isInRanges(ranges: readonly RevisionRange[], main: number, tombstone: boolean): boolean {
  for (const { from, end, putsOnly } of ranges) if (from <= main && main < end && !(putsOnly && tombstone)) return true;
  return false;
}

/** Extends a CRC with the selected records that it visits. */
class RunningChecksum implements RecordVisitor {
  readonly #selection: RecordSelection;
  /** Allocated for the first record, because the reader threads usually leave none. */
  #buffer = new Uint8Array(0);
  #view = new DataView(this.#buffer.buffer);
  #length = 0;
  #crc: number;

  constructor({ selection, crc }: ChecksumRequest) {
    this.#selection = selection;
    this.#crc = crc;
  }

  visit(main: number, sub: number, tombstone: boolean, bytes: Uint8Array, start: number, end: number): void {
    const { ranges, listed } = this.#selection;
    if (!isInRanges(ranges, main, tombstone) && listed?.has(main, sub) !== true) return;
    const needed = tombstoneKeyBytes + end - start;
    if (this.#length + needed > this.#buffer.length) this.#makeRoom(needed);
    const at = writeRevisionKey(this.#view, this.#buffer, this.#length, main, sub, tombstone);
    this.#buffer.set(bytes.subarray(start, end), at);
    this.#length = at + end - start;
  }

  #makeRoom(needed: number): void {
    this.flush();
    if (needed <= this.#buffer.length) return;
    this.#buffer = new Uint8Array(Math.max(needed, bufferBytes));
    this.#view = new DataView(this.#buffer.buffer);
  }

  /** Returns the CRC so far. */
  flush(): number {
    if (this.#length > 0) this.#crc = crc32c(this.#crc, this.#buffer.subarray(0, this.#length));
    this.#length = 0;
    return this.#crc >>> 0;
  }
}

/** Checksums the selected records from the main revision `from` on, on the calling thread. */
export async function checksumByScan(
  backend: Pick<Backend, "scanRecords">,
  request: ChecksumRequest,
  from = 0,
): Promise<number | undefined> {
  const checksum = new RunningChecksum(request);
  const position = { main: from, sub: 0 };
  while (!request.isStale()) {
    if (position.main >= request.selection.end || !backend.scanRecords(position, slice, checksum))
      return checksum.flush();
    await request.yield();
  }
  return undefined;
}

/** Checksums the selected records on the reader threads, and then scans those that are not on disk yet. */
export async function checksumOnReaderThreads(
  backend: Pick<Backend, "scanRecords" | "pinRecords">,
  reads: RecordReads,
  request: ChecksumRequest,
): Promise<number | undefined> {
  const { ranges, listed, end } = request.selection;
  if (end <= 0) return request.crc >>> 0;
  const table = reads.newRevisionTable();
  const { mains, subs } = listed?.parts() ?? { mains: new Float64Array(0), subs: new Uint32Array(0) };
  for (let at = 0; at < mains.length; at += slotsPerSlice) {
    if (at > 0) await request.yield();
    table.append(mains.subarray(at, at + slotsPerSlice), subs.subarray(at, at + slotsPerSlice));
  }
  const pin = backend.pinRecords!();
  if (pin === undefined) return checksumByScan(backend, request);
  const bounds = { crc: request.crc, ranges, end: Math.min(pin.endMain, end) };
  const { corruptMain, result: crc } = await reads.checksum(pin.state, bounds, table);
  pin.release();
  if (corruptMain > 0) throw corruptionError('a record of the bucket "key" fails its checksum or is missing');
  return checksumByScan(backend, { ...request, crc }, bounds.end);
}
