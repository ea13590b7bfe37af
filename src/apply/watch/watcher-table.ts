/**
 * Stores all watchers of the member, which may number a million. A watcher is an integer handle to a 64-byte record and
 * its key bytes.
 *
 * A watcher is in one of these states:
 * - Indexed: in the index of synced watchers, or in the index of a catch-up pass that replays history to it.
 * - Pending: waiting for a catch-up pass.
 * - Held: waiting for its client to read what it was sent.
 * - Compacted: notified that its revision is compacted. It only reserves its ID until the client cancels it.
 *
 * Handles are reused. Code that stores one must also store the watcher's group, or its slot in a batch, to detect
 * that the handle now belongs to another watcher.
 */
import { hashOfBytes, KeyBytes } from "../../platform/base/index.js";
import type { BucketLinks } from "./buckets.js";
import { Slab } from "./slab.js";
import type { WatchStream } from "./watch-stream.js";
import { type Watcher, none, type WatchId } from "./watcher.js";
import type { WatcherList } from "./watcher.js";

export const WatcherState = { Indexed: 0, Pending: 1, Held: 2, Compacted: 3 } as const;
export type WatcherState = (typeof WatcherState)[keyof typeof WatcherState];

/** Parameters of a new watcher. */
interface WatcherOptions {
  readonly id: WatchId;
  readonly start: Uint8Array;
  /** Exclusive end of the range. Null means unbounded, and undefined means the single key `start`. */
  readonly end: Uint8Array | null | undefined;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  readonly prevKv: boolean;
  readonly fragment: boolean;
  readonly progressNotify: boolean;
  /**
   * The lowest revision to send to the watcher. `startsInFuture` is true if the store has not reached its start
   * revision.
   */
  readonly minRevision: number;
  readonly startsInFuture: boolean;
}

// Field indexes in a record. All are int32, except `minRevision`, a double that occupies fields 2 and 3. The ID is an
// int64 in two halves.
const idLow = 0;
const idHigh = 1;
const minRevision = 1;
const waitsSince = 4;
const nextId = 5;
const streamNumber = 6;
const keyAddress = 7;
const startLength = 8;
/** Length of the range end: −1 for a single key, 0 for an unbounded range. */
const endLength = 9;
const next = 10;
const previous = 11;
const nextKey = 12;
const group = 13;
const slotField = 14;
const flags = 15;

const Flag = {
  noPut: 1,
  noDelete: 2,
  prevKv: 4,
  fragment: 8,
  progressNotify: 16,
  progressDue: 32,
  startsInFuture: 64,
} as const;
const stateShift = 8;
const flagMask = (1 << stateShift) - 1;

const twoPow32 = 0x1_0000_0000;

export class WatcherTable {
  readonly #slab = new Slab();
  readonly #keys = new KeyBytes();
  readonly #streams: (WatchStream | undefined)[] = [];
  readonly #freeStreams: number[] = [];
  /** Head of the free list, which is linked through `next`. */
  #firstFree: Watcher = none;
  #end = 0;
  #count = 0;
  readonly #hashBasis: number;
  /** Links for the hash tables by start key, and by ID within a stream. */
  readonly byKey: BucketLinks;
  readonly byId: BucketLinks;

