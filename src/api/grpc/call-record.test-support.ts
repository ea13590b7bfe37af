/** For tests of what takes the edge's calls: their records. */
import { callHeaderBytes, CallKind, MetadataTag } from "../../platform/native/index.js";

/** The record of a call with its whole request, or of what becomes of it; a batch of its own. */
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
