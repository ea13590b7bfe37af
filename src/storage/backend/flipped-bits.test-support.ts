/**
 * A program, run by `flipped-bits.test.ts`, that flips one bit in each field of each kind of page, in a fresh copy of a
 * database each time. It prints each trial before it starts, because LMDB may end the process.
 */
import assert from "node:assert/strict";
import { closeSync, existsSync, openSync, readFileSync, rmSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { SeededPrng } from "../../platform/base/index.js";
import { findLmdbError, installCrashHandler } from "../../platform/native/index.js";
import { Bucket, LmdbBackend, lmdbBackendDefaults, PinnedReader, StoreCorruptError } from "./index.js";

/** Offset and length in bytes of each field. */
type Fields = Readonly<Record<string, readonly [number, number]>>;
const headerFields: Fields = {
  number: [0, 8],
  transaction: [8, 8],
  kind: [18, 1],
  flags: [19, 1],
  lower: [20, 1],
  upper: [22, 2],
};
const nodeFields: Fields = { "size or child": [0, 1], "high size": [1, 3], flags: [4, 2], "key length": [6, 2] };
const treeFields: Fields = { padding: [0, 4], flags: [4, 2], depth: [6, 2], counts: [8, 32], root: [40, 1] };
const overflowRefFields: Fields = { page: [0, 1], transaction: [8, 8], count: [16, 8] };
const metaFields: Fields = { format: [24, 8], map: [32, 16], "last page": [144, 8], transaction: [152, 8] };
const lastMain = 80;

/** Returns the name, file offset and length of each field of one page of each kind. */
function fieldsOf(file: Buffer, prng: SeededPrng): { name: string; at: number; bytes: number }[] {
  const found: ReturnType<typeof fieldsOf> = [];
  const add = (part: string, start: number, fields: Fields): void => {
    for (const [name, [at, bytes]] of Object.entries(fields))
      found.push({ name: `${part}: ${name}`, at: start + at, bytes });
  };
  const pageBytes = file.readUInt32LE(48);
  const pageAt = (pointer: number): number => file.readUInt32LE(pointer) * pageBytes;
  const valueAt = (node: number): number => node + 8 + file.readUInt16LE(node + 6);
  const nodesOf = (page: number): number[] =>
    Array.from(
      { length: file.readUInt16LE(page + 20) / 2 },
      (_, i) => page + 24 + file.readUInt16LE(page + 24 + 2 * i),
    );
  const addPage = (part: string, page: number): void => {
    const nodes = nodesOf(page);
    const node = nodes[1 + prng.below(nodes.length - 1)]!;
    add(part, page, { ...headerFields, offsets: [24, 2 * nodes.length] });
    add(`${part} node`, node, { ...nodeFields, key: [8, file.readUInt16LE(node + 6)] });
    if (!part.endsWith("branch")) add(`${part} node`, valueAt(node), { value: [0, 16] });
  };
  const flushed = pageBytes / 2;
  for (const meta of [0, flushed, pageBytes]) {
    add(`meta at ${meta}`, meta, metaFields);
    add(`meta at ${meta}, free tree`, meta + 48, treeFields);
    add(`meta at ${meta}, main tree`, meta + 96, treeFields);
  }
  const main = pageAt(flushed + 136);
  const treeOf = (name: string): number =>
    valueAt(nodesOf(main).find((node) => file.toString("latin1", node + 8, valueAt(node)) === `${name}\0`)!);
  addPage("free list", pageAt(flushed + 88));
  addPage("main leaf", main);
  for (const name of ["lease", "checks"]) addPage(`${name} leaf`, pageAt(treeOf(name) + 40));
  add("key tree", treeOf("key"), treeFields);
  const branch = pageAt(treeOf("key") + 40);
  const leaves = nodesOf(branch).map(pageAt);
  addPage("key branch", branch);
  addPage("first key leaf", leaves[0]!);
  addPage("last key leaf", leaves.at(-1)!);
  const large = valueAt(nodesOf(leaves[0]!).find((node) => file.readUInt16LE(node + 4) === 1)!);
  add("overflow reference", large, overflowRefFields);
  add("overflow page", pageAt(large), { ...headerFields, value: [24, 40_000] });
  return found;
}

function open(dbPath: string): LmdbBackend {
  return LmdbBackend.open({ ...lmdbBackendDefaults, dbPath, onFatal: exitWith });
}

function exitWith(error: Error): void {
  writeSync(2, `commit failed: ${error.message}\n`);
  process.kill(process.pid, "SIGKILL");
}

/** Writes the revisions up to `to` that the store lacks, as the replay of a WAL would. */
async function writeUpTo(backend: LmdbBackend, to: number): Promise<void> {
  for (let main = Math.max(2, backend.consistentIndex + 1); main <= to; main++) {
    for (let sub = 0; sub < 5; sub++) {
      const bytes = main === 2 && sub === 1 ? 40_000 : 200;
      const at = backend.beginRecord(main, sub, false, bytes);
      backend.recordBlock.fill(main + sub, at, at + bytes);
      backend.endRecord(at + bytes);
    }
    backend.put(Bucket.Lease, Buffer.from(`lease ${main % 20}`), Buffer.alloc(20, main));
    backend.endEntry(main, 1);
  }
  await backend.flush();
}

function scan(backend: LmdbBackend, from: number): string[] {
  const [position, found] = [{ main: from, sub: 0 }, [] as string[]];
  const visit = (main: number, sub: number, _: boolean, bytes: Uint8Array, start: number, end: number): void =>
    void found.push(`${main}.${sub} ${Buffer.from(bytes.subarray(start, end)).toString("latin1")}`);
  while (backend.scanRecords(position, { records: 50, bytes: Infinity }, { visit }));
  return found;
}

function hash(backend: LmdbBackend): Promise<number | undefined> {
  const selection = { ranges: [{ from: 0, end: lastMain, putsOnly: false }], end: lastMain };
  const pin = backend.pinRecords();
  if (pin === undefined) return Promise.reject(new StoreCorruptError("corrupt main tree"));
  pin.release();
  return backend.checksumRecords({ selection, crc: 0, yield: () => Promise.resolve(), isStale: () => false });
}

/** Returns the leases and the size of the records, as a snapshot reads them. */
function snapshot(reader: PinnedReader): unknown {
  const read = reader.pin();
  const tree = read.records?.bboltTree(null);
  try {
    if (tree === undefined) throw new StoreCorruptError("corrupt main tree");
    const leases: string[] = [];
    for (const cursor = read.open(Bucket.Lease); cursor.next();)
      leases.push(`${cursor.key.join()} ${cursor.value.join()}`);
    let size = tree.count();
    while (size === null) size = tree.count();
    return { leases, size };
  } finally {
    tree?.close();
    read.release();
  }
}

/** Returns the results of every kind of read before and after a commit. A read that fails yields its error. */
async function exercise(dbPath: string, whenOpen?: () => void): Promise<unknown[]> {
  const backend = open(dbPath);
  await writeUpTo(backend, lastMain);
  const reader = new PinnedReader(dbPath);
  whenOpen?.();
  const reads: (() => unknown)[] = [
    () => scan(backend, 2),
    () => scan(backend, 40),
    () => backend.entries(Bucket.Lease),
    () => hash(backend),
    () => snapshot(reader),
  ];
  const results: unknown[] = [];
  const readAll = async (): Promise<void> => {
    for (const read of reads)
      results.push(
        await Promise.resolve()
          .then(read)
          .catch((error: unknown) => error),
      );
  };
  await readAll();
  if (!results.some((result) => result instanceof Error)) await writeUpTo(backend, lastMain + 1).then(readAll);
  await reader.close();
  await backend.close();
  return results;
}

function flip(dbPath: string, file: Buffer, bit: number): void {
  const fd = openSync(dbPath, "r+");
  writeSync(fd, Uint8Array.of(file[bit >> 3]! ^ (1 << (bit % 8))), 0, 1, bit >> 3);
  closeSync(fd);
}

const [dir = "", mode, seed, firstTrial] = process.argv.slice(2);
installCrashHandler();
// Native reads do not keep the process alive.
const keepAlive = setInterval(() => {}, 1 << 30);
const intact = join(dir, "intact");
if (!existsSync(intact)) {
  const backend = open(intact);
  for (let main = 10; main <= lastMain; main += 10) await writeUpTo(backend, main);
  await backend.close();
}
const file = readFileSync(intact);
writeFileSync(join(dir, "expected"), file);
const expected = await exercise(join(dir, "expected"));
assert.ifError(expected.find((result) => result instanceof Error));
const prng = new SeededPrng(Number(seed));
for (const [trial, { name, at, bytes }] of fieldsOf(file, prng).entries()) {
  const bit = prng.below(8 * bytes);
  if (trial < Number(firstTrial)) continue;
  writeSync(1, `${trial} ${name}, bit ${bit}\n`);
  const dbPath = join(dir, String(trial));
  writeFileSync(dbPath, file);
  if (mode === "stopped") {
    flip(dbPath, file, 8 * at + bit);
    if (findLmdbError(dbPath) === null) {
      assert.deepEqual(await exercise(dbPath), expected);
      assert.equal(findLmdbError(dbPath), null);
    }
  } else {
    for (const [i, result] of (await exercise(dbPath, () => flip(dbPath, file, 8 * at + bit))).entries()) {
      if (result instanceof Error) assert.match(result.message, /corrupt/);
      else assert.deepEqual(result, expected[i]);
    }
  }
  rmSync(dbPath);
}
clearInterval(keepAlive);