  /** `hashBasis` should be random, so that clients cannot provoke hash collisions. */
  constructor(hashBasis: number) {
    this.#hashBasis = hashBasis;
    const slab = this.#slab;
    const keys = this.#keys;
    const links = (field: number, hash: (watcher: Watcher) => number): BucketLinks => ({
      hash,
      next: (watcher) => slab.int(watcher, field),
      setNext: (watcher, other) => slab.setInt(watcher, field, other),
    });
    this.byKey = links(nextKey, (watcher) =>
      keys.hash(this.#address(watcher), slab.int(watcher, startLength), hashBasis),
    );
    this.byId = links(nextId, (watcher) => this.#hashId(slab.int(watcher, idLow), slab.int(watcher, idHigh)));
  }

  get count(): number {
    return this.#count;
  }

  addStream(stream: WatchStream): void {
    stream.number = this.#freeStreams.pop() ?? this.#streams.length;
    this.#streams[stream.number] = stream;
  }
  /** Unregisters a stream, which must have no watchers left. */
  removeStream({ number }: WatchStream): void {
    this.#streams[number] = undefined;
    this.#freeStreams.push(number);
  }

  /** Creates a watcher that is not in any list or index yet. */
  add(stream: WatchStream, options: WatcherOptions): Watcher {
    const watcher = this.#allocate();
    const slab = this.#slab;
    slab.setInt(watcher, idLow, lowOf(options.id));
    slab.setInt(watcher, idHigh, highOf(options.id));
    slab.setDouble(watcher, minRevision, options.minRevision);
    slab.setInt(watcher, waitsSince, 0);
    slab.setInt(watcher, streamNumber, stream.number);
    this.#setKeys(watcher, options);
    for (const field of [next, previous, nextKey, nextId, group, slotField]) slab.setInt(watcher, field, none);
    slab.setInt(watcher, flags, flagsOf(options));
    return watcher;
  }

  remove(watcher: Watcher): void {
    const slab = this.#slab;
    const length = slab.int(watcher, startLength) + Math.max(0, slab.int(watcher, endLength));
    this.#keys.remove(this.#address(watcher), length);
    slab.setInt(watcher, group, none);
    slab.setInt(watcher, slotField, none);
    slab.setInt(watcher, next, this.#firstFree);
    this.#firstFree = watcher;
    this.#count--;
  }

  stream(watcher: Watcher): WatchStream {
    return this.#streams[this.#slab.int(watcher, streamNumber)]!;
  }
  id(watcher: Watcher): WatchId {
    const low = this.#slab.int(watcher, idLow) >>> 0;
    const high = this.#slab.int(watcher, idHigh);
    const number = high * twoPow32 + low;
    return Number.isSafeInteger(number) ? number : (BigInt(high) << 32n) | BigInt(low);
  }

  hasId(watcher: Watcher, id: WatchId): boolean {
    return this.#slab.int(watcher, idLow) === lowOf(id) && this.#slab.int(watcher, idHigh) === highOf(id);
  }
  /** Hashes an ID in the same way as `byId.hash`. */
  hashOfId(id: WatchId): number {
    return this.#hashId(lowOf(id), highOf(id));
  }

  /** Returns true if the watcher's filters accept this type of event. */
  wants(watcher: Watcher, isDelete: boolean): boolean {
    return !this.#has(watcher, isDelete ? Flag.noDelete : Flag.noPut);
  }
  prevKv(watcher: Watcher): boolean {
    return this.#has(watcher, Flag.prevKv);
  }
  fragment(watcher: Watcher): boolean {
    return this.#has(watcher, Flag.fragment);
  }
  progressNotify(watcher: Watcher): boolean {
    return this.#has(watcher, Flag.progressNotify);
  }
  /** Returns true if the watcher's start revision was in the future when it was created. */
  startsInFuture(watcher: Watcher): boolean {
    return this.#has(watcher, Flag.startsInFuture);
  }
  /** Returns true if the watcher has had no event since its stream's progress notification timer last fired. */
  progressDue(watcher: Watcher): boolean {
    return this.#has(watcher, Flag.progressDue);
  }
  setProgressDue(watcher: Watcher, isDue: boolean): void {
    const before = this.#slab.int(watcher, flags);
    this.#slab.setInt(watcher, flags, isDue ? before | Flag.progressDue : before & ~Flag.progressDue);
  }

  state(watcher: Watcher): WatcherState {
    return (this.#slab.int(watcher, flags) >> stateShift) as WatcherState;
  }
  setState(watcher: Watcher, state: WatcherState): void {
    this.#slab.setInt(watcher, flags, (this.#slab.int(watcher, flags) & flagMask) | (state << stateShift));
  }

  /** Returns the lowest revision to send to the watcher. */
  minRevision(watcher: Watcher): number {
    return this.#slab.double(watcher, minRevision);
  }
  /** Returns the first sub revision of `minRevision` that the watcher needs. It is 0 except after a fragment. */
  firstSub(watcher: Watcher): number {
    const stream = this.stream(watcher);
    return stream.fragmented === watcher ? stream.fragmentedSub : 0;
  }
  setMinRevision(watcher: Watcher, revision: number): void {
    this.#slab.setDouble(watcher, minRevision, revision);
  }
  /**
   * Returns the sequence number at which the unsynced watcher started waiting for its next response, so that the
   * longest-waiting one can be served first. It wraps around at 2^32.
   */
  waitsSince(watcher: Watcher): number {
    return this.#slab.int(watcher, waitsSince);
  }
  setWaitsSince(watcher: Watcher, since: number): void {
    this.#slab.setInt(watcher, waitsSince, since);
  }

  /**
   * Returns the number of the `RangeIndex` that contains the watcher. Valid while its state is `WatcherState.Indexed`.
   */
  group(watcher: Watcher): number {
    return this.#slab.int(watcher, group);
  }
  setGroup(watcher: Watcher, index: number): void {
    this.#slab.setInt(watcher, group, index);
  }
  /** Returns the slot that tracks the watcher's pending events in an event batch, or −1. See `PendingDeliveries`. */
  deliverySlot(watcher: Watcher): number {
    return this.#slab.int(watcher, slotField);
  }
  setDeliverySlot(watcher: Watcher, number: number): void {
    this.#slab.setInt(watcher, slotField, number);
  }

  // Key accessors.

  isSingle(watcher: Watcher): boolean {
    return this.#slab.int(watcher, endLength) === -1;
  }
  /** Returns the start key as a Latin-1 string. */
  startText(watcher: Watcher): string {
    return this.#keys.text(this.#address(watcher), 0, this.#slab.int(watcher, startLength));
  }
  /** Returns the range end as a Latin-1 string, or null if the range is unbounded. */
  endText(watcher: Watcher): string | null {
    const from = this.#slab.int(watcher, startLength);
    const length = this.#slab.int(watcher, endLength);
    return length === 0 ? null : this.#keys.text(this.#address(watcher), from, from + length);
  }
  /** Hashes a key in the same way as `byKey.hash`. */
  hashOf(bytes: Uint8Array, start: number, end: number): number {
    return hashOfBytes(bytes, start, end, this.#hashBasis);
  }
  startsAt(watcher: Watcher, bytes: Uint8Array, start: number, end: number): boolean {
    const length = this.#slab.int(watcher, startLength);
    return length === end - start && this.#keys.equals(this.#address(watcher), length, bytes, start);
  }
  haveSameStart(a: Watcher, b: Watcher): boolean {
    const length = this.#slab.int(a, startLength);
    if (length !== this.#slab.int(b, startLength)) return false;
    return this.#keys.areEqual(this.#address(a), this.#address(b), length);
  }

  // Intrusive lists of watchers: those of one key range in a `RangeIndex`, those that wait for their client to read,
  // and those that wait for a catch-up pass.

  next(watcher: Watcher): Watcher {
    return this.#slab.int(watcher, next);
  }
  previous(watcher: Watcher): Watcher {
    return this.#slab.int(watcher, previous);
  }
  /** Links two neighbors. Either may be `none`. */
  link(before: Watcher, after: Watcher): void {
    if (before !== none) this.#slab.setInt(before, next, after);
    if (after !== none) this.#slab.setInt(after, previous, before);
  }
  append(list: WatcherList, watcher: Watcher): void {
    this.link(list.last, watcher);
    this.link(watcher, none);
    if (list.first === none) list.first = watcher;
    list.last = watcher;
  }
  unlink(list: WatcherList, watcher: Watcher): void {
    const [before, after] = [this.previous(watcher), this.next(watcher)];
    this.link(before, after);
    if (before === none) list.first = after;
    if (after === none) list.last = before;
  }

  #hashId(low: number, high: number): number {
    const hash = Math.imul(low ^ this.#hashBasis, 0x85ebca6b) ^ Math.imul(high ^ (low >>> 13), 0xc2b2ae35);
    return (Math.imul(hash ^ (hash >>> 15), 0x27d4eb2f) ^ (hash >>> 16)) >>> 0;
  }

  #address(watcher: Watcher): number {
    return this.#slab.int(watcher, keyAddress) >>> 0;
  }

  #has(watcher: Watcher, flag: number): boolean {
    return (this.#slab.int(watcher, flags) & flag) !== 0;
  }

  #allocate(): Watcher {
    this.#count++;
    const watcher = this.#firstFree;
    if (watcher === none) {
      this.#slab.reserve(this.#end + 1);
      return this.#end++;
    }
    this.#firstFree = this.#slab.int(watcher, next);
    return watcher;
  }

  #setKeys(watcher: Watcher, { start, end }: WatcherOptions): void {
    const slab = this.#slab;
    const both = end === undefined || end === null ? start : Buffer.concat([start, end]);
    slab.setInt(watcher, keyAddress, this.#keys.add(both, 0, both.length));
    slab.setInt(watcher, startLength, start.length);
    slab.setInt(watcher, endLength, end === undefined ? -1 : end === null ? 0 : end.length);
  }
}

function lowOf(id: WatchId): number {
  return typeof id === "number" ? id | 0 : Number(BigInt.asIntN(32, id));
}

function highOf(id: WatchId): number {
  return typeof id === "number" ? Math.floor(id / twoPow32) : Number(BigInt.asIntN(32, id >> 32n));
}

function flagsOf(options: WatcherOptions): number {
  let bits: number = Flag.progressDue;
  for (const name of ["noPut", "noDelete", "prevKv", "fragment", "progressNotify", "startsInFuture"] as const) {
    if (options[name]) bits |= Flag[name];
  }
  return bits;
}
