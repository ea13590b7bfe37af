/**
 * Random transactions on a bare LMDB file, whose values can be verified without a model. As a program, it takes a path
 * and a seed, so that a test can run it with another build of lmdb.
 */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { ABORT, open, type RootDatabase, type Transaction } from "lmdb";
import { Prng } from "../../support/index.js";

/** Small pages make a small file span many regions of the bitmap. */
export const pageBytes = 1024;
const keyCount = 3000;
/** Ranges of value sizes, in pages. The largest values are longer than a region. */
const valuePages = { inline: [0.1, 0.4], few: [0.5, 4], many: [4, 100], huge: [3000, 9000] } as const;

export type Database = RootDatabase<Buffer, number>;

export function openDatabase(path: string, options: object = {}): Database {
  const sync = { noSync: true, overlappingSync: false };
  return open({
    path,
    noSubdir: true,
    pageSize: pageBytes,
    encoding: "binary",
    keyEncoding: "uint32",
    ...sync,
    ...options,
  });
}

/** Throws unless each value still consists of its key, repeated. Returns the total length of the values. */
export function verifyValues(database: Database, transaction?: Transaction): number {
  let bytes = 0;
  for (const { key, value } of database.getRange(transaction === undefined ? {} : { transaction })) {
    assert.ok(value.equals(Buffer.alloc(value.length, `${key},`)), `the value of key ${key} was overwritten`);
    bytes += value.length;
  }
  return bytes;
}

function change(database: Database, prng: Prng): void {
  for (let left = prng.between(1, 200); left > 0; left--) {
    const key = prng.below(keyCount);
    const [min, max] = valuePages[prng.weighted({ inline: 4000, few: 5000, many: 300, huge: 1 })];
    const bytes = prng.between(Math.ceil(min * pageBytes), Math.ceil(max * pageBytes));
    if (prng.oneIn(4)) database.removeSync(key);
    else database.putSync(key, Buffer.alloc(bytes, `${key},`));
  }
}

/** Runs transactions, some of which abort or are nested, while a reader keeps an older state. */
export async function churn(path: string, prng: Prng): Promise<void> {
  const database = openDatabase(path);
  const transact = (depth: number): unknown =>
    database.transactionSync(() => {
      change(database, prng);
      if (depth === 0 && prng.oneIn(8)) transact(1);
      return prng.oneIn(8) ? ABORT : undefined;
    });
  for (let round = 0; round < 4; round++) {
    const reader = database.useReadTransaction();
    const bytes = verifyValues(database, reader);
    for (let left = prng.between(1, 40); left > 0; left--) transact(0);
    assert.equal(verifyValues(database, reader), bytes, "the state that the reader sees");
    reader.done();
    database.resetReadTxn();
    for (let left = prng.between(1, 40); left > 0; left--) transact(0);
  }
  verifyValues(database);
  await database.close();
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  await churn(process.argv[2]!, new Prng(Number(process.argv[3])));
