/**
 * Writes a bbolt file sequentially. The first meta page contains the root and the page count, so a sizing pass runs
 * first and each bucket must be readable twice. Memory use does not grow with the file.
 *
 *   const layout = runToCompletion(sizeBuckets(sources));    // or step by step
 *   const output = new PageOutput();
 *   for (const _ of writeBuckets(sources, layout, output)) {
 *     send(output.bytes.subarray(0, output.length));
 *     output.drop(output.length);
 *   }
 *   send(output.bytes.subarray(0, output.length));           // layout.fileBytes in total
 *
 * Page order: the two meta pages, the free list if it is stored, each bucket's tree in name order, and the root
 * bucket's tree. The addon builds the pages of each tree.
 */
import { fail } from "../../platform/base/index.js";
import { BboltTreeWriter, type BboltTreeSize } from "../../platform/native/index.js";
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
import type { PageOutput } from "./page-output.js";

/** Iterates over the entries of a bucket. The arrays are valid until the next call. */
export interface EntryCursor {
  /** Moves to the next entry; false at the end. */
  next(): boolean;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Length of the value, for the sizing pass, which does not read values. */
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

/** An alternative producer of the pages that the entries of `open` would result in. Each step must be short. */
export interface TreeSource {
  size(): Generator<undefined, BboltTreeSize>;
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
  const root = new BboltTreeWriter(null);
  let pages = 2 + (options.freeList === true ? 1 : 0);
  let entries = 0;
  for (const source of sources) {
    const size = yield* source.tree?.size() ?? sizeBucket(source);
    const inline = size.leafBytes <= inlineBytesMax;
    buckets.push({ inline, rootPages: size.rootPages });
    root.count(source.name, bucketHeaderBytes + (inline ? size.leafBytes : 0));
    entries += size.entries;
    pages += inline ? 0 : size.pages;
  }
  const rootSize = root.finish();
  pages += rootSize.pages;
  return { fileBytes: pages * pageBytes, entries, options, buckets, rootPage: pages - rootSize.rootPages };
}

function* sizeBucket(source: BucketSource): Generator<undefined, BboltTreeSize> {
  const tree = new BboltTreeWriter(null);
  const cursor = source.open();
  try {
    while (cursor.next()) {
      tree.count(cursor.key, cursor.valueLength);
      if (!tree.isBatchFull) continue;
      tree.flush();
      yield;
    }
  } finally {
    cursor.close();
  }
  return tree.finish();
}

/**
 * Writes the file to `output`, which the caller drains between steps. A step adds a few hundred KiB at most, unless an
 * entry is larger. When the generator finishes, `output` holds the remainder of the file.
 */
export function* writeBuckets(
  sources: readonly BucketSource[],
  layout: BoltLayout,
  output: PageOutput,
): Generator<undefined, void> {
  writeHead(layout, output);
  const values: Uint8Array[] = [];
  for (const [i, source] of sources.entries()) {
    const { inline, rootPages } = layout.buckets[i]!;
    if (inline) {
      values.push(inlineBucket(source));
      yield;
      continue;
    }
    yield* source.tree?.write(output) ?? writeTree(source, output);
    const value = new Uint8Array(bucketHeaderBytes);
    writePageNumber(new DataView(value.buffer), 0, output.nextPage - rootPages);
    values.push(value);
  }
  const root = new BboltTreeWriter(output.nextPage);
  for (const [i, { name }] of sources.entries()) root.add(bucketFlag, name, values[i]!);
  const { rootPages } = root.finish();
  movePages(root, output);
  const rootPage = output.nextPage - rootPages;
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

/** Builds the value of an inline bucket: its header followed by its only page, whose number is 0. */
function inlineBucket(source: BucketSource): Uint8Array {
  const tree = new BboltTreeWriter(0);
  const cursor = source.open();
  try {
    while (cursor.next()) tree.add(0, cursor.key, cursor.value);
  } finally {
    cursor.close();
  }
  const { leafBytes } = tree.finish();
  if (leafBytes > inlineBytesMax) fail("bolt: inline bucket differs from the sizing pass", { leafBytes });
  const value = new Uint8Array(bucketHeaderBytes + leafBytes);
  tree.read(value.subarray(bucketHeaderBytes));
  return value;
}

function* writeTree(source: BucketSource, output: PageOutput): Generator<undefined, void> {
  const tree = new BboltTreeWriter(output.nextPage);
  const cursor = source.open();
  try {
    while (cursor.next()) {
      tree.add(0, cursor.key, cursor.value);
      if (!tree.isBatchFull) continue;
      tree.flush();
      movePages(tree, output);
      yield;
    }
  } finally {
    cursor.close();
  }
  tree.finish();
  movePages(tree, output);
}

/** Moves the tree's completed pages to `output`. */
function movePages(tree: BboltTreeWriter, output: PageOutput): void {
  output.append(tree.unreadPages, (into) => tree.read(into));
}
