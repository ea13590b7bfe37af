/**
 * A checkpoint of the key index: a file beside the database, from which a start has the index without reading all
 * records. It reads those that have come since.
 *
 * No start takes one that is not true, whatever has become of either file. A checkpoint says which records it was made
 * of: all up to its revision, by their number and the sum of their checksums. A database says the same of all that it
 * holds, with each transaction, and is checked against that before it is opened. Once the records after the revision
 * have been read it is therefore known whether those before are still the same, and nothing is served before that:
 *  - Another database, one restored or converted, an older copy of the same: it holds other records.
 *  - A compaction since: records are missing. (One that has only begun has removed none. It begins anew after a start,
 *    and drops from the index what that still has.)
 *  - A defragmentation, or another member's snapshot, that has left the same records: the index is the same, too.
 *  - A crash while it was written: it takes its name once it is whole, and its length and checksums tell the rest.
 * What does not fit is removed before the member writes anything, so that it cannot come to fit later.
 *
 * The keys of leases are noted while entries are applied, and may be newer than the revision. The records after it put
 * them right, so the database must have come as far as they have: to the entry `consistentIndex`.
 *
 * Layout: the head, a few doubles; the index's image (`key-index-image.ts`); the attached keys, each with its lease's
 * two halves, its length, and its bytes. The last two come in pieces, each behind its length and checksum, and end with
 * an empty one. All in this machine's byte order.
 */
import { closeSync, existsSync, fstatSync, openSync, readSync, renameSync, rmSync } from "node:fs";
import { open, type FileHandle } from "node:fs/promises";
import type { RecordsDigest } from "../backend/index.js";
import type { HistoryOptions, KeyLeases } from "./contract.js";
import { KeyIndexLoader } from "./key-index-image.js";
import { LivenessLog } from "./key-index-liveness-log.js";
import { KeyIndex } from "./key-index.js";
import { WordList } from "./word-list.js";

/** To be raised with every change of what is written here or in an image. */
const formatVersion = 2;
/** The checksum stands behind the numbers. */
const headNumbers = 6;
const headBytes = 8 * headNumbers + 8;
const chunkHeadBytes = 8;
const leaseWords = 3;
/** Of attached keys in a piece: well below a millisecond. */
const attachedKeysPerChunk = 1_000;
const unfinishedSuffix = ".new";

type HeadNumbers = readonly [number, number, number, number, number, number];
type Crc32c = HistoryOptions["crc32c"];

/** Why a start cannot use a checkpoint. */
export class CheckpointError extends Error {
  override readonly name = "CheckpointError";
}

/** What a checkpoint is of. */
interface CheckpointState {
  readonly revision: number;
  /** Of all records up to the revision. */
  readonly records: RecordsDigest;
}

/** Removes a checkpoint, and what is left of one that was not finished. */
export function removeCheckpoint(path: string): void {
  rmSync(path, { force: true });
  rmSync(path + unfinishedSuffix, { force: true });
}

/** Writes one. */
export class CheckpointWriter {
  readonly #path: string;
  readonly #file: FileHandle;
  readonly #crc32c: Crc32c;
  #crc = 0;
  #flushedBytes = 0;
  bytes = headBytes;

  static async begin(path: string, crc32c: Crc32c): Promise<CheckpointWriter> {
    const file = await open(path + unfinishedSuffix, "w", 0o600);
    await file.writeFile(new Uint8Array(headBytes));
    return new CheckpointWriter(path, file, crc32c);
  }

  private constructor(path: string, file: FileHandle, crc32c: Crc32c) {
    this.#path = path;
    this.#file = file;
    this.#crc32c = crc32c;
  }

  /** Adds a piece of the part, which must stay as it is until this resolves. */
  async add(chunk: Uint8Array): Promise<void> {
    if (chunk.length > 0) await this.#add(chunk);
  }

  endPart(): Promise<void> {
    return this.#add(new Uint8Array(0));
  }

