/**
 * Writes a bbolt file sequentially. The first meta page contains the root and the page count, so a sizing pass runs
 * first and each bucket must be readable twice. Memory use does not grow with the file.
 *
 *   const layout = runToCompletion(sizeBuckets(sources));    // or step by step
 *   const output = new PageOutput();
 *   for (const _ of writeBuckets(sources, layout, output, 1 << 20)) {
 *     send(output.bytes.subarray(0, output.length));
 *     output.drop(output.length);
 *   }
 *   send(output.bytes.subarray(0, output.length));           // layout.fileBytes in total
 *
 * Page order: the two meta pages, the free list if it is stored, each bucket's tree in name order, and the root
 * bucket's tree.
 */
import { fail } from "../../platform/base/index.js";
import {
  bucketFlag,
  bucketHeaderBytes,
  inlineBytesMax,
  pageBytes,
  PageFlag,
  pageHeaderBytes,
  writeMeta,
  writePageNumber,
} from "./format.js";
import { PageBuilder } from "./page-builder.js";
import type { PageOutput } from "./page-output.js";
import { TreeSizer } from "./tree-sizer.js";
import { TreeWriter } from "./tree-writer.js";

/** Iterates over the entries of a bucket. The arrays are valid until the next call. */
export interface EntryCursor {
  /** Moves to the next entry; false at the end. */
  next(): boolean;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Lengths of the key and value, for the sizing pass. */
  readonly keyLength: number;
  readonly valueLength: number;
  /** Closes the cursor, whether or not it has reached the end. */
  close(): void;
}

/** A bucket to write. Every call of `open` must yield the same entries, in key order. */
export interface BucketSource {
  readonly name: Uint8Array;
  open(): EntryCursor;
  /** Optionally produces the bucket's pages directly. Its `write` is not used if the bucket is stored inline. */
  readonly tree?: TreeSource | undefined;
}

/** The size of a tree in the file. */
export interface TreeSize {
  readonly entries: number;
  readonly pages: number;
  /** Number of pages that the root occupies. The root is written last. */
  readonly rootPages: number;
  /** Size of the tree's only leaf page in bytes, or Infinity if it has several. */
  readonly leafBytes: number;
}

/**
 * An alternative producer of the same pages that `TreeSizer` and `TreeWriter` would produce. Each step must be short.
 */
export interface TreeSource {
  size(): Generator<undefined, TreeSize>;
  /** Appends all pages. */
  write(output: PageOutput): Generator<undefined, void>;
}

export interface BoltWriterOptions {
  /** Whether to store an empty free list. bbolt stores its free list by default; etcd does not. */
  readonly freeList?: boolean;
  /** Transaction ID of the file's newest meta page; at least 1. */
  readonly txid?: bigint;
}

/** The result of the sizing pass. */
export interface BoltLayout {
  readonly fileBytes: number;
  /** Total number of entries in all buckets. */
  readonly entries: number;
  readonly options: BoltWriterOptions;
  /** The buckets in name order. `inline` means that the bucket's only page is stored in its value. */
  readonly buckets: readonly { readonly inline: boolean; readonly rootPages: number }[];
  readonly rootPage: number;
}

/** Number of entries processed per generator step. */
const entriesPerStep = 1024;

