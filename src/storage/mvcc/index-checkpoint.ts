/**
 * A checkpoint of the key index: a file next to the database that lets a member start without reading all records. Only
 * the records written after the checkpoint are read.
 *
 * A stale or foreign checkpoint is never used, whatever happened to either file. The checkpoint stores the digest
 * (count and checksum sum) of all records ever written up to its revision, including those since removed. The database
 * stores the same digest with every transaction. So once the newer records have been read, the two digests show whether
 * both files have the same older records, and whether the newer ones are complete. Nothing is served before that. The
 * cases are:
 * - A different, restored or converted database, or an older copy of this one: it holds different records.
 * - A compaction that has removed only older records: the checkpoint is valid. It may hold revisions that can no longer be
 *   read, until the next compaction drops them.
 * - A compaction that has removed newer records: they are missing from the sum.
 * - A defragmentation, or a peer's snapshot, that left the same records: the index is the same, so it is still valid.
 * - A crash while writing: the file is renamed into place only when complete, and its length and checksums catch the
 *   rest.
 *
 * A checkpoint that does not match is removed before the member writes anything, so that it cannot match by accident
 * later.
 *
 * Lease attachments are captured while entries are being applied, so they may be newer than the revision. Replaying the
 * newer records corrects them, which requires the database to have reached the entry `consistentIndex`. Attachments
 * of keys that did not exist at the revision are ignored: replaying their records attaches them, if they still exist.
 *
 * Layout, in native byte order: a header of a few doubles; the index image (`key-index-image.ts`); and the attached
 * keys, each as the two halves of its lease ID, its length and its bytes. The last two parts consist of chunks, each
 * preceded by its length and checksum, and end with an empty chunk.
 */
import type { RecordsDigest } from "../backend/index.js";
import type { HistoryOptions, KeyLeases } from "./contract.js";
import { chunkWords, KeyIndexLoader, stepKeys } from "./key-index-image.js";
import { LivenessLog } from "./key-index-liveness-log.js";
import { KeyIndex } from "./key-index.js";
import { WordList } from "./word-list.js";

/**
 * Version of the key index checkpoint file. Increment on every change to its format or to that of the serialized index
 * (`key-index-image.ts`).
 */
const formatVersion = 3;
/** Number of doubles in the header, not counting the checksum that follows them. */
const headNumbers = 6;
const headBytes = 8 * headNumbers + 8;
const chunkHeadBytes = 8;
const leaseWords = 3;

type HeadNumbers = readonly [number, number, number, number, number, number];
type Crc32c = HistoryOptions["crc32c"];

/** Thrown when a key index checkpoint cannot be used at startup. The message gives the reason. */
export class CheckpointError extends Error {
  override readonly name = "CheckpointError";
}

/** Identifies the state of the store that a key index checkpoint was taken of. */
interface CheckpointState {
  readonly revision: number;
  /** Count and checksum sum of all records that were written up to the revision. */
  readonly records: RecordsDigest;
}

/** The file that holds a member's key index checkpoint. */
export interface CheckpointFile {
  /** Returns whether a checkpoint of this size leaves the disk space that the member needs to accept writes. */
  hasSpaceFor(bytes: number): Promise<boolean>;
  create(): Promise<UnfinishedCheckpoint>;
  /** Opens the last finished checkpoint, or returns null if there is none. Removes any unfinished one. */
  open(): CheckpointSource | null;
  remove(): void;
}

/** A temporary file that replaces the checkpoint once it is complete. */
export interface UnfinishedCheckpoint {
  append(bytes: Uint8Array): Promise<void>;
  sync(): Promise<void>;
  /** Overwrites the start of the file with `head`, and renames the file into place. Neither is synced. */
  finish(head: Uint8Array): Promise<void>;
  abandon(): Promise<void>;
}

/** A checkpoint file that is open for reading. */
export interface CheckpointSource {
  size(): number;
  /** Reads the next bytes and returns their number, which is 0 at the end of the file. */
  read(into: Uint8Array): number;
  close(): void;
}

