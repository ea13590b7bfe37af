/** A program, run by `crash-handler.test.ts`, that corrupts the file of a store while it is open. */
import assert from "node:assert/strict";
import { closeSync, ftruncateSync, openSync, readSync, statSync, writeSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { installCrashHandler } from "../../platform/native/index.js";
import { LmdbBackend, lmdbBackendDefaults } from "./index.js";

const pageBytes = 4096;
const recordCount = 3_000;
/** First page after the meta pages, which must stay intact for anything to be read. */
const firstPage = 2;

function append(backend: LmdbBackend, index: number): void {
  const at = backend.beginRecord(index, 0, false, 300);
  backend.recordBlock.fill(index, at, at + 300);
  backend.endRecord(at + 300);
  backend.put("lease", Buffer.from(`lease ${index % 200}`), Buffer.from(`value ${index}`));
  backend.endEntry(index, 1);
}

/** Truncates the file after its meta pages. */
function truncate(fd: number): void {
  ftruncateSync(fd, firstPage * pageBytes);
}

// Field offsets within a page (struct MDB_page, struct MDB_node).
const flagsAt = 18;
const leafFlag = 2;
const branchFlag = 1;
const nodesAt = 24;
const keyAt = 8;

/**
 * Marks all leaf pages of the records except the first as branch pages. LMDB's search would detect a wrong first page,
 * but a cursor that moves on to the next page assumes that it is a leaf.
 */
function corruptLeafPages(fd: number, pages: number): void {
  const page = Buffer.alloc(pageBytes);
  for (let number = firstPage; number < pages; number++) {
    readSync(fd, page, 0, pageBytes, number * pageBytes);
    if (page.readUInt16LE(flagsAt) !== leafFlag) continue;
    // Node offsets are relative to the end of the page header.
    const key = page.subarray(nodesAt + page.readUInt16LE(nodesAt) + keyAt);
    const firstRevision = key.readUInt32BE(0) === 0 ? key.readUInt32BE(4) : 0;
    if (firstRevision < 2 || firstRevision > recordCount) continue;
    page.writeUInt16LE(branchFlag, flagsAt);
    writeSync(fd, page, 0, pageBytes, number * pageBytes);
  }
}

function readAll(backend: LmdbBackend): number {
  let count = 0;
  const position = { main: 0, sub: 0 };
  while (backend.scanRecords(position, { records: 1_000, bytes: 1 << 20 }, { visit: () => void count++ }));
  return count + backend.entries("lease").length;
}

/** A WebAssembly module whose function reads out of bounds. V8 detects this with its own SIGSEGV handler. */
const trap = Uint8Array.of(
  ...[0, 0x61, 0x73, 0x6d, 1, 0, 0, 0, 1, 5, 1, 0x60, 0, 1, 0x7f, 3, 2, 1, 0, 5, 3, 1, 0, 1, 7, 5, 1, 1, 0x66, 0, 0],
  ...[0x0a, 0x0d, 1, 0x0b, 0, 0x41, 0xff, 0xff, 0xff, 0xff, 7, 0x28, 2, 0, 0x0b],
);

/** The part of the WebAssembly API that Node's type definitions lack. */
interface WebAssemblyApi {
  instantiate(module: Uint8Array): Promise<{ instance: { exports: Readonly<Record<string, unknown>> } }>;
  RuntimeError: new () => Error;
}

/** Raises signals that are unrelated to LMDB. V8's trap must still be handled, and `signal` must kill the process. */
async function raiseUnrelatedSignal(signal: string): Promise<void> {
  const { WebAssembly } = globalThis as unknown as { WebAssembly: WebAssemblyApi };
  const { instance } = await WebAssembly.instantiate(trap);
  const read = instance.exports["f"] as () => number;
  assert.throws(read, WebAssembly.RuntimeError);
  process.stdout.write("corrupted\n");
  if (signal === "SIGABRT") process.abort();
  else process.kill(process.pid, signal);
}

async function run(dbPath: string, mode: string): Promise<void> {
  installCrashHandler();
  const backend = LmdbBackend.open({
    ...lmdbBackendDefaults,
    dbPath,
    onFatal: (error) => {
      process.stderr.write(`${error.message}\n`);
      process.exit(1);
    },
  });
  for (let index = 1; index <= recordCount; index++) append(backend, index);
  await backend.flush();
  assert.equal(readAll(backend), recordCount + 200);
  const fd = openSync(dbPath, "r+");
  if (mode.startsWith("SIG")) return raiseUnrelatedSignal(mode);
  if (mode === "cut") truncate(fd);
  else corruptLeafPages(fd, statSync(dbPath).size / pageBytes);
  closeSync(fd);
  process.stdout.write("corrupted\n");
  process.stdout.write(`read ${readAll(backend)}\n`);
}

const [, program, dbPath, mode] = process.argv;
if (import.meta.url === pathToFileURL(program!).href) await run(dbPath!, mode!);