/** Runs all steps of a generator synchronously, for callers that may block. */
export function runToCompletion<T>(steps: Generator<unknown, T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

/** Computes the file's layout. The buckets must be in name order. Each step is short. */
export function* sizeBuckets(
  sources: readonly BucketSource[],
  options: BoltWriterOptions = {},
): Generator<undefined, BoltLayout> {
  const buckets: { inline: boolean; rootPages: number }[] = [];
  const root = new TreeSizer();
  let pages = 2 + (options.freeList === true ? 1 : 0);
  let entries = 0;
  for (const source of sources) {
    const size = yield* source.tree?.size() ?? sizeBucket(source);
    const inline = size.leafBytes <= inlineBytesMax;
    buckets.push({ inline, rootPages: size.rootPages });
    root.add(source.name.length, bucketHeaderBytes + (inline ? size.leafBytes : 0));
    entries += size.entries;
    pages += inline ? 0 : size.pages;
  }
  root.finish();
  pages += root.pages;
  return { fileBytes: pages * pageBytes, entries, options, buckets, rootPage: pages - root.rootPages };
}

function* sizeBucket(source: BucketSource): Generator<undefined, TreeSize> {
  const sizer = new TreeSizer();
  const cursor = source.open();
  try {
    while (cursor.next()) {
      sizer.add(cursor.keyLength, cursor.valueLength);
      if (sizer.entries % entriesPerStep === 0) yield;
    }
  } finally {
    cursor.close();
  }
  const { leafBytes } = sizer;
  sizer.finish();
  const { entries, pages, rootPages } = sizer;
  return { entries, pages, rootPages, leafBytes };
}

/**
 * Writes the file to `output`, which the caller drains between steps. A step ends when `stepBytes` have accumulated or
 * after `entriesPerStep` entries. When the generator finishes, `output` holds the remainder of the file.
 */
export function* writeBuckets(
  sources: readonly BucketSource[],
  layout: BoltLayout,
  output: PageOutput,
  stepBytes: number,
): Generator<undefined, void> {
  writeHead(layout, output);
  const root = new TreeWriter(output);
  for (const [i, source] of sources.entries()) {
    const { inline, rootPages } = layout.buckets[i]!;
    if (inline) {
      root.add(bucketFlag, source.name, yield* inlineBucket(source));
      continue;
    }
    yield* source.tree?.write(output) ?? writeTree(source, output, stepBytes);
    const value = new Uint8Array(bucketHeaderBytes);
    writePageNumber(new DataView(value.buffer), 0, output.nextPage - rootPages);
    root.add(bucketFlag, source.name, value);
  }
  root.finish();
  const { rootPage } = root;
  if (rootPage !== layout.rootPage) {
    fail("bolt: root page differs from the sizing pass", { rootPage, found: layout.rootPage });
  }
  const fileBytes = output.nextPage * pageBytes;
  if (fileBytes !== layout.fileBytes) {
    fail("bolt: file size differs from the sizing pass", { fileBytes, found: layout.fileBytes });
  }
}

function writeHead({ options, rootPage, fileBytes }: BoltLayout, output: PageOutput): void {
  const { freeList = false, txid = 1n } = options;
  const meta = { pageBytes, root: rootPage, freeList: freeList ? 2 : null, highWater: fileBytes / pageBytes };
  const at = output.allocate(2);
  writeMeta(output.bytes.subarray(at, at + pageBytes), 0, { ...meta, txid });
  writeMeta(output.bytes.subarray(at + pageBytes, at + 2 * pageBytes), 1, { ...meta, txid: txid - 1n });
  if (!freeList) return;
  const page = output.allocate(1);
  const view = new DataView(output.bytes.buffer, page, pageHeaderBytes);
  writePageNumber(view, 0, 2);
  view.setUint16(8, PageFlag.FreeList, true);
}

/** Builds the value of an inline bucket: its header followed by its only page. */
function* inlineBucket(source: BucketSource): Generator<undefined, Uint8Array> {
  const page = new PageBuilder(PageFlag.Leaf);
  const cursor = source.open();
  try {
    while (cursor.next()) page.add(0, cursor.key, cursor.value);
  } finally {
    cursor.close();
  }
  const value = new Uint8Array(bucketHeaderBytes + page.bytes);
  page.write(value, bucketHeaderBytes, 0, 0);
  yield;
  return value;
}

function* writeTree(source: BucketSource, output: PageOutput, stepBytes: number): Generator<undefined, void> {
  const tree = new TreeWriter(output);
  const cursor = source.open();
  let entries = 0;
  try {
    while (cursor.next()) {
      tree.add(0, cursor.key, cursor.value);
      if (output.length >= stepBytes || ++entries % entriesPerStep === 0) yield;
    }
  } finally {
    cursor.close();
  }
  tree.finish();
}
