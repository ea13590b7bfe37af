/**
 * Groups the keys under a prefix by a separator, and sums each group from the key index. No record is read. A listing
 * stops after a fixed amount of work, and returns the key at which another can continue.
 */
import { childPrefixLength, prefixEnd } from "../../platform/base/index.js";
import type { KeyUsage, UsageChild, UsageRequest } from "../../proto/index.js";
import type { LiveUsage } from "./contract.js";
import { KeyIndexCursor, type KeyIndex } from "./key-index.js";

/** The keys from `start` up to but not including `end`. A null `end` means unbounded. */
export interface KeyInterval {
  readonly start: Uint8Array;
  readonly end: Uint8Array | null;
}

export interface ChildrenPage {
  readonly children: readonly UsageChild[];
  readonly ungrouped: KeyUsage;
  readonly largest: readonly UsageChild[];
  /** The keys and bytes in all intervals, regardless of where the page starts and ends. */
  readonly total: LiveUsage;
  /** Null if the listing is complete. */
  readonly next: Uint8Array | null;
}

/** The work of one listing, and the cost of each step, in units of one key visited within a group. */
const workMax = 4096;
const workPerKey = 2;
const workPerChild = 12;
const workPerGroup = 48;
const keyBytesPerWork = 128;
const revisionsPerWork = 16;
/** Upper limit of the request's `largest`. */
const largestMax = 100;

const openEnd = Uint8Array.of(0);
const noUsage = (): KeyUsage => ({ keys: 0, bytes: 0, oldRevisions: 0, oldBytes: 0 });

/** Lists children within `intervals`, which must be sorted, disjoint and inside the request's prefix. */
export function listChildren(index: KeyIndex, request: UsageRequest, intervals: readonly KeyInterval[]): ChildrenPage {
  const listing = new Listing(index, request);
  const total = { keys: 0, bytes: 0 };
  let next: Uint8Array | null = null;
  for (const { start, end } of intervals) {
    addLive(total, index, { start, end });
    const from = Buffer.compare(request.start, start) > 0 ? request.start : start;
    if (end === null || Buffer.compare(from, end) < 0) next ??= listing.visit({ start: from, end });
  }
  return { children: listing.children, ungrouped: listing.ungrouped, largest: listing.largest(), total, next };
}

function addLive(sum: { keys: number; bytes: number }, index: KeyIndex, { start, end }: KeyInterval): void {
  const bytes = Buffer.concat([start, end ?? openEnd]);
  const range = [bytes, 0, start.length, start.length, bytes.length] as const;
  sum.keys += index.liveBetween(...range);
  sum.bytes += index.liveBytesBetween(...range);
}

/** The index records of the keys that occupy the most space with their history, the largest first. */
class LargestKeys {
  readonly entries: { readonly record: number; readonly bytes: number }[] = [];
  readonly #limit: number;

  constructor(limit: number) {
    this.#limit = Math.min(limit, largestMax);
  }

