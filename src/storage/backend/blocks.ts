/**
 * Pooled memory blocks that LMDB reads on another thread while JavaScript keeps running. Each is a plain ArrayBuffer at
 * a known address. A block belongs to one write segment from `acquire` until LMDB has flushed that segment, and then
 * returns to the pool. Do not use SharedArrayBuffers: their values arrive corrupted in LMDB.
 */
import { addressOf } from "./lmdb-package.js";

export class Block {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly words: Uint32Array;
  readonly doubles: Float64Array;
  readonly address: number;

  constructor(size: number, address: (buffer: ArrayBuffer) => number) {
    const buffer = new ArrayBuffer(size);
    this.bytes = new Uint8Array(buffer);
    this.view = new DataView(buffer);
    this.words = new Uint32Array(buffer);
    this.doubles = new Float64Array(buffer);
    this.address = address(buffer);
  }
}

/** Size of all pooled blocks. */
const blockBytes = 128 << 10;

export class BlockPool {
  readonly #free: Block[] = [];
  readonly #freeMax: number;
  readonly #address: (buffer: ArrayBuffer) => number;

  /** Keeps at most `bytesMax` bytes of unused blocks. `address` can be replaced when the blocks never reach LMDB. */
  constructor(bytesMax: number, address: (buffer: ArrayBuffer) => number = addressOf) {
    this.#freeMax = Math.ceil(bytesMax / blockBytes);
    this.#address = address;
  }

  /** Returns a pooled block of `blockBytes`, or a dedicated one if more is needed. The block is not zeroed. */
  acquire(bytesNeeded: number): Block {
    if (bytesNeeded > blockBytes) return new Block((bytesNeeded + 7) & ~7, this.#address);
    return this.#free.pop() ?? new Block(blockBytes, this.#address);
  }

  release(block: Block): void {
    if (block.bytes.length === blockBytes && this.#free.length < this.#freeMax) this.#free.push(block);
  }
}
