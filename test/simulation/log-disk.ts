/**
 * Simulates the disk under a member's WAL: which sectors are stored, and how they are read back. Batches have the same
 * checks as real ones (native/core/src/wal): CRCs that cover the whole batch, including its position, and that are
 * chained to the previous batch. A torn last batch is therefore distinguished from corruption by the same rule.
 *
 * Invariants: data made durable by `sync` persists unless a fault corrupts it. Of data that was written but not synced,
 * a random subset of sectors survives a crash.
 */
import { copyOf } from "../../src/platform/base/index.js";
import { crc32c } from "../../src/platform/native/index.js";
import { WalCorruptError } from "../../src/storage/wal/index.js";
import type { Random } from "./random.js";
import { LogState, readRecords, sliceEntries, type EntriesRecord, type LogRecord } from "./log-records.js";
import type { DurableLog } from "./message-durability.js";

/** Much smaller than a real sector, so that the simulation's small batches span several and a crash can tear them. */
const sectorBytes = 64;
const headBytes = 32;
const magic = 0x5774_4531;
const segmentName = "0000000000000001-00000001.seg";
/** Released batches are dropped once there are at least this many. */
const droppedMin = 64;

/** A batch's position: its first sector, its sequence number and the CRC of the previous batch. */
interface BatchPosition {
  readonly sector: number;
  readonly number: number;
  readonly crc: number;
}

interface Batch {
  readonly sector: number;
  readonly sectors: number;
  /** The highest entry index in the batch, or 0 if it has no entries. */
  readonly maxIndex: number;
}

interface UnsyncedBatch {
  /** The sector at which the batch is stored. It differs from the intended one if the write is misdirected. */
  readonly sector: number;
  readonly bytes: Uint8Array;
  readonly records: readonly LogRecord[];
  readonly misdirected: boolean;
}

/** The result of reading one batch. */
type ReadResult =
  | { readonly kind: "batch"; readonly records: readonly LogRecord[]; readonly next: BatchPosition }
  | { readonly kind: "end" }
  /** Some of the batch's sectors were never written. `sectors` is its length, or null if the header is missing. */
  | { readonly kind: "torn"; readonly sectors: number | null }
  | { readonly kind: "damaged"; readonly reason: string };

/** The result of recovering the WAL. */
interface Recovered {
  readonly metadata: Uint8Array;
  readonly state: LogState;
  /** Whether a torn last batch was truncated. */
  readonly truncated: boolean;
}

export class LogDisk implements DurableLog {
  /** Cluster and member ID, once durable. */
  metadata: Uint8Array | null = null;
  /** The state that a correct reader would recover, ignoring injected corruption. */
  durable = new LogState();
  /**
   * The term of each durable entry, by index. Includes released entries, and is updated when entries are overwritten.
   */
  readonly terms: number[] = [];
  /** Entries up to this index were installed from a snapshot. */
  installedIndex = 0;
  /** If true, the next batch overwrites an earlier one. */
  misdirectNext = false;
  /** Whether the stored sectors differ from what was written, in which case recovery must fail. */
  isCorrupt = false;
  /** Entries that were durable and have been overwritten, as "index:term". */
  readonly #replaced = new Set<string>();
  readonly #sectors = new Map<number, Uint8Array>();
  #batches: Batch[] = [];
  /** The state before the first retained batch. `#first` is that batch's position. */
  #head = new LogState();
  #first: BatchPosition = { sector: 0, number: 0, crc: 0 };
  #next: BatchPosition = this.#first;
  #unsynced: UnsyncedBatch | null = null;
  /** Sectors before this one have been synced. */
  #syncedEnd = 0;

