/** Generates the inputs from which the fuzzers start, in one directory per target. */
import assert from "node:assert/strict";
import { copyFileSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Bucket, LmdbBackend, lmdbBackendDefaults, revisionKey } from "../../../src/storage/backend/index.js";
import { fileOf } from "../../../src/storage/bolt/bolt-harness.test-support.js";
import type { Prng } from "../../support/index.js";
import { cargoWorkspace, run } from "./build.js";

export const targets = ["http1", "http2", "hpack", "wal", "lmdb", "bbolt"] as const;

/** The Rust tests that call `save_fuzz_input`. */
const rustTests = ["edge::http1::", "edge::http2::", "edge::wire::hpack::", "wal::tests::state::"];

/** Returns a valid protobuf message that is short, fills much of a page, or needs overflow pages. */
function valueOf(main: number, prng: Prng): Buffer {
  const fields = main === 5 ? prng.between(2100, 4000) : main % 3 === 0 ? prng.between(600, 900) : prng.below(20);
  return Buffer.alloc(2 * fields, 0x10);
}

/** Saves a growing store in both formats. It stays small, so that a mutation is likely to hit a page header. */
async function writeDatabases(corpus: string, prng: Prng): Promise<void> {
  const dbPath = join(corpus, "db");
  const records: [Buffer, Buffer][] = [];
  let main = 2;
  for (const lastMain of [3, 6, 12, 18]) {
    const backend = LmdbBackend.open({ ...lmdbBackendDefaults, dbPath, onFatal: assert.ifError });
    for (; main <= lastMain; main++) {
      const value = valueOf(main, prng);
      const at = backend.beginRecord(main, 0, main === 7, value.length);
      backend.recordBlock.set(value, at);
      backend.endRecord(at + value.length);
      backend.put(Bucket.Lease, Buffer.of(main % 3), prng.bytes(4));
      backend.endEntry(main, 1);
      records.push([Buffer.from(revisionKey(main, 0)), value]);
    }
    await backend.flush();
    await backend.close();
    copyFileSync(dbPath, join(corpus, "lmdb", String(lastMain)));
    writeFileSync(join(corpus, "bbolt", String(lastMain)), fileOf([["key", records]]));
  }
}

export async function writeCorpus(corpus: string, prng: Prng): Promise<void> {
  for (const target of targets) mkdirSync(join(corpus, target));
  await writeDatabases(corpus, prng);
  const tests = ["-p", "etcd-core", "--lib", "--", ...rustTests];
  await run("cargo", ["test", ...cargoWorkspace, ...tests], { env: { FUZZ_CORPUS: corpus } });
}