/** Writes a key index checkpoint to a temporary file and renames it into place. */
export class CheckpointWriter {
  readonly #file: UnfinishedCheckpoint;
  readonly #crc32c: Crc32c;
  #crc = 0;
  #flushedBytes = 0;
  bytes = headBytes;

  static async begin(target: CheckpointFile, crc32c: Crc32c): Promise<CheckpointWriter> {
    const file = await target.create();
    try {
      await file.append(new Uint8Array(headBytes));
    } catch (error) {
      await file.abandon();
      throw error;
    }
    return new CheckpointWriter(file, crc32c);
  }

  private constructor(file: UnfinishedCheckpoint, crc32c: Crc32c) {
    this.#file = file;
    this.#crc32c = crc32c;
  }

  /**
   * Appends a chunk to the current part of the file (the key index, or the keys with leases). The chunk must not change
   * until the promise resolves.
   */
  async add(chunk: Uint8Array): Promise<void> {
    if (chunk.length > 0) await this.#add(chunk);
  }

  endPart(): Promise<void> {
    return this.#add(new Uint8Array(0));
  }

  async #add(chunk: Uint8Array): Promise<void> {
    this.#crc = this.#crc32c(this.#crc, chunk);
    await this.#file.append(Buffer.concat([new Uint8Array(Uint32Array.of(chunk.length, this.#crc).buffer), chunk]));
    this.bytes += chunkHeadBytes + chunk.length;
  }

  /** Resolves when everything added so far is on disk. */
  async flush(): Promise<void> {
    this.#flushedBytes = this.bytes;
    await this.#file.sync();
  }
  get unflushedBytes(): number {
    return this.bytes - this.#flushedBytes;
  }

  /**
   * Completes the key index checkpoint and replaces the previous one. The database must be flushed up to
   * `consistentIndex`.
   */
  async end({ revision, records }: CheckpointState, consistentIndex: number): Promise<void> {
    const head = Float64Array.of(formatVersion, revision, consistentIndex, records.count, records.sum, this.bytes, 0);
    head[headNumbers] = crcOfHead(head, this.#crc32c);
    await this.#file.finish(new Uint8Array(head.buffer));
  }

  /** Discards this unfinished key index checkpoint and keeps the previous one. */
  abandon(): Promise<void> {
    return this.#file.abandon();
  }
}

/** Reads a key index checkpoint: a saved copy of the index that lets a member start without reading all records. */
export class IndexCheckpoint implements CheckpointState {
  readonly file: CheckpointFile;
  readonly revision: number;
  readonly records: RecordsDigest;
  readonly consistentIndex: number;
  /** The index, filled by `load`. */
  readonly index = new KeyIndex();
  readonly #source: CheckpointSource;
  readonly #crc32c: Crc32c;
  #buffer = new Uint8Array(1 << 20);
  #crc = 0;
  /** Bytes not yet read. */
  #left: number;

  /**
   * Opens the key index checkpoint file, or returns null if there is none. Throws `CheckpointError` if it is incomplete
   * or has a different format version.
   */
  static open(file: CheckpointFile, crc32c: Crc32c): IndexCheckpoint | null {
    const source = file.open();
    if (source === null) return null;
    try {
      return new IndexCheckpoint(file, source, crc32c);
    } catch (error) {
      source.close();
      throw error;
    }
  }

  private constructor(file: CheckpointFile, source: CheckpointSource, crc32c: Crc32c) {
    const head = new Float64Array(headBytes / 8);
    source.read(new Uint8Array(head.buffer));
    const [version, revision, consistentIndex, count, sum, bytes] = head as unknown as HeadNumbers;
    if (head[headNumbers] !== crcOfHead(head, crc32c)) throw new CheckpointError("its header is corrupt");
    if (version !== formatVersion) throw new CheckpointError(`it has unsupported format version ${version}`);
    if (source.size() !== bytes) throw new CheckpointError("it is truncated");
    this.file = file;
    this.revision = revision;
    this.consistentIndex = consistentIndex;
    this.records = { count, sum };
    this.#left = bytes - headBytes;
    this.#source = source;
    this.#crc32c = crc32c;
  }

