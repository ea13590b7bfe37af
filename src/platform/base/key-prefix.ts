/** Key prefix utilities: the range end of a prefix, and longest-prefix matching. */

/** Returns whether `bytes[start, end)` starts with `prefix`. Does not allocate. */
export function hasPrefix(bytes: Uint8Array, start: number, end: number, prefix: Uint8Array): boolean {
  if (end - start < prefix.length) return false;
  for (let i = 0; i < prefix.length; i++) if (bytes[start + i] !== prefix[i]) return false;
  return true;
}

/**
 * Returns the first key after all keys with this prefix. If there is none, returns a zero byte, which as a range end
 * means the end of the keyspace.
 */
export function prefixEnd(prefix: Uint8Array): Buffer {
  const end = Buffer.from(prefix);
  for (let at = end.length - 1; at >= 0; at--) {
    if (end[at]! === 0xff) continue;
    end[at]!++;
    return end.subarray(0, at + 1);
  }
  return Buffer.of(0);
}

/**
 * Returns the length of the group to which `key` belongs under a prefix of `prefixLength` bytes, or −1 if it belongs to
 * none. A group ends with the first separator after the prefix. A segment cannot be empty, so "/a/b" is in the group
 * "/a/" of the empty prefix. The prefix may end within a segment: "app/1" is in the group "app/" of the prefix "app".
 */
export function childPrefixLength(key: Uint8Array, prefixLength: number, separator: Uint8Array): number {
  if (separator.length === 0) return -1;
  const from = startsSegment(key, prefixLength, separator) ? prefixLength + 1 : prefixLength;
  const at =
    separator.length === 1
      ? key.indexOf(separator[0]!, from)
      : Buffer.from(key.buffer, key.byteOffset, key.length).indexOf(separator, from);
  return at === -1 ? -1 : at + separator.length;
}

/** Returns whether `offset` is the start of the key or directly follows a separator. */
function startsSegment(key: Uint8Array, offset: number, separator: Uint8Array): boolean {
  const start = offset - separator.length;
  return offset === 0 || (start >= 0 && separator.every((byte, i) => key[start + i] === byte));
}

export interface PrefixEntry<T> {
  readonly prefix: Uint8Array;
  readonly value: T;
  /** The entry of the next shorter (or equal) prefix that this prefix starts with, or null. */
  readonly parent: PrefixEntry<T> | null;
}

interface ChainedEntry<T> extends PrefixEntry<T> {
  readonly nextInSlot: ChainedEntry<T> | undefined;
}

/**
 * An immutable map from prefixes to values. One pass over a key finds all prefixes that match it, regardless of the
 * map's size.
 */
export class PrefixMap<T> {
  /**
   * Hash table indexed by the low bits of a prefix's hash. It is kept sparse, because a lookup probes it once for every
   * prefix length in use.
   */
  readonly #slots: (ChainedEntry<T> | undefined)[];
  /** Indexed by length in bytes: 1 if some prefix has that length. */
  readonly #lengths: Uint8Array;

  /** The same prefix may appear more than once. */
  constructor(values: readonly (readonly [prefix: Uint8Array, value: T])[]) {
    const byLength = values.toSorted(([a], [b]) => a.length - b.length);
    this.#lengths = new Uint8Array((byLength.at(-1)?.[0].length ?? -1) + 1);
    this.#slots = Array.from({ length: 2 ** Math.ceil(Math.log2(4 * values.length + 1)) }, () => undefined);
    for (const [prefix, value] of byLength) {
      const parent = this.find(prefix, 0, prefix.length);
      this.#lengths[prefix.length] = 1;
      const slot = this.#slotOf(prefix.reduce(withByte, basis));
      this.#slots[slot] = { prefix, value, parent, nextInSlot: this.#slots[slot] };
    }
  }

  /** Returns the entry of the longest prefix of `bytes[start, end)`, or null. Follow `parent` for the other matches. */
  find(bytes: Uint8Array, start: number, end: number): PrefixEntry<T> | null {
    const lengths = this.#lengths;
    const lengthEnd = Math.min(end - start + 1, lengths.length);
    let found: PrefixEntry<T> | null = null;
    let hash = basis;
    for (let length = 0; length < lengthEnd; length++) {
      if (length > 0) hash = withByte(hash, bytes[start + length - 1]!);
      if (lengths[length] === 1) found = this.#entryOf(hash, bytes, start, length) ?? found;
    }
    return found;
  }

  #entryOf(hash: number, bytes: Uint8Array, start: number, length: number): PrefixEntry<T> | undefined {
    let entry = this.#slots[this.#slotOf(hash)];
    while (
      entry !== undefined &&
      !(entry.prefix.length === length && hasPrefix(bytes, start, start + length, entry.prefix))
    )
      entry = entry.nextInSlot;
    return entry;
  }

  #slotOf(hash: number): number {
    return hash & (this.#slots.length - 1);
  }
}

/* FNV-1a. */
const basis = 0x811c9dc5 | 0;
const withByte = (hash: number, byte: number): number => Math.imul(hash ^ byte, 0x01000193);
