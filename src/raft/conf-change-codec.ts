/**
 * Decodes only as much of a configuration change as the leader needs before appending it. The full codec is in proto/.
 * The bytes come from clients and peers, so malformed input is reported by the return value instead of an assertion.
 */
import { EntryType } from "../platform/base/index.js";
import { skipField, skipVarint, WireType } from "../proto/index.js";

/** Field number of ConfChangeV2.changes. */
const changesField = 2;

/**
 * Returns whether the change is empty, which requests leaving a joint configuration, or null if `data` is malformed. A
 * version 1 change is never empty.
 */
export function isEmptyConfChange(type: EntryType, data: Uint8Array): boolean | null {
  let empty = true;
  for (let at = 0; at < data.length;) {
    const key = skipVarint(data, at, data.length);
    if (key < 0) return null;
    const field = data[at]! >>> 3;
    const wireType = data[at]! & 7;
    // All known fields have one-byte keys, so a longer key is an unknown field.
    if (key === at + 1 && field === changesField && wireType === WireType.Bytes) empty = false;
    if (wireType === WireType.StartGroup) return null;
    at = skipField(data, key, data.length, wireType);
    if (at < 0) return null;
  }
  return type === EntryType.ConfChangeV2 && empty;
}
