/**
 * The environment's file as it was at one commit, for a member that opens it as it is. A read transaction keeps the pages
 * of that state as they are; others may change while they are read, and lead nowhere. Only the meta pages tell of what
 * has come since, so the file has others instead.
 */
import { closeSync, openSync, readSync } from "node:fs";
import { copyOf } from "../../platform/base/index.js";

// Where the fields of a meta page are; see lmdb-file.ts.
const metaAt = 24;
const pageSizeAt = 48;
const flagsAt = 52;
const lastPageAt = 144;
const transactionAt = 152;
const metaEnd = 160;
/** Of a meta page: its transaction may not be on the disk yet. */
const overlappingSync = 0x1000;
/** Both meta pages, however large pages are. */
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

  /** Has `pin` begin a read transaction at the newest commit, and opens the file at `path` as it is there. */
  static open<Read extends { release(): void }>(path: string, pin: () => Read): { file: PinnedFile; read: Read } {
    const fd = openSync(path, "r");
    for (;;) {
      const head = readHead(fd);
      const read = pin();
      if (Buffer.compare(head, readHead(fd)) === 0) return { file: new PinnedFile(fd, unifyMetaPages(head)), read };
      // There was a commit in between.
      read.release();
    }
  }

  /** All of it in pieces of so many bytes, each the receiver's own. */
  *chunks(chunkBytes: number): Generator<Uint8Array<ArrayBuffer>, void> {
    for (let at = 0; at < this.bytes; at += chunkBytes) {
      const chunk = new Uint8Array(Math.min(chunkBytes, this.bytes - at));
      // Pages that were taken and given back may lie behind the end: zeros do for them.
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

/** The two meta pages. */
function readHead(fd: number): Uint8Array {
  const bytes = new Uint8Array(headBytesMax);
  readSync(fd, bytes, 0, bytes.length, 0);
  return bytes.subarray(0, 2 * viewOf(bytes).getUint32(pageSizeAt, true));
}

/** Has the meta pages, and that of the last flush in the first one's second half, all tell of the newest transaction. */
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
