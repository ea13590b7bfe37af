/** Writes a WAL that etcd can start from: a single segment that continues from the state in the database. */
import { closeSync, fsyncSync, mkdirSync, openSync, writeSync } from "node:fs";
import { join } from "node:path";
import { syncPath, type EntryBatch } from "../../platform/base/index.js";
import { crc32c } from "../../platform/native/index.js";
import {
  encodeMetadata,
  encodeRaftEntry,
  encodeRaftHardState,
  encodeWalRecord,
  encodeWalSnapshot,
  type HardState,
  type SnapshotMark,
} from "../../proto/index.js";
import { frameBytes, RecordType } from "./segments.js";

const writeBytes = 1 << 20;

export interface EtcdLogContent {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The snapshot position that the database corresponds to. */
  readonly mark: SnapshotMark;
  readonly hardState: HardState;
  /** The Raft entries that follow the snapshot position (`mark`), without gaps. */
  readonly batches: readonly EntryBatch[];
}

/** Creates the WAL directory and its single segment file. Both are durable when this returns. */
export function writeEtcdLog(dir: string, content: EtcdLogContent): void {
  const { memberId, clusterId, mark, hardState, batches } = content;
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  const writer = new SegmentWriter(join(dir, `${hex(0)}-${hex(mark.index)}.wal`));
  try {
    writer.record(RecordType.Crc);
    writer.record(RecordType.Metadata, encodeMetadata({ NodeID: memberId, ClusterID: clusterId }));
    writer.record(RecordType.Snapshot, encodeWalSnapshot(mark));
    for (const batch of batches) writer.entries(batch);
    writer.record(RecordType.State, encodeRaftHardState(hardState));
    writer.finish();
  } finally {
    writer.close();
  }
  syncPath(dir);
}

const hex = (value: number): string => value.toString(16).padStart(16, "0");

class SegmentWriter {
  readonly #fd: number;
  #crc = 0;
  #parts: Uint8Array[] = [];
  #length = 0;

  constructor(path: string) {
    this.#fd = openSync(path, "wx", 0o600);
  }

  entries(batch: EntryBatch): void {
    for (let index = batch.firstIndex; index <= batch.lastIndex; index++) {
      const Data = batch.dataOf(index);
      const entry = { Type: batch.typeOf(index), Term: batch.term, Index: index };
      this.record(RecordType.Entry, encodeRaftEntry(Data.length === 0 ? entry : { ...entry, Data }));
    }
  }

  record(type: number, data?: Uint8Array): void {
    if (data !== undefined) this.#crc = crc32c(this.#crc, data) >>> 0;
    const record = encodeWalRecord({ type, crc: this.#crc, data });
    const padding = -record.length & 7;
    const frame = Buffer.alloc(frameBytes + record.length + padding);
    frame.writeUInt32LE(record.length);
    if (padding > 0) frame[frameBytes - 1] = 0x80 | padding;
    frame.set(record, frameBytes);
    this.#parts.push(frame);
    this.#length += frame.length;
    if (this.#length >= writeBytes) this.#write();
  }

  finish(): void {
    this.#write();
    fsyncSync(this.#fd);
  }

  close(): void {
    closeSync(this.#fd);
  }

  #write(): void {
    const bytes = Buffer.concat(this.#parts);
    for (let at = 0; at < bytes.length;) at += writeSync(this.#fd, bytes, at);
    this.#parts = [];
    this.#length = 0;
  }
}
