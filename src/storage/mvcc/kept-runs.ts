/**
 * What a compaction remembers of the records that it keeps: they are divided into short runs of consecutive records,
 * each with its CRC and length. CRCs combine, so the next compaction can hash a run without reading it, unless it
 * removes one of its records. The runs are only in memory, and take about a byte per record.
 */
import type { ScanPosition } from "../backend/index.js";
import { BitSet } from "./bit-set.js";
import { combineCrcs } from "./crc-combine.js";
import { WordList } from "./word-list.js";

/** Limits of a run with several records, and so of what a compaction reads in order to remove one. */
const runRecordsMax = 32;
const runBytesMax = 128 << 10;

const two32 = 4294967296;
/* The words of a run. The first three are the revision of its first record. */
const mainLowAt = 0;
const mainHighAt = 1;
const subAt = 2;
const recordsAt = 3;
const bytesAt = 4;
const crcAt = 5;
const runWords = 6;

export class KeptRuns {
  /** Revision of the compaction that kept these records, or −1 if there is none. */
  readonly revision: number;
  readonly #runs = new WordList();
  /** The runs from which the next compaction removes a record. */
  readonly changed = new BitSet();
  /** Number of records that are not tombstones. */
  puts = 0;

  constructor(revision: number) {
    this.revision = revision;
  }

  get size(): number {
    return this.#runs.length / runWords;
  }

  records(run: number): number {
    return this.#word(run, recordsAt);
  }
  /** Returns the total length of the run's keys and values. */
  bytes(run: number): number {
    return this.#word(run, bytesAt);
  }
  crc(run: number): number {
    return this.#word(run, crcAt);
  }
  start(run: number): ScanPosition {
    return { main: this.#main(run), sub: this.#word(run, subAt) };
  }

  startsAfter(run: number, main: number, sub: number): boolean {
    const first = this.#main(run);
    return first > main || (first === main && this.#word(run, subAt) > sub);
  }

  /** Appends consecutive records, the first of which has the given revision. */
  append(main: number, sub: number, records: number, bytes: number, crc: number): void {
    const last = this.size - 1;
    const fits = last >= 0 && this.records(last) + records <= runRecordsMax && this.bytes(last) + bytes <= runBytesMax;
    const at = fits ? last * runWords : this.#runs.allocate(runWords);
    const { words } = this.#runs;
    if (!fits) {
      words[at + mainLowAt] = main % two32;
      words[at + mainHighAt] = Math.floor(main / two32);
      words[at + subAt] = sub;
    }
    words[at + crcAt] = fits ? combineCrcs(words[at + crcAt]!, crc, bytes) : crc;
    words[at + recordsAt]! += records;
    words[at + bytesAt]! += bytes;
  }

  /** Marks the run that holds a record as changed. */
  markChanged(main: number, sub: number): void {
    let [low, high] = [0, this.size];
    while (high - low > 1) {
      const middle = (low + high) >>> 1;
      if (this.startsAfter(middle, main, sub)) high = middle;
      else low = middle;
    }
    this.changed.add(low);
  }

  #main(run: number): number {
    return this.#word(run, mainLowAt) + this.#word(run, mainHighAt) * two32;
  }

  #word(run: number, at: number): number {
    return this.#runs.words[run * runWords + at]!;
  }
}
