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

/** Size of the smallest block. */
const blockBytes = 128 << 10;
/** A block for a larger value has this many sizes per doubling, so that it can be reused and wastes little. */
const sizesPerDoubling = 8;

export class BlockPool {
  /** Unused blocks by size. */
  readonly #free = new Map<number, Block[]>();
  #freeBytes = 0;
  readonly #freeBytesMax: number;
  readonly #address: (buffer: ArrayBuffer) => number;

  /** Keeps at most `bytesMax` bytes of unused blocks. `address` can be replaced when the blocks never reach LMDB. */
  constructor(bytesMax: number, address: (buffer: ArrayBuffer) => number = addressOf) {
    this.#freeBytesMax = bytesMax;
    this.#address = address;
  }

  /** Returns a block of at least `bytesNeeded`. The block is not zeroed. */
  acquire(bytesNeeded: number): Block {
    const size = blockSizeFor(bytesNeeded);
    const block = this.#free.get(size)?.pop();
    if (block === undefined) return new Block(size, this.#address);
    this.#freeBytes -= size;
    return block;
  }

  release(block: Block): void {
    const size = block.bytes.length;
    if (size > this.#freeBytesMax) return;
    // Blocks of other sizes make room, so that the pool follows a change in the size of values.
    for (const [otherSize, blocks] of this.#free) {
      if (otherSize === size) continue;
      while (this.#freeBytes + size > this.#freeBytesMax && blocks.pop() !== undefined) this.#freeBytes -= otherSize;
    }
    if (this.#freeBytes + size > this.#freeBytesMax) return;
    this.#freeBytes += size;
    const blocks = this.#free.get(size);
    if (blocks === undefined) this.#free.set(size, [block]);
    else blocks.push(block);
  }
}

function blockSizeFor(bytesNeeded: number): number {
  if (bytesNeeded <= blockBytes) return blockBytes;
  const step = 2 ** Math.floor(Math.log2(bytesNeeded)) / sizesPerDoubling;
  return Math.ceil(bytesNeeded / step) * step;
}
