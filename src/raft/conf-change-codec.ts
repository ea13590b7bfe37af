/**
 * Decodes only as much of a configuration change as the leader needs before appending it. The full codec is in proto/.
 * The bytes come from clients and peers, so malformed input is reported by the return value instead of an assertion.
 */
import { EntryType } from "../platform/base/index.js";

/** Field number of ConfChangeV2.changes. */
const changesField = 2;

/**
 * Returns whether the change is empty, which requests leaving a joint configuration, or null if `data` is malformed. A
 * version 1 change is never empty.
 */
export function isEmptyConfChange(type: EntryType, data: Uint8Array): boolean | null {
  let empty = true;
  for (let at = 0; at < data.length;) {
    const key = varintEnd(data, at);
    if (key < 0) return null;
    const field = data[at]! >>> 3;
    const wireType = data[at]! & 7;
    // All known fields have one-byte keys, so a longer key is an unknown field.
    if (key === at + 1 && field === changesField && wireType === 2) empty = false;
    at = fieldEnd(data, key, wireType);
    if (at < 0 || at > data.length) return null;
  }
  return type === EntryType.ConfChangeV2 && empty;
}

/** Returns the end offset of the varint at `at`, or -1 if it is unterminated. */
function varintEnd(data: Uint8Array, at: number): number {
  for (let i = at; i < data.length && i < at + 10; i++) {
    if (data[i]! < 0x80) return i + 1;
  }
  return -1;
}

/** Returns the end offset of the value at `at`, or -1 if it is malformed or has an unsupported wire type. */
function fieldEnd(data: Uint8Array, at: number, wireType: number): number {
  switch (wireType) {
    case 0:
      return varintEnd(data, at);
    case 1:
      return at + 8;
    case 2: {
      const start = varintEnd(data, at);
      if (start < 0) return -1;
      let length = 0;
      for (let i = start - 1; i >= at; i--) length = length * 128 + (data[i]! & 0x7f);
      return start + length;
    }
    case 5:
      return at + 4;
    default:
      return -1;
  }
}
