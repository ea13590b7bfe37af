/**
 * Reads a bbolt file without trusting it. Every offset and page number is validated before use, and a traversal reads
 * at most as many pages as the file has, so even a corrupt or crafted file cannot cause an endless loop. Corruption is
 * reported as a `BoltError`.
 */
import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { BoltError } from "./errors.js";
import {
  bucketFlag,
  bucketHeaderBytes,
  pageBytesMax,
  pageBytesMin,
  pageHeaderBytes,
  readMeta,
  readPageNumber,
  type Meta,
} from "./format.js";
import { readPageHeader, TreePage, type PageHeader } from "./page.js";

/** Random access to the bytes of a file. */
export interface ByteSource {
  readonly size: number;
  /** Fills `into` starting at offset `at`. The range is within `size`. */
  read(at: number, into: Uint8Array): void;
}

/** Maximum size of a page including its overflow pages. bbolt values are never larger. */
const pageRunBytesMax = 2 ** 31;
/** Maximum readahead for sequential reads, which saves system calls. */
const readAheadBytesMax = 1 << 20;
/** Maximum tree depth. Ten levels would already hold more than any real file. */
const levelsMax = 64;

/** A bucket's header, decoded from its value in the parent bucket. */
interface BucketHeader {
  /** Root page, or 0 if the bucket's only page is stored in `inline`. */
  readonly root: number;
  readonly sequence: bigint;
  readonly inline: Uint8Array | undefined;
}

/** One entry of a bucket. The arrays are views into a page and must not be modified. */
export interface BoltEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** True if the value is the header of a nested bucket. */
  readonly isBucket: boolean;
}

export class BoltFile {
  readonly meta: Meta;
  /** Path of the file, or "" if the source is not a file of its own. */
  readonly path: string;
  readonly #source: ByteSource;
  readonly #close: () => void;
  /** The bytes last read, starting at file offset `#windowAt`. Never overwritten, because pages are views into it. */
  #window = new Uint8Array(0);
  #windowAt = 0;

  /** Opens the file at `path`. Pass `bytes` to use only that prefix, if other data follows the database. */
  static open(path: string, bytes?: number): BoltFile {
    const fd = openSync(path, "r");
    try {
      const { size: fileSize } = fstatSync(fd);
      const size = Math.min(bytes ?? fileSize, fileSize);
      return new BoltFile({ size, read: (at, into) => readFully(fd, at, into) }, () => closeSync(fd), path);
    } catch (error) {
      closeSync(fd);
      throw error;
    }
  }

  /** Throws if neither meta page is valid, or if the file ends before its last page. */
  constructor(source: ByteSource, close: () => void = () => {}, path = "") {
    this.path = path;
    this.#source = source;
    this.#close = close;
    this.meta = newestMeta(source);
    const { highWater, pageBytes, root } = this.meta;
    if (highWater * pageBytes > source.size) {
      throw new BoltError(
        "short",
        `the file has ${source.size} bytes, too few for ${highWater} pages of ${pageBytes} bytes`,
      );
    }
    this.#checkPointer(root, 1);
  }

  /** Closes the source. Nothing may be read afterwards. */
  close(): void {
    this.#close();
  }

  /** Yields the top-level buckets in name order. */
  *buckets(): Generator<{ readonly name: Uint8Array; readonly header: BucketHeader }> {
    for (const { key, value, isBucket } of this.entriesBelow(this.meta.root)) {
      if (!isBucket) throw new BoltError("bucket", "the root bucket contains an entry that is not a bucket");
      yield { name: key, header: readBucketHeader(value) };
    }
  }

  /** Returns the bucket with this name, or undefined if there is none. */
  bucket(name: Uint8Array | string): BucketHeader | undefined {
    const bytes = typeof name === "string" ? Buffer.from(name) : name;
    for (const bucket of this.buckets()) if (Buffer.compare(bucket.name, bytes) === 0) return bucket.header;
    return undefined;
  }

  /** Yields the entries of a bucket in stored order. */
  entries(header: BucketHeader): Generator<BoltEntry> {
    if (header.inline === undefined) return this.entriesBelow(header.root);
    return leafEntries(inlinePage(header.inline));
  }

  /** Yields the entries of the tree rooted at page `root`. */
  *entriesBelow(root: number): Generator<BoltEntry> {
    for (const page of this.#leaves(root, 0, { pages: this.meta.highWater }))
      for (let i = 0; i < page.count; i++) yield entryOf(page, i);
  }

  *#leaves(id: number, level: number, budget: { pages: number }): Generator<TreePage> {
    const { page, header } = this.page(id);
    budget.pages -= 1 + header.overflow;
    if (budget.pages < 0 || level === levelsMax) throw new BoltError("pointer", "the pages of a tree form a cycle");
    if (page.isLeaf) yield page;
    else for (let i = 0; i < page.count; i++) yield* this.#leaves(page.child(i), level + 1, budget);
  }

