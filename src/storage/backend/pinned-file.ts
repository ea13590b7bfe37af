/**
 * Reads the LMDB file as of one commit, to send it to a peer that will open it without conversion. A read transaction
 * keeps that commit's pages unchanged. Other pages may change while they are read, but are unreachable from that
 * commit. Only the meta pages could refer to later commits, so they are replaced with a copy taken at the start.
 */
import { closeSync, openSync, readSync } from "node:fs";
import { copyOf } from "../../platform/base/index.js";

// Field offsets within a meta page; see lmdb-file.ts.
const metaAt = 24;
const pageSizeAt = 48;
const flagsAt = 52;
const lastPageAt = 144;
const transactionAt = 152;
const metaEnd = 160;
/** Meta page flag: the transaction may not have been flushed yet. */
const overlappingSync = 0x1000;
/** Size of both meta pages at the largest page size. */
const headBytesMax = 2 * 65_536;

export class PinnedFile {
  readonly bytes: number;
  readonly #fd: number;
  readonly #head: Uint8Array;

  private constructor(fd: number, head: Uint8Array) {
    const view = viewOf(head);
    this.#fd = fd;
    this.#head = head;
    this.bytes = (Number(view.getBigUint64(lastPageAt, true)) + 1) * view.getUint32(pageSizeAt, true);
  }

  /** Opens the file at `path` as of the newest commit. `pin` must start a read transaction at that commit. */
  static open<Read extends { release(): void }>(path: string, pin: () => Read): { file: PinnedFile; read: Read } {
    const fd = openSync(path, "r");
    for (;;) {
      const head = readHead(fd);
      const read = pin();
      if (Buffer.compare(head, readHead(fd)) === 0) return { file: new PinnedFile(fd, unifyMetaPages(head)), read };
      // A commit happened in between, so retry.
      read.release();
    }
  }

  /** Yields the whole file in chunks of `chunkBytes`. The caller owns each chunk. */
  *chunks(chunkBytes: number): Generator<Uint8Array<ArrayBuffer>, void> {
    for (let at = 0; at < this.bytes; at += chunkBytes) {
      const chunk = new Uint8Array(Math.min(chunkBytes, this.bytes - at));
      // Pages that were allocated and freed without being written may lie past the end of the file. They stay zero.
      for (let done = 0, count = -1; done < chunk.length && count !== 0; done += count)
        count = readSync(this.#fd, chunk, done, chunk.length - done, at + done);
      if (at < this.#head.length) chunk.set(this.#head.subarray(at, at + chunk.length));
      yield chunk;
    }
  }

  close(): void {
    closeSync(this.#fd);
  }
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Reads the two meta pages. */
function readHead(fd: number): Uint8Array {
  const bytes = new Uint8Array(headBytesMax);
  readSync(fd, bytes, 0, bytes.length, 0);
  return bytes.subarray(0, 2 * viewOf(bytes).getUint32(pageSizeAt, true));
}

/**
 * Rewrites both meta pages, and the flushed meta page in the second half of the first, to describe the newest commit.
 */
function unifyMetaPages(head: Uint8Array): Uint8Array {
  const view = viewOf(head);
  const second = head.length / 2;
  const isSecond = view.getBigUint64(second + transactionAt, true) > view.getBigUint64(transactionAt, true);
  const from = isSecond ? second : 0;
  view.setUint16(from + flagsAt, view.getUint16(from + flagsAt, true) & ~overlappingSync, true);
  const meta = copyOf(head, from + metaAt, from + metaEnd);
  for (const page of [0, second / 2, second]) head.set(meta, page + metaAt);
  return head;
}
