/** Builds call records, as the edge produces them, for tests of the code that consumes them. */
import { callHeaderBytes, CallKind, MetadataTag } from "../../platform/native/index.js";

/**
 * Returns a batch with one record: a new call with its complete request, or a later event of the given `kind`. Its
 * metadata has `value` under `tag`, unless that is empty.
 */
export function callRecord(
  callId: number,
  message: Uint8Array,
  method: number,
  kind: CallKind = CallKind.Call,
  value = "",
  tag: number = MetadataTag.Token,
): Uint8Array {
  const metadata = value === "" ? [] : [tag, 0, value.length, 0, ...Buffer.from(value)];
  const bytes = new Uint8Array((callHeaderBytes + metadata.length + message.length + 7) & ~7);
  const view = new DataView(bytes.buffer);
  for (const [i, word] of [bytes.length, callId, kind | (method << 16), message.length, metadata.length].entries())
    view.setUint32(4 * i, word, true);
  bytes.set(metadata, callHeaderBytes);
  bytes.set(message, callHeaderBytes + metadata.length);
  return bytes;
}
