/** Tests our page allocator for LMDB (native/lmdb/free-space.c) on bare files. free-list.test.ts soaks it in a member. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { findLmdbError } from "../../../src/platform/native/index.js";
import { LmdbBackend, lmdbBackendDefaults } from "../../../src/storage/backend/index.js";
import { chooseSeed, Prng, temporaryDirOf } from "../../support/index.js";
import { churn, openDatabase, pageBytes } from "./churn.js";
import { takeCensus } from "./page-census.js";

test("every page has one owner after commits, aborts, nested transactions, readers and restarts", async (t) => {
  const [path, prng] = [join(temporaryDirOf(t), "db"), new Prng(chooseSeed())];
  for (let start = 0; start < 5; start++) {
    await churn(path, prng);
    assert.equal(takeCensus(path).leaked, 0);
  }
  assert.notEqual(takeCensus(path).regionOffsets.length, 0, "lmdb uses our allocator");
});

test("the tree of free pages can gain a level during a commit", async (t) => {
  const [path, prng] = [join(temporaryDirOf(t), "db"), new Prng(1)];
  const database = openDatabase(path);
  for (const pages of [20_000, 1, 1, 1]) database.putSync(0, Buffer.alloc(pages * pageBytes));
  // While the reader exists, each commit adds a list that fills up to half of a page.
  const reader = database.useReadTransaction();
  const depth = (): number => (database.getStats() as { free: { treeDepth: number } }).free.treeDepth;
  while (depth() < 3) database.putSync(0, Buffer.alloc(prng.between(25, 50) * pageBytes));
  assert.equal(takeCensus(path).leaked, 0);
  reader.done();
  await database.close();
});

test("a commit ends although saving its list of freed pages makes that list longer", async (t) => {
  // Replacing a list of this many pages frees enough of them to need one more.
  const [smallPageBytes, entriesPerPage] = [512, 64];
  for (let extra = 0; extra < entriesPerPage; extra++) {
    const path = join(temporaryDirOf(t), "db");
    const database = openDatabase(path, { pageSize: smallPageBytes });
    // The reader keeps an earlier list. Adding the next one then copies a page of their tree, and frees the original.
    const reader = database.useReadTransaction();
    database.putSync(1, Buffer.alloc(1));
    database.putSync(0, Buffer.alloc((entriesPerPage * (entriesPerPage + 2) + extra) * smallPageBytes));
    database.removeSync(0);
    reader.done();
    await database.close();
    assert.equal(takeCensus(path).leaked, 0);
  }
});

test("lmdb's original allocator and ours can take turns on one file", async (t) => {
  const [path, prng] = [join(temporaryDirOf(t), "db"), new Prng(1)];
  const program = fileURLToPath(new URL("churn.js", import.meta.url));
  for (let turn = 1; turn <= 3; turn++) {
    // This variable makes lmdb load the addon from its own platform package.
    execFileSync(process.execPath, [program, path, String(turn)], { env: { PREBUILDS_ONLY: "1" } });
    const { leaked, regionOffsets } = takeCensus(path);
    assert.equal(regionOffsets.length === 0, turn === 1, "only our allocator writes regions");
    await churn(path, prng);
    assert.equal(takeCensus(path).leaked, leaked);
  }
});

test("the file stops growing when random values of mixed sizes are replaced and compacted", async (t) => {
  const [path, prng] = [join(temporaryDirOf(t), "db"), new Prng(chooseSeed())];
  // Only the original allocator has these limits. They are scaled down like the file, which then keeps growing with it.
  const database = openDatabase(path, { maxFreeSpaceToLoad: 250, maxFreeSpaceToRetain: 375 });
  const pool = Buffer.alloc(16 * pageBytes);
  const revisions = new Array<number>(10_000).fill(0);
  const superseded: number[] = [];
  let revision = 0;
  const put = (key: number): void => {
    superseded.push(revisions[key]!);
    revisions[key] = ++revision;
    database.putSync(revision, pool.subarray(0, prng.between(1, pageBytes << prng.below(5))));
  };
  const pagesAfter = (compactions: number): number => {
    for (let transaction = 1; transaction <= 15 * compactions; transaction++) {
      database.transactionSync(() => {
        for (let i = 0; i < 100; i++) put(prng.below(revisions.length));
        if (transaction % 15 === 0) for (const old of superseded.splice(0)) database.removeSync(old);
      });
    }
    return takeCensus(path).pages;
  };
  database.transactionSync(() => revisions.forEach((_, key) => put(key)));
  const [settled, later] = [pagesAfter(40), pagesAfter(40)];
  await database.close();
  assert.ok(later <= 1.05 * settled, `the file grew from ${settled} to ${later} pages`);
});

test("the check at startup rejects a bitmap that has a page in use, or a region that does not exist", async (t) => {
  const dbPath = join(temporaryDirOf(t), "db");
  const backend = LmdbBackend.open({ dbPath, ...lmdbBackendDefaults, onFatal: (error) => assert.fail(error) });
  for (let index = 1; index <= 5; index++) {
    backend.endEntry(index, 1, Buffer.from("{}"));
    await backend.flush();
  }
  await backend.close();
  assert.equal(findLmdbError(dbPath), null);
  const { rootPage, regionOffsets } = takeCensus(dbPath);
  const [intact, bitmapAt] = [readFileSync(dbPath), regionOffsets[0]!];
  const errorWithBit = (at: number, bit: number): string => {
    const bytes = Buffer.from(intact);
    bytes[at + (bit >> 3)]! |= 1 << (bit % 8);
    writeFileSync(dbPath, bytes);
    return findLmdbError(dbPath) ?? "no error";
  };
  assert.match(errorWithBit(bitmapAt, rootPage), new RegExp(`page ${rootPage} is both in use and on the free list`));
  // The region's key and a zero precede its bits.
  assert.match(errorWithBit(bitmapAt - 16, 0), /the free list cannot be decoded/);
});