  /** Returns whether the key is among the largest so far. */
  offer(record: number, bytes: number): boolean {
    const { entries } = this;
    let at = entries.length;
    while (at > 0 && entries[at - 1]!.bytes < bytes) at--;
    if (at >= this.#limit) return false;
    entries.splice(at, 0, { record, bytes });
    if (entries.length > this.#limit) entries.pop();
    return true;
  }
}

class Listing {
  readonly children: UsageChild[] = [];
  readonly ungrouped = noUsage();
  readonly #index: KeyIndex;
  readonly #request: UsageRequest;
  readonly #cursor: KeyIndexCursor;
  readonly #largestGrouped: LargestKeys;
  readonly #largestUngrouped: LargestKeys;
  #work = 0;

  constructor(index: KeyIndex, request: UsageRequest) {
    this.#index = index;
    this.#request = request;
    this.#cursor = new KeyIndexCursor(index);
    this.#largestGrouped = new LargestKeys(request.largest);
    this.#largestUngrouped = new LargestKeys(request.largest);
  }

  largest(): UsageChild[] {
    return [...this.#largestGrouped.entries, ...this.#largestUngrouped.entries].map(({ record }) => {
      const usage = noUsage();
      this.#addRecord(usage, record);
      return { name: Uint8Array.from(this.#index.tree.keyOf(record)), isGroup: false, usage };
    });
  }

  /** Adds the keys of an interval. Returns the key at which the work ran out, or null if it did not. */
  visit({ start, end }: KeyInterval): Uint8Array | null {
    const { prefix, separator, history } = this.#request;
    const { records } = this.#index;
    this.#seek({ start, end });
    for (let record = this.#cursor.nextRecord(); record !== 0; record = this.#cursor.nextRecord()) {
      const key = this.#index.tree.keyOf(record);
      if (this.#work >= workMax) return Uint8Array.from(key);
      this.#work += workPerKey + key.length / keyBytesPerWork;
      if (!history && records.isClosed(record)) continue;
      const groupLength = childPrefixLength(key, prefix.length, separator);
      const usage = this.#usageFor(key, groupLength);
      if (groupLength === -1) {
        this.#largestUngrouped.offer(record, this.#addRecord(usage, record));
        continue;
      }
      const groupEnd = prefixEnd(key.subarray(0, groupLength));
      const isLast = groupEnd.equals(openEnd) || (end !== null && Buffer.compare(groupEnd, end) >= 0);
      const next = this.#addGroup(usage, { start: key, end: isLast ? end : groupEnd });
      if (next !== null || isLast) return next;
      this.#seek({ start: groupEnd, end });
    }
    return null;
  }

  /** Adds at least one key of a group. Returns the key at which the work ran out, or null if it did not. */
  #addGroup(usage: KeyUsage, group: KeyInterval): Uint8Array | null {
    if (this.#request.history) {
      this.#seek(group);
      for (let record = this.#cursor.nextRecord(); record !== 0; record = this.#cursor.nextRecord()) {
        if (this.#work >= workMax && this.#cursor.visited > 1) return Uint8Array.from(this.#index.tree.keyOf(record));
        this.#work++;
        // The key may become part of the response.
        if (this.#largestGrouped.offer(record, this.#addRecord(usage, record)))
          this.#work += this.#index.records.keyLength(record) / keyBytesPerWork;
      }
    } else {
      // The tree has the sums of its subtrees, so the keys need not be visited.
      addLive(usage, this.#index, group);
    }
    this.#work += workPerGroup;
    return null;
  }

  #seek({ start, end }: KeyInterval): void {
    const until = end ?? openEnd;
    this.#cursor.seek(start, 0, start.length, until, 0, until.length, Infinity);
  }

  /** Returns the sums to which `key` belongs, adding a child if necessary. */
  #usageFor(key: Uint8Array, groupLength: number): KeyUsage {
    const isGroup = groupLength !== -1;
    if (!isGroup && this.#request.groupsOnly) return this.ungrouped;
    const name = isGroup ? key.subarray(0, groupLength) : key;
    const last = this.children.at(-1);
    if (last !== undefined && Buffer.compare(last.name, name) === 0) return last.usage!;
    const usage = noUsage();
    this.children.push({ name: Uint8Array.from(name), isGroup, usage });
    this.#work += workPerChild;
    return usage;
  }

  /** Returns the bytes that it has added. */
  #addRecord(usage: KeyUsage, record: number): number {
    const { records } = this.#index;
    const live = records.isClosed(record) ? 0 : 1;
    const liveBytes = records.liveBytes(record);
    usage.keys += live;
    usage.bytes += liveBytes;
    if (!this.#request.history) return liveBytes;
    const { revisions, oldValueBytes } = records.countRevisions(record);
    const oldRevisions = revisions - live;
    const oldBytes = oldRevisions * records.keyLength(record) + oldValueBytes;
    usage.oldRevisions += oldRevisions;
    usage.oldBytes += oldBytes;
    this.#work += oldRevisions / revisionsPerWork;
    return liveBytes + oldBytes;
  }
}
