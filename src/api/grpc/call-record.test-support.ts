/** Builds call records, as the edge produces them, for tests of the code that consumes them. */
import { callHeaderBytes, CallKind, MetadataTag } from "../../platform/native/index.js";

/** Returns a batch with one record: a new call with its complete request, or a later event of the given `kind`. */
export function callRecord(
  callId: number,
  message: Uint8Array,
  method: number,
  kind: CallKind = CallKind.Call,
  token = "",
): Uint8Array {
  const metadata = token === "" ? [] : [MetadataTag.Token, 0, token.length, 0, ...Buffer.from(token)];
  const bytes = new Uint8Array((callHeaderBytes + metadata.length + message.length + 7) & ~7);
  const view = new DataView(bytes.buffer);
  for (const [i, word] of [bytes.length, callId, kind | (method << 16), message.length, metadata.length].entries())
    view.setUint32(4 * i, word, true);
  bytes.set(metadata, callHeaderBytes);
  bytes.set(message, callHeaderBytes + metadata.length);
  return bytes;
}
