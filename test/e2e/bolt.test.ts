/**
 * Validates files written by src/storage/bolt with bbolt itself, which runs its consistency check and then writes to
 * them.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { copyOf } from "../../src/platform/base/index.js";
import {
  runToCompletion,
  PageOutput,
  sizeBuckets,
  writeBuckets,
  type BucketSource,
} from "../../src/storage/bolt/index.js";
import { chooseSeed, goProgram, packageRoot, Prng, temporaryDir } from "../support/index.js";

/** Size parameters of a generated bucket. Its keys are sequence numbers, so the entries need not be held in memory. */
interface BucketShape {
  readonly entries: number;
  readonly keyBytes: number;
  readonly valueBytesMax: number;
  /** Whether all values have the maximum size. */
  readonly isUniform?: boolean;
}

const bucketOf = (name: string, kind: BucketShape, seed: number): BucketSource => ({
  name: Buffer.from(name),
  open: () => {
    const prng = new Prng(seed);
    const cursor = {
      at: -1,
      key: Buffer.alloc(kind.keyBytes),
      value: Buffer.alloc(0),
      next: (): boolean => {
        cursor.key.writeUInt32BE(++cursor.at);
        const valueBytes = kind.isUniform ? kind.valueBytesMax : prng.below(1 + prng.below(kind.valueBytesMax + 1));
        cursor.value = Buffer.alloc(valueBytes, cursor.at);
        return cursor.at < kind.entries;
      },
      get valueLength() {
        return cursor.value.length;
      },
      close: () => {},
    };
    return cursor;
  },
});

const fileOf = (sources: readonly BucketSource[], freeList: boolean): Buffer => {
  const layout = runToCompletion(sizeBuckets(sources, { freeList }));
  const output = new PageOutput();
  const parts: Buffer[] = [];
  const drainOutput = (): void => {
    parts.push(Buffer.from(copyOf(output.bytes, 0, output.length)));
    output.drop(output.length);
  };
  for (const _ of writeBuckets(sources, layout, output)) drainOutput();
  drainOutput();
  return Buffer.concat(parts);
};

test("the files we write pass bbolt's consistency check, and bbolt can write to them", async (t) => {
  const program = await goProgram("bolt-check", join(packageRoot, "test", "e2e", "bolt-check"));
  if (program === null) return t.skip("Go is missing");
  const dir = await temporaryDir();
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  const paths: string[] = [];
  for (let i = 0; i < 24; i++) {
    const kind = (): BucketShape => ({
      entries: prng.below(1 + prng.below(20_000)),
      keyBytes: 4 + prng.below(1 + prng.below(2000)),
      valueBytesMax: prng.below(1 + prng.below(20_000)),
    });
    const small = (): BucketShape => ({ ...kind(), entries: prng.below(1500) });
    const kinds = [kind(), small(), { entries: 0, keyBytes: 4, valueBytesMax: 0 }, { ...small(), keyBytes: 9 }];
    if (kinds[0]!.entries * (kinds[0]!.keyBytes + kinds[0]!.valueBytesMax / 4) > 64e6) continue;
    const sources = kinds.map((one, n) => bucketOf(`bucket ${n}`, one, seed + n));
    const path = join(dir.path, `${i}.db`);
    await writeFile(path, fileOf(sources, i % 2 === 0));
    paths.push(path);
  }
  assert.ok(paths.length > 10);
  for (let valueBytesMax = 50; valueBytesMax < 200_000; valueBytesMax = Math.ceil(valueBytesMax * 1.3)) {
    const shape = { entries: Math.ceil(2e6 / (valueBytesMax + 500)), keyBytes: 17, valueBytesMax, isUniform: true };
    const path = join(dir.path, `values-of-${valueBytesMax}.db`);
    await writeFile(path, fileOf([bucketOf("key", shape, seed)], false));
    paths.push(path);
  }
  await promisify(execFile)(program, paths).catch((error: { stdout: string }) => assert.fail(error.stdout));
  await dir.remove();
});