  async #add(chunk: Uint8Array): Promise<void> {
    this.#crc = this.#crc32c(this.#crc, chunk);
    await this.#file.writeFile(new Uint8Array(Uint32Array.of(chunk.length, this.#crc).buffer));
    await this.#file.writeFile(chunk);
    this.bytes += chunkHeadBytes + chunk.length;
  }

  /** Resolves when the disk has what was added. */
  async flush(): Promise<void> {
    this.#flushedBytes = this.bytes;
    await this.#file.datasync();
  }
  get unflushedBytes(): number {
    return this.bytes - this.#flushedBytes;
  }

  /** Takes the place of the former one. The database must have come to the entry `consistentIndex` on the disk. */
  async end({ revision, records }: CheckpointState, consistentIndex: number): Promise<void> {
    const head = Float64Array.of(formatVersion, revision, consistentIndex, records.count, records.sum, this.bytes, 0);
    head[headNumbers] = crcOfHead(head, this.#crc32c);
    await this.#file.write(head, 0, headBytes, 0);
    await this.#file.close();
    renameSync(this.#path + unfinishedSuffix, this.#path);
  }

  /** Leaves the former one where it is. */
  async abandon(): Promise<void> {
    // In this order its blocks are freed on another thread.
    rmSync(this.#path + unfinishedSuffix, { force: true });
    await this.#file.close();
  }
}

/** Reads one. */
export class IndexCheckpoint implements CheckpointState {
  readonly path: string;
  readonly revision: number;
  readonly records: RecordsDigest;
  readonly consistentIndex: number;
  /** What `load` has read. */
  readonly index = new KeyIndex();
  readonly #fd: number;
  readonly #crc32c: Crc32c;
  #buffer = new Uint8Array(1 << 20);
  #crc = 0;
  /** Bytes not yet read. */
  #left: number;

  /** Null: there is none. Throws CheckpointError when it is not whole, or of another version. */
  static open(path: string, crc32c: Crc32c): IndexCheckpoint | null {
    rmSync(path + unfinishedSuffix, { force: true });
    if (!existsSync(path)) return null;
    const fd = openSync(path, "r");
    try {
      return new IndexCheckpoint(path, fd, crc32c);
    } catch (error) {
      closeSync(fd);
      throw error;
    }
  }

  private constructor(path: string, fd: number, crc32c: Crc32c) {
    const head = new Float64Array(headBytes / 8);
    readSync(fd, head, 0, headBytes, null);
    const [version, revision, consistentIndex, count, sum, bytes] = head as unknown as HeadNumbers;
    if (head[headNumbers] !== crcOfHead(head, crc32c)) throw new CheckpointError("its header is corrupt");
    if (version !== formatVersion) throw new CheckpointError(`it has unsupported format version ${version}`);
    if (fstatSync(fd).size !== bytes) throw new CheckpointError("it is truncated");
    this.path = path;
    this.revision = revision;
    this.consistentIndex = consistentIndex;
    this.records = { count, sum };
    this.#left = bytes - headBytes;
    this.#fd = fd;
    this.#crc32c = crc32c;
  }

  /** Reads the keys, in slices. Nothing need be open for that. */
  async load(yieldNow: () => Promise<void>): Promise<void> {
    const loader = new KeyIndexLoader(this.index);
    for (const chunk of this.#readPart()) {
      loader.add(chunk);
      await yieldNow();
    }
    loader.end();
    this.index.livenessLog = new LivenessLog(this.revision);
  }

  /** Then says which of them have which lease. */
  async attach(keyLeases: KeyLeases, yieldNow: () => Promise<void>): Promise<void> {
    for (const chunk of this.#readPart()) {
      attachKeys(chunk, keyLeases);
      await yieldNow();
    }
  }

  close(): void {
    closeSync(this.#fd);
  }

  /** The pieces of the next part; each holds until the next one is asked for. */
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
      const read = readSync(this.#fd, into, at, into.length - at, null);
      if (read === 0) throw new CheckpointError("it is corrupt");
      at += read;
    }
  }
}

/** The attached keys in pieces. Others may be attached and detached meanwhile. */
export function* attachedKeyChunks(keyLeases: KeyLeases): Generator<Uint8Array> {
  const chunk = new WordList();
  let keys = 0;
  for (const { key, low, high } of keyLeases.attached()) {
    const at = chunk.allocate(leaseWords);
    chunk.words.set([low, high, key.length], at);
    chunk.addBytes(key, 0, key.length);
    if (++keys % attachedKeysPerChunk > 0) continue;
    yield chunk.written;
    chunk.clear();
  }
  yield chunk.written;
}

function attachKeys(chunk: Uint8Array, keyLeases: KeyLeases): void {
  const words = new Uint32Array(chunk.buffer, chunk.byteOffset, chunk.length / 4);
  for (let at = 0; at < words.length;) {
    const [low, high, length] = [words[at]!, words[at + 1]!, words[at + 2]!];
    at += leaseWords;
    keyLeases.keyPut(chunk, at * 4, at * 4 + length, low, high);
    at += (length + 3) >>> 2;
  }
}

function crcOfHead(head: Float64Array, crc32c: Crc32c): number {
  return crc32c(0, new Uint8Array(head.buffer, 0, 8 * headNumbers));
}
