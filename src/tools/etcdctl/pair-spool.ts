/** Holds the validated pairs of an import until they are written: in memory, and beyond a limit in a temporary file. */
import { closeSync, mkdtempSync, openSync, readSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Pair } from "./import-records.js";

const defaultMemoryBytesMax = 32 << 20;
/** Approximate size of the objects that represent a pair. */
const pairOverheadBytes = 250;

/** The file has no name, so it disappears however the process ends. */
function openAnonymousFile(): number {
  const directory = mkdtempSync(join(tmpdir(), "etcdctl-import-"));
  try {
    return openSync(join(directory, "spool"), "w+", 0o600);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

export class PairSpool {
  readonly #memoryBytesMax: number;
  /** Sizes of the blocks in the file. Their pairs precede those in memory. */
  readonly #blockBytes: number[] = [];
  #file: number | undefined;
  #pairs: Pair[] = [];
  #memoryBytes = 0;

  constructor(memoryBytesMax = defaultMemoryBytesMax) {
    this.#memoryBytesMax = memoryBytesMax;
  }

  add(pair: Pair): void {
    this.#pairs.push(pair);
    this.#memoryBytes += pair.key.length + pair.value.length + pairOverheadBytes;
    if (this.#memoryBytes <= this.#memoryBytesMax) return;
    const block = process.getBuiltinModule("node:v8").serialize(this.#pairs);
    writeFileSync((this.#file ??= openAnonymousFile()), block);
    this.#blockBytes.push(block.length);
    this.#pairs = [];
    this.#memoryBytes = 0;
  }

  /** Yields all pairs in their order, a block at a time. */
  *blocks(): Generator<readonly Pair[], void, undefined> {
    let position = 0;
    for (const bytes of this.#blockBytes) {
      const block = Buffer.allocUnsafe(bytes);
      if (readSync(this.#file!, block, 0, bytes, position) !== bytes)
        throw new Error("the temporary file is truncated");
      position += bytes;
      yield process.getBuiltinModule("node:v8").deserialize(block) as Pair[];
    }
    yield this.#pairs;
  }

  close(): void {
    if (this.#file !== undefined) closeSync(this.#file);
  }
}