  /** Loads the key index from the file, in time slices. The database does not need to be open. */
  async load(yieldNow: () => Promise<void>): Promise<void> {
    const loader = new KeyIndexLoader(this.index);
    for (const chunk of this.#readPart()) {
      loader.add(chunk);
      await yieldNow();
    }
    loader.end();
    this.index.livenessLog = new LivenessLog(this.revision);
  }

  /** Reports the lease of each key that exists in `index`, which must hold the result of `load`, to `keyLeases`. */
  async attach(index: KeyIndex, keyLeases: KeyLeases, yieldNow: () => Promise<void>): Promise<void> {
    for (const chunk of this.#readPart()) {
      attachKeys(chunk, index, keyLeases);
      await yieldNow();
    }
    // Zeros in place of the chunks read as two empty parts, because the checksum of no data is 0.
    if (this.#left > 0) throw new CheckpointError("it is corrupt");
  }

  close(): void {
    this.#source.close();
  }

  /**
   * Yields the chunks of the file's next part (the key index, then the keys with leases). Each is valid until the next
   * one is requested.
   */
  *#readPart(): Generator<Uint8Array> {
    const head = new Uint32Array(chunkHeadBytes / 4);
    for (;;) {
      this.#read(new Uint8Array(head.buffer));
      const length = head[0]!;
      const crc = head[1]!;
      if (length > this.#left) throw new CheckpointError("it is corrupt");
      if (length > this.#buffer.length) this.#buffer = new Uint8Array(length);
      const chunk = this.#buffer.subarray(0, length);
      this.#read(chunk);
      this.#crc = this.#crc32c(this.#crc, chunk);
      if (this.#crc !== crc) throw new CheckpointError("it is corrupt");
      if (length === 0) return;
      yield chunk;
    }
  }

  #read(into: Uint8Array): void {
    this.#left -= into.length;
    for (let at = 0; at < into.length;) {
      const read = this.#source.read(into.subarray(at));
      if (read === 0) throw new CheckpointError("it is corrupt");
      at += read;
    }
  }
}

/**
 * Serializes the keys that have leases, in chunks. An empty chunk lets the caller yield. Keys may be attached and
 * detached between chunks.
 */
export function* attachedKeyChunks(keyLeases: KeyLeases): Generator<Uint8Array> {
  const chunk = new WordList();
  let keys = 0;
  for (const { bytes, length, low, high } of keyLeases.attached()) {
    const at = chunk.allocate(leaseWords);
    chunk.words[at] = low;
    chunk.words[at + 1] = high;
    chunk.words[at + 2] = length;
    chunk.addBytes(bytes, 0, length);
    if (++keys % stepKeys === 0) yield new Uint8Array(0);
    if (chunk.length < chunkWords) continue;
    yield chunk.written;
    chunk.clear();
  }
  yield chunk.written;
}

function attachKeys(chunk: Uint8Array, index: KeyIndex, keyLeases: KeyLeases): void {
  const words = new Uint32Array(chunk.buffer, chunk.byteOffset, chunk.length / 4);
  for (let at = 0; at < words.length;) {
    const [low, high, length] = [words[at]!, words[at + 1]!, words[at + 2]!];
    at += leaseWords;
    const start = at * 4;
    if (index.get(chunk, start, start + length, Infinity)) keyLeases.keyPut(chunk, start, start + length, low, high);
    at += (length + 3) >>> 2;
  }
}

function crcOfHead(head: Float64Array, crc32c: Crc32c): number {
  return crc32c(0, new Uint8Array(head.buffer, 0, 8 * headNumbers));
}