  /** Returns a copy of a disk that has no write in flight. */
  copy(): LogDisk {
    const { metadata, installedIndex } = this;
    const copy = Object.assign(new LogDisk(), { metadata, installedIndex, durable: this.durable.clone() });
    for (const [index, term] of this.terms.entries()) copy.terms[index] = term;
    for (const [sector, bytes] of this.#sectors) copy.#sectors.set(sector, copyOf(bytes));
    [copy.#batches, copy.#head] = [[...this.#batches], this.#head.clone()];
    [copy.#first, copy.#next, copy.#syncedEnd] = [this.#first, this.#next, this.#syncedEnd];
    return copy;
  }

  /** Writes one batch of complete records without making it durable. Returns whether the write was misdirected. */
  write(records: Uint8Array, random: Random): "in its place" | "misdirected" {
    if (this.#unsynced !== null) throw new Error("simulated WAL: write while another batch is in flight");
    const bytes = encodeBatch(records, this.#next);
    const read = readRecords(records, records.length);
    const sector = this.#misdirected(random) ?? this.#next.sector;
    this.#unsynced = { sector, bytes, records: read, misdirected: sector !== this.#next.sector };
    const sectors = bytes.length / sectorBytes;
    const maxIndex = Math.max(0, ...read.map((record) => (record.kind === "entries" ? record.entries.lastIndex : 0)));
    this.#batches.push({ sector: this.#next.sector, sectors, maxIndex });
    this.#next = { sector: this.#next.sector + sectors, number: this.#next.number + 1, crc: bodyCrcOf(bytes) };
    return this.#unsynced.misdirected ? "misdirected" : "in its place";
  }

  #misdirected(random: Random): number | null {
    if (!this.misdirectNext || this.#batches.length < 2) return null;
    this.misdirectNext = false;
    return this.#batches[random.below(this.#batches.length)]!.sector;
  }

  /** Makes the last written batch durable. */
  sync(): void {
    const written = this.#unsynced;
    if (written === null) return;
    this.#unsynced = null;
    for (let i = 0; i < written.bytes.length / sectorBytes; i++) this.#put(written, i);
    this.#syncedEnd = this.#next.sector;
    this.#markDurable(written.records);
  }

  #put({ sector, bytes, misdirected }: UnsyncedBatch, i: number): void {
    if (misdirected) this.isCorrupt = true;
    this.#sectors.set(sector + i, copyOf(bytes, i * sectorBytes, (i + 1) * sectorBytes));
  }

  #markDurable(records: readonly LogRecord[]): void {
    for (const record of records) {
      this.durable.apply(record);
      if (record.kind === "entries") {
        const { firstIndex, lastIndex, term } = record.entries;
        this.#replaceFrom(Math.max(firstIndex, this.installedIndex + 1));
        for (let i = firstIndex; i <= lastIndex; i++) this.terms[i] = term;
      } else if (record.kind === "mark" && record.mark.install) {
        this.installedIndex = record.mark.index;
        this.#replaceFrom(record.mark.index);
        this.terms[record.mark.index] = record.mark.term;
      }
    }
  }

  #replaceFrom(index: number): void {
    for (let i = index; i < this.terms.length; i++) this.#replaced.add(`${i}:${this.terms[i]}`);
    this.terms.length = index;
  }

  get hardState(): DurableLog["hardState"] {
    return this.durable.hardState ?? { term: 0, vote: 0n };
  }

  get lastIndex(): number {
    return this.durable.lastIndex;
  }

  hasHeld(index: number, term: number): boolean {
    return this.holds(index, term) || this.#replaced.has(`${index}:${term}`);
  }

  /** Returns whether entry `index` of `term` is durable on this disk, or is covered by a snapshot. */
  holds(index: number, term: number): boolean {
    return index < this.installedIndex || this.terms[index] === term;
  }

  /**
   * Simulates a power failure, in which a random subset of the unsynced sectors survives. Returns what became of the
   * batch.
   */
  crash(random: Random): "nothing" | "lost" | "torn" | "whole" {
    const written = this.#unsynced;
    this.#unsynced = null;
    if (written === null) return "nothing";
    const sectors = written.bytes.length / sectorBytes;
    const how = random.below(4);
    let kept = 0;
    for (let i = 0; i < sectors; i++) {
      if (how === 0 || (how > 1 && random.below(2) === 0)) continue;
      this.#put(written, i);
      kept++;
    }
    // Every sector survived, so recovery will find the batch and it counts as durable.
    if (kept === sectors) this.#markDurable(written.records);
    return kept === 0 ? "lost" : kept === sectors ? "whole" : "torn";
  }

  /** Flips one bit of durable data. Returns false if there is none yet. */
  flipBit(random: Random): boolean {
    const sectors = [...this.#sectors.keys()].filter((sector) => sector < this.#syncedEnd);
    if (sectors.length === 0) return false;
    this.#sectors.get(random.pick(sectors))![random.below(sectorBytes)]! ^= 1 << random.below(8);
    this.isCorrupt = true;
    return true;
  }

  /**
   * Returns entries of `term` from `first` on, up to `last` or the end of the batch with which they reach `bytes`.
   * Returns null if a batch is corrupt, or the entries are missing.
   */
  readEntries(first: number, last: number, term: number, bytes: number): EntriesRecord[] | null {
    const result: EntriesRecord[] = [];
    const start = this.#batches.find(({ maxIndex }) => maxIndex >= first);
    const head = start && this.#sectors.get(start.sector);
    if (start === undefined || head === undefined) return null;
    // The real WAL does not know the chain in the middle of a segment either.
    const view = new DataView(head.buffer);
    let place = { sector: start.sector, number: view.getUint32(20, true), crc: view.getUint32(16, true) };
    for (let next = first, size = 0; next <= last && size < bytes;) {
      const found = this.#read(place);
      if (found.kind !== "batch") return null;
      for (const record of found.records) {
        if (record.kind !== "entries" || record.entries.term !== term) continue;
        const end = Math.min(last, record.entries.lastIndex);
        if (next < record.entries.firstIndex || next > end) continue;
        result.push(sliceEntries(record.entries, next, end));
        size += result.at(-1)!.bytes.length;
        next = end + 1;
      }
      place = found.next;
    }
    return result;
  }

  /** Releases entries up to `index`. Entries after the newest snapshot mark are always kept. */
  release(index: number): void {
    const until = Math.min(index, this.durable.mark?.index ?? 0);
    const kept = this.#batches.findIndex(({ maxIndex }) => maxIndex > until);
    const count = Math.min(kept === -1 ? this.#batches.length : kept, this.#batches.length - 2);
    if (count >= droppedMin && this.#unsynced === null) this.#drop(count);
  }

  /** Drops the first `count` batches and folds their state into `#head`. */
  #drop(count: number): void {
    for (const { sector, sectors } of this.#batches.splice(0, count)) {
      const found = this.#read(this.#first);
      // A real WAL never notices corruption in released data, nor does it need to. Here, stop so that the chain stays
      // intact.
      if (found.kind !== "batch") return;
      for (const record of found.records) if (record.kind === "hardState") this.#head.apply(record);
      this.#first = found.next;
      for (let i = 0; i < sectors; i++) this.#sectors.delete(sector + i);
    }
    this.#head.mark = this.durable.mark;
  }

  /** Reads the whole WAL and truncates a torn last batch. Throws `WalCorruptError` on corruption. */
  recover(): Recovered {
    if (this.metadata === null) throw new Error("simulated WAL: not created");
    const state = this.#head.clone();
    const batches: Batch[] = [];
    let place = this.#first;
    let truncated = false;
    for (;;) {
      const found = this.#read(place);
      if (found.kind === "damaged") throw corrupt(place.sector, found.reason);
      if (found.kind === "end") break;
      if (found.kind === "torn") {
        this.#truncate(place, found.sectors);
        truncated = true;
        break;
      }
      let maxIndex = 0;
      for (const record of found.records) {
        state.apply(record);
        if (record.kind === "entries") maxIndex = Math.max(maxIndex, record.entries.lastIndex);
      }
      batches.push({ sector: place.sector, sectors: found.next.sector - place.sector, maxIndex });
      place = found.next;
    }
    this.#batches = batches;
    this.#next = place;
    this.#syncedEnd = place.sector;
    return { metadata: this.metadata, state, truncated };
  }

  #read(place: BatchPosition): ReadResult {
    const head = this.#sectors.get(place.sector);
    if (head === undefined) {
      return [...this.#sectors.keys()].some((sector) => sector >= place.sector)
        ? { kind: "torn", sectors: null }
        : { kind: "end" };
    }
    const view = new DataView(head.buffer);
    if (!isHead(head, place)) return { kind: "damaged", reason: "invalid batch header" };
    const bodyLength = view.getUint32(8, true);
    const sectors = Math.ceil((headBytes + bodyLength) / sectorBytes);
    const bytes = new Uint8Array(sectors * sectorBytes);
    for (let i = 0; i < sectors; i++) {
      const sector = this.#sectors.get(place.sector + i);
      if (sector === undefined) return { kind: "torn", sectors };
      bytes.set(sector, i * sectorBytes);
    }
    const crc = view.getUint32(12, true);
    if (crc32c(0, bytes.subarray(headBytes)) !== crc) return { kind: "damaged", reason: "batch CRC" };
    const records = readRecords(bytes.subarray(headBytes, headBytes + bodyLength), bodyLength);
    return { kind: "batch", records, next: { sector: place.sector + sectors, number: place.number + 1, crc } };
  }

  /** Truncates a torn batch at `place`. Throws if any data follows it, since only the last batch can be torn. */
  #truncate(place: BatchPosition, sectors: number | null): void {
    const remaining = [...this.#sectors.keys()].filter((sector) => sector >= place.sector);
    const follows = remaining.some((sector) =>
      sectors === null ? isHeadAnywhere(this.#sectors.get(sector)!, sector) : sector >= place.sector + sectors,
    );
    if (follows) throw corrupt(place.sector, "data follows a torn batch");
    for (const sector of remaining) this.#sectors.delete(sector);
  }
}

function corrupt(sector: number, reason: string): WalCorruptError {
  const offset = sector * sectorBytes;
  const message = `wal: ${segmentName} is corrupt at ${offset}: ${reason}`;
  return new WalCorruptError(message, { segment: segmentName, offset, reason });
}

/**
 * Encodes a batch. Its header holds, in order: the header CRC, the magic number, the body's length and CRC, the
 * previous batch's CRC, the sequence number and the sector.
 */
function encodeBatch(records: Uint8Array, { sector, number, crc }: BatchPosition): Uint8Array {
  const length = Math.ceil((headBytes + records.length) / sectorBytes) * sectorBytes;
  const bytes = new Uint8Array(length).fill(0xff);
  bytes.set(records, headBytes);
  const view = new DataView(bytes.buffer);
  view.setUint32(4, magic, true);
  view.setUint32(8, records.length, true);
  view.setUint32(12, crc32c(0, bytes.subarray(headBytes)), true);
  view.setUint32(16, crc, true);
  view.setUint32(20, number, true);
  view.setFloat64(24, sector, true);
  view.setUint32(0, crc32c(0, bytes.subarray(4, headBytes)), true);
  return bytes;
}

function bodyCrcOf(batch: Uint8Array): number {
  return new DataView(batch.buffer).getUint32(12, true);
}

/** Returns whether the sector holds a valid header of any batch that was meant for sector `at`. */
function isHeadAnywhere(sector: Uint8Array, at: number): boolean {
  const view = new DataView(sector.buffer);
  return view.getUint32(0, true) === crc32c(0, sector.subarray(4, headBytes)) && view.getFloat64(24, true) === at;
}

/** Returns whether the sector holds the header of exactly the batch expected at `place`. */
function isHead(sector: Uint8Array, place: BatchPosition): boolean {
  const view = new DataView(sector.buffer);
  const follows = view.getUint32(16, true) === place.crc && view.getUint32(20, true) === place.number;
  return view.getUint32(4, true) === magic && follows && isHeadAnywhere(sector, place.sector);
}
