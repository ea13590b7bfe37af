/** Holds a sequence of keys with their values: in memory, and beyond a limit in a temporary file. */
import { closeSync, mkdtempSync, openSync, readSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CommandError, ExitCode } from "../cli/index.js";

export const defaultMemoryBytesMax = 32 << 20;
/** Approximate size of the objects that represent a key. */
const overheadBytes = 400;

interface Item {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

export const memoryBytesOf = ({ key, value }: Item): number => key.length + value.length + overheadBytes;

/** Returns a copy that does not retain the response of which the key and the value are views. */
export const detached = <T extends Item>(item: T): T => ({
  ...item,
  key: Buffer.from(item.key),
  value: Buffer.from(item.value),
});

/** The file has no name, so it disappears however the process ends. */
function openAnonymousFile(): number {
  const directory = mkdtempSync(join(tmpdir(), "etcdctl-"));
  try {
    return openSync(join(directory, "spool"), "w+", 0o600);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

export class Spool<T extends Item> {
  readonly #memoryBytesMax: number;
  /** Sizes of the blocks in the file. Their items precede those in memory. */
  readonly #blockBytes: number[] = [];
  #file: number | undefined;
  #items: T[] = [];
  #memoryBytes = 0;

  constructor(memoryBytesMax = defaultMemoryBytesMax) {
    this.#memoryBytesMax = memoryBytesMax;
  }

  /** Throws CommandError. */
  add(item: T): void {
    this.#items.push(item);
    this.#memoryBytes += memoryBytesOf(item);
    if (this.#memoryBytes > this.#memoryBytesMax) this.spill();
  }

  /** Moves the items in memory to the file. Throws CommandError. */
  spill(): void {
    const block = process.getBuiltinModule("node:v8").serialize(this.#items);
    try {
      writeFileSync((this.#file ??= openAnonymousFile()), block);
    } catch (error) {
      throw new CommandError(ExitCode.Io, `cannot buffer the input in $TMPDIR: ${(error as Error).message}`);
    }
    this.#blockBytes.push(block.length);
    this.#items = [];
    this.#memoryBytes = 0;
  }

  /** Yields all items in their order, a block at a time. */
  *blocks(): Generator<readonly T[], void, undefined> {
    let position = 0;
    for (const bytes of this.#blockBytes) {
      const block = Buffer.allocUnsafe(bytes);
      if (readSync(this.#file!, block, 0, bytes, position) !== bytes)
        throw new Error("the temporary file is truncated");
      position += bytes;
      yield process.getBuiltinModule("node:v8").deserialize(block) as T[];
    }
    yield this.#items;
  }

  *[Symbol.iterator](): Generator<T, void, undefined> {
    for (const block of this.blocks()) yield* block;
  }

  close(): void {
    if (this.#file !== undefined) closeSync(this.#file);
  }
}
