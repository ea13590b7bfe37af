/**
 * Test helpers that generate random buckets, write them to an in-memory bbolt file, and read a file's contents back.
 */
import { copyOf, type SeededPrng } from "../../platform/base/index.js";
import type { BoltFile, ByteSource } from "./bolt-file.js";
import {
  runToCompletion,
  sizeBuckets,
  writeBuckets,
  type BoltWriterOptions,
  type BucketSource,
} from "./file-writer.js";
import { PageOutput } from "./page-output.js";

type Pair = readonly [key: Buffer, value: Buffer];
/** A list of buckets sorted by name, each with its entries sorted by key. */
export type Database = readonly (readonly [name: string, entries: readonly Pair[]])[];

function sourceOf([name, entries]: Database[number]): BucketSource {
  return {
    name: Buffer.from(name),
    open: () => {
      let at = -1;
      return {
        next: () => ++at < entries.length,
        get key() {
          return entries[at]![0];
        },
        get value() {
          return entries[at]![1];
        },
        get valueLength() {
          return entries[at]![1].length;
        },
        close: () => {},
      };
    },
  };
}

/** Writes the database as a bbolt file and returns its bytes. */
export function fileOf(database: Database, options: BoltWriterOptions = {}): Buffer {
  const sources = database.map(sourceOf);
  const layout = runToCompletion(sizeBuckets(sources, options));
  const output = new PageOutput();
  const parts: Buffer[] = [];
  for (const _ of writeBuckets(sources, layout, output)) {
    parts.push(Buffer.from(copyOf(output.bytes, 0, output.length)));
    output.drop(output.length);
  }
  parts.push(Buffer.from(copyOf(output.bytes, 0, output.length)));
  return Buffer.concat(parts);
}

export function bytesSource(bytes: Uint8Array): ByteSource {
  return {
    size: bytes.length,
    read: (at, into) => into.set(bytes.subarray(at, at + into.length)),
  };
}

/** Reads the entire contents of a file. */
export function databaseOf(file: BoltFile): Database {
  return [...file.buckets()].map(({ name, header }) => [
    Buffer.from(name).toString(),
    [...file.entries(header)].map(({ key, value }) => [Buffer.from(key), Buffer.from(value)] as const),
  ]);
}

/** Parameters for generating a random bucket. */
export interface BucketShape {
  readonly entries: number;
  readonly keyBytesMax: number;
  readonly valueBytesMax: number;
}

function randomBytes(prng: SeededPrng, length: number): Buffer {
  return Buffer.from(Array.from({ length }, () => prng.below(256)));
}

/** Returns entries with distinct, sorted keys and values of random length up to `valueBytesMax`. */
export function randomEntries(prng: SeededPrng, { entries, keyBytesMax, valueBytesMax }: BucketShape): Pair[] {
  const keys = new Map<string, Buffer>();
  for (let i = 0; i < entries; i++) {
    const key = randomBytes(prng, 1 + prng.below(keyBytesMax));
    keys.set(key.toString("latin1"), key);
  }
  return [...keys.values()]
    .toSorted((a, b) => Buffer.compare(a, b))
    .map((key) => [key, Buffer.alloc(prng.below(1 + prng.below(1 + valueBytesMax)), key)]);
}
