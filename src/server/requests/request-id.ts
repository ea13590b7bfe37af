/**
 * Generates request IDs as etcd does (etcd pkg/idutil): the low 16 bits of the member ID, 40 bits of start time in
 * milliseconds, and an 8-bit counter. The low 48 bits are incremented as one number. The time keeps a restarted
 * member's IDs apart from those of its previous run, and the prefix keeps members apart.
 *
 * The 48-bit part, called the sequence, is a safe integer, so the hot path needs no bigint.
 */
import { fail, type Prng } from "../../platform/base/index.js";

const counterBits = 8;
const timestampBits = 40;
const sequenceEnd = 2 ** (counterBits + timestampBits);
/**
 * Upper bound on the number of requests that this member proposed before a restart but that are missing from its WAL.
 * They all had to fit in its memory.
 */
const unloggedRequestsMax = 2 ** 22;
/** Bytes of the longest ID as a protobuf varint. */
export const requestIdVarintBytesMax = 10;

/** Generates the request IDs for one run of one member. */
export class RequestIdGenerator {
  /** The 16 highest bits of every ID. */
  readonly prefix: number;
  #sequence: number;

  /** `startMs` is the wall-clock time at process start, in Unix milliseconds. */
  constructor(memberId: bigint, startMs: number) {
    this.prefix = Number(memberId & 0xffffn);
    this.#sequence = (startMs % 2 ** timestampBits) * 2 ** counterBits;
  }

  /** Returns the sequence number (low 48 bits) of the next request ID. The full ID is `prefix << 48 | sequence`. */
  next(): number {
    this.#sequence = this.peek();
    return this.#sequence;
  }

  /**
   * Moves the sequence above `known`, the highest sequence of previous runs in this member's WAL. If it is not already
   * higher, the clock was set back. IDs must not be reused, or a previous run's entry that commits late would complete
   * a call of this run.
   *
   * Peers may have entries that this member lacks (forwarded to a leader, or not yet on its disk when it exited),
   * possibly from several runs that started with the same `known`. So the sequence skips ahead by a large, random
   * amount.
   */
  startAbove(known: number, prng: Prng): void {
    if (this.#sequence <= known) this.#sequence = (known + unloggedRequestsMax + prng.uint32()) % sequenceEnd;
  }

  /** Returns the request ID sequence number that `next` will return, without consuming it. */
  peek(): number {
    return this.#sequence + 1 === sequenceEnd ? 0 : this.#sequence + 1;
  }

  /** Undoes the last `next`. Only for a request that was rejected before its ID was used. */
  rollBack(): void {
    this.#sequence = (this.#sequence + sequenceEnd - 1) % sequenceEnd;
  }

  /** Returns the full 64-bit ID. Not for the hot path. */
  idOf(sequence: number): bigint {
    return (BigInt(this.prefix) << 48n) | BigInt(sequence);
  }

  /** Writes the ID of `sequence` as a varint at `at` and returns where it ends. */
  writeVarint(sequence: number, into: Uint8Array, at: number): number {
    if (sequence >= sequenceEnd) fail("request ID: sequence over 48 bits", { sequence });
    let low = sequence & (2 ** 28 - 1);
    let middle = Math.floor(sequence / 2 ** 28);
    for (let i = 0; i < 4; i++) {
      into[at++] = (low & 0x7f) | 0x80;
      low >>>= 7;
    }
    // Bits 28..55 of the ID: 20 bits of the sequence, then 8 of the prefix.
    middle += (this.prefix & 0xff) * 2 ** 20;
    let high = this.prefix >>> 8;
    if (middle === 0 && high === 0) return trimVarint(into, at);
    for (let i = 0; i < 4; i++) {
      into[at++] = (middle & 0x7f) | 0x80;
      middle >>>= 7;
    }
    if (high === 0) return trimVarint(into, at);
    // Bits 56..63.
    into[at++] = (high & 0x7f) | 0x80;
    high >>>= 7;
    into[at++] = high;
    return high === 0 ? trimVarint(into, at) : at;
  }
}

/** Drops a varint's trailing bytes whose 7 value bits are all zero, terminates it, and returns its new end. */
function trimVarint(into: Uint8Array, end: number): number {
  while ((into[end - 1]! & 0x7f) === 0 && (into[end - 2]! & 0x80) !== 0) end--;
  into[end - 1]! &= 0x7f;
  return end;
}
