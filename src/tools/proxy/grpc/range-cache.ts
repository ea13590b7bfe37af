/**
 * Answers to ranges, for those who do not mind that they are old (serializable). What is written through the proxy
 * drops the answers that it changes; what others write does not, as with etcd's proxy.
 *
 * Invariant: an answer is only kept if nothing was dropped since it was asked for.
 */
import { latin1Of } from "../../../platform/base/index.js";
import type { Value } from "../../../platform/metrics/index.js";
import type { RangeRequest } from "../../../proto/index.js";

const entriesMax = 2048;
const bytesMax = 64 << 20;

export interface KeySpan {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

interface Entry {
  readonly key: string;
  /** "" for one key alone. */
  readonly end: string;
  readonly revision: number;
  readonly answer: Uint8Array;
}

const openEnd = "\0";

function overlaps(entry: Entry, key: string, end: string): boolean {
  const startsBefore = (from: string, until: string, first: string): boolean =>
    until === "" ? from === first : from <= first && (until === openEnd || first < until);
  return startsBefore(entry.key, entry.end, key) || startsBefore(key, end, entry.key);
}

export class RangeCache {
  /** The one used last stands last. */
  readonly #entries = new Map<string, Entry>();
  /** Names of answers about one key, by the key: most are, and most writes are of one key. */
  readonly #ofKeys = new Map<string, Set<string>>();
  /** Names of all others. */
  readonly #ofRanges = new Set<string>();
  readonly #size: Value;
  #bytes = 0;
  #drops = 0;

  /** `size` shows how many answers there are. */
  constructor(size: Value) {
    this.#size = size;
  }

  /** To be handed to `add`. */
  get moment(): number {
    return this.#drops;
  }

  get(name: string): Uint8Array | undefined {
    const entry = this.#entries.get(name);
    if (entry === undefined) return undefined;
    this.#entries.delete(name);
    this.#entries.set(name, entry);
    return entry.answer;
  }

  /** `name` is all that the answer depends on; `moment` is when it was asked for. */
  add(name: string, { key, rangeEnd, revision }: RangeRequest, answer: Uint8Array, moment: number): void {
    if (moment !== this.#drops) return;
    this.#delete(name);
    const entry = { key: latin1Of(key), end: latin1Of(rangeEnd), revision, answer };
    this.#entries.set(name, entry);
    this.#namesLike(entry).add(name);
    this.#bytes += answer.length;
    for (const oldest of this.#entries.keys()) {
      if (this.#entries.size <= entriesMax && this.#bytes <= bytesMax) break;
      this.#delete(oldest);
    }
    this.#size.set(this.#entries.size);
  }

  /** Drops answers that keys of the span are in; those of a given revision stay as they are. */
  drop(span: KeySpan): void {
    const [key, end] = [latin1Of(span.key), latin1Of(span.rangeEnd)];
    const isOld = (entry: Entry): boolean => entry.revision === 0 && overlaps(entry, key, end);
    if (end !== "") return this.#dropWhere(isOld);
    this.#dropWhere(isOld, this.#ofKeys.get(key) ?? []);
    this.#dropWhere(isOld, this.#ofRanges);
  }

  /** The cluster has forgotten what was before `revision`. */
  compact(revision: number): void {
    this.#dropWhere((entry) => entry.revision > 0 && entry.revision < revision);
  }

  clear(): void {
    this.#dropWhere(() => true);
  }

  #dropWhere(isOld: (entry: Entry) => boolean, names: Iterable<string> = this.#entries.keys()): void {
    this.#drops++;
    for (const name of names) if (isOld(this.#entries.get(name)!)) this.#delete(name);
    this.#size.set(this.#entries.size);
  }

  #delete(name: string): void {
    const entry = this.#entries.get(name);
    if (entry === undefined) return;
    this.#bytes -= entry.answer.length;
    this.#entries.delete(name);
    const names = this.#namesLike(entry);
    names.delete(name);
    if (names.size === 0) this.#ofKeys.delete(entry.key);
  }

  #namesLike({ key, end }: Entry): Set<string> {
    if (end !== "") return this.#ofRanges;
    const names = this.#ofKeys.get(key) ?? new Set();
    this.#ofKeys.set(key, names);
    return names;
  }
}
