/**
 * Evenly spaced samples of the stored records, old revisions and tombstones included. The samples depend only on the
 * records, and not on when or in how many steps those were read.
 */
import { latin1Of, SeededPrng } from "../../platform/base/index.js";
import type { RecordSummary } from "../../platform/native/index.js";
import { emptyRecordView, recordOverheadBytes, type Backend, type ScanPosition } from "../../storage/backend/index.js";
import { KeyValueReader } from "../../storage/mvcc/index.js";

const samplesPerQuota = 2048;
/** At this number, every second sample is dropped. Only a compressed database has that many. */
const samplesMax = 4 * samplesPerQuota;
const keyBytesMax = 512;

/** A record that stands for a fixed number of stored bytes. A large record appears several times. */
export interface Sample {
  readonly key: string;
  readonly revision: number;
  /** The revision that created the key, or null for a tombstone. */
  readonly createRevision: number | null;
}

export class RecordSamples {
  readonly #backend: Backend;
  readonly #prng = new SeededPrng(0);
  #nextSampleAtBytes = 0;
  /** The first record that has not been added. */
  readonly position: ScanPosition = { main: 0, sub: 0 };
  /** In revision order. */
  samples: Sample[] = [];
  bytesPerSample: number;
  /** Size of the records that have been added, counted like `BackendSizes.packed`. */
  bytes = 0;

  constructor(backend: Backend, quotaBytes: number) {
    this.#backend = backend;
    this.bytesPerSample = quotaBytes / samplesPerQuota;
  }

  add(record: RecordSummary): void {
    this.bytes += recordOverheadBytes + record.valueBytes;
    if (this.bytes <= this.#nextSampleAtBytes) return;
    const sample = this.#read(record);
    if (sample === null) return;
    while (this.bytes > this.#nextSampleAtBytes) {
      if (this.samples.push(sample) === samplesMax) {
        this.samples = this.samples.filter((_, i) => i % 2 === 0);
        this.bytesPerSample *= 2;
      }
      // A fixed distance could always hit the same one of several clients that take turns.
      this.#nextSampleAtBytes = (this.samples.length + this.#prng.uint32() / 2 ** 32) * this.bytesPerSample;
    }
  }

  /** Returns null if a compaction has just removed the record. */
  #read({ main, sub, tombstone }: RecordSummary): Sample | null {
    const [view, reader] = [emptyRecordView(), new KeyValueReader()];
    if (!this.#backend.readRecord(main, sub, tombstone, view)) return null;
    reader.readView(view);
    const key = latin1Of(view.bytes.subarray(reader.keyStart, Math.min(reader.keyEnd, reader.keyStart + keyBytesMax)));
    return { key, revision: main, createRevision: tombstone ? null : reader.createRevision };
  }
}
