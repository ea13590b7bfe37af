/** Test helpers for environments that compress from the first record on. The dictionary is trained once per process. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { SeededPrng } from "../../platform/base/index.js";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import { Bucket, EnvironmentWriter, LmdbBackend, lmdbBackendDefaults, metaKey, PinnedReader } from "./index.js";

type Dictionary = NonNullable<PinnedReader["dictionary"]>;

/** Returns text with recurring words, like serialized objects of the same type. */
export function wordsOf(prng: SeededPrng, length: number): Buffer {
  const words = ["containers", "restartPolicy", "namespace", "annotations", `${prng.uint32()}`, `${prng.below(100)}`];
  let text = "";
  while (text.length < length) text += `${words[prng.below(words.length)]}: `;
  return Buffer.from(text.slice(0, length), "latin1");
}

/** Writes until the environment has a dictionary, and returns the index of the last entry. */
export async function writeUntilCompressed(backend: LmdbBackend, dbPath: string): Promise<number> {
  const prng = new SeededPrng(5);
  for (let index = 1; ; index++) {
    const value = wordsOf(prng, 2000);
    const at = backend.beginRecord(index, 0, false, value.length);
    backend.recordBlock.set(value, at);
    backend.endRecord(at + value.length);
    backend.endEntry(index, 1);
    if (index % 500 > 0) continue;
    await backend.flush();
    if (dictionaryOf(dbPath) !== null) return index;
  }
}

export function dictionaryOf(dbPath: string): Dictionary | null {
  const reader = new PinnedReader(dbPath);
  void reader.close();
  return reader.dictionary;
}

async function makeDictionary(): Promise<Dictionary> {
  const dir = createTemporaryDir();
  const dbPath = join(dir, "db");
  const onFatal = (error: Error): void => assert.fail(error);
  const backend = LmdbBackend.open({ dbPath, ...lmdbBackendDefaults, compresses: true, onFatal });
  await writeUntilCompressed(backend, dbPath);
  const dictionary = dictionaryOf(dbPath)!;
  await backend.close();
  rmSync(dir, { recursive: true });
  return dictionary;
}

let cachedDictionary: Promise<Dictionary> | undefined;

/** Creates an environment that contains a dictionary but no records. */
export async function prepareCompressed(dbPath: string): Promise<void> {
  const dictionary = await (cachedDictionary ??= makeDictionary());
  const writer = new EnvironmentWriter({ dbPath, quotaBytes: 0, compresses: true, dictionary });
  writer.put(Bucket.Meta, metaKey.storageVersion, Buffer.from("3.7.0"), true);
  await writer.flush();
  writer.close();
}