  /** Reads a branch or leaf page, including its overflow pages. */
  page(id: number): { readonly page: TreePage; readonly header: PageHeader } {
    const header = this.header(id);
    const bytes = this.bytes(id, 1 + header.overflow);
    return { page: new TreePage(bytes, header, `page ${id}`), header };
  }

  /** Reads a page's header, and validates its page number and overflow count. */
  header(id: number): PageHeader {
    this.#checkPointer(id, 1);
    const header = readPageHeader(this.#read(id * this.meta.pageBytes, pageHeaderBytes));
    if (header.id !== id) throw new BoltError("page", `page ${id} identifies itself as page ${header.id}`);
    this.#checkPointer(id, 1 + header.overflow);
    return header;
  }

  /** Reads whole pages. The result must not be modified. */
  bytes(id: number, pages: number): Uint8Array {
    const length = pages * this.meta.pageBytes;
    if (length > pageRunBytesMax) throw new BoltError("page", `page ${id} has ${length} bytes`);
    return this.#read(id * this.meta.pageBytes, length);
  }

  #read(at: number, length: number): Uint8Array {
    const end = this.#windowAt + this.#window.length;
    if (at < this.#windowAt || at + length > end) {
      const isInOrder = at > this.#windowAt && at <= end;
      const ahead = isInOrder ? Math.min(this.#window.length * 2, readAheadBytesMax) : this.meta.pageBytes;
      this.#window = new Uint8Array(Math.min(Math.max(length, ahead), this.#source.size - at));
      this.#windowAt = at;
      this.#source.read(at, this.#window);
    }
    const from = at - this.#windowAt;
    return this.#window.subarray(from, from + length);
  }

  #checkPointer(id: number, pages: number): void {
    if (id < 2 || id + pages > this.meta.highWater) {
      throw new BoltError(
        "pointer",
        `${pages} pages starting at page ${id} are out of bounds: the file has ${this.meta.highWater} pages`,
      );
    }
  }
}

/** Reads a bucket's header from its value. */
export function readBucketHeader(value: Uint8Array): BucketHeader {
  if (value.length < bucketHeaderBytes) throw new BoltError("bucket", `a bucket's header has ${value.length} bytes`);
  const view = new DataView(value.buffer, value.byteOffset, bucketHeaderBytes);
  const root = readPageNumber(view, 0);
  const inline = root === 0 ? value.subarray(bucketHeaderBytes) : undefined;
  return { root, sequence: view.getBigUint64(8, true), inline };
}

/** Parses the inline page stored in a bucket's value. */
export function inlinePage(bytes: Uint8Array): TreePage {
  const page = new TreePage(bytes, readPageHeader(bytes), "an inline page");
  if (!page.isLeaf) throw new BoltError("bucket", "an inline page is not a leaf");
  return page;
}

function* leafEntries(page: TreePage): Generator<BoltEntry> {
  for (let i = 0; i < page.count; i++) yield entryOf(page, i);
}

function entryOf(page: TreePage, i: number): BoltEntry {
  const flags = page.flags(i);
  if (flags > bucketFlag) throw new BoltError("page", `an element has unknown flags ${flags}`);
  return { key: page.key(i), value: page.value(i), isBucket: flags === bucketFlag };
}

/** Returns the valid meta page with the higher transaction ID. Throws if neither is valid. */
function newestMeta(source: ByteSource): Meta {
  const first = metaAt(source, 0);
  const second = first === undefined ? secondMeta(source) : metaAt(source, first.pageBytes);
  const newest = first !== undefined && (second === undefined || first.txid > second.txid) ? first : second;
  if (newest === undefined) throw new BoltError("meta", "the file has no valid meta page");
  return newest;
}

/** Finds the second meta page by trying every page size, which is unknown when the first meta page is invalid. */
function secondMeta(source: ByteSource): Meta | undefined {
  for (let size = pageBytesMin; size <= pageBytesMax; size *= 2) {
    const meta = metaAt(source, size);
    if (meta?.pageBytes === size) return meta;
  }
  return undefined;
}

function metaAt(source: ByteSource, at: number): Meta | undefined {
  const bytes = new Uint8Array(80);
  if (at + bytes.length > source.size) return undefined;
  source.read(at, bytes);
  return readMeta(bytes);
}

function readFully(fd: number, at: number, into: Uint8Array): void {
  for (let done = 0; done < into.length;) {
    const count = readSync(fd, into, done, into.length - done, at + done);
    if (count === 0) throw new BoltError("short", "the file was truncated while it was being read");
    done += count;
  }
}
