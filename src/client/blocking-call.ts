/**
 * The call of a command that makes no other. Native code does it: Node's HTTP/2 takes longer to load than such a command
 * takes for all else.
 */
import type { OutgoingHttpHeaders } from "node:http2";
import { clientCall } from "../platform/native/index.js";
import { messageLength, onlyMessage, tooLong } from "./grpc-frames.js";

interface Limits {
  /** For the answer; null: for as long as it takes. */
  readonly waitMs: number | null;
  readonly responseBytesMax: number;
}

/** How long the server's host may keep silent before the other endpoints are tried as well, by other means. */
const connectMs = 200;

/** Null: there is no connection, and nothing was sent. Throws EtcdError. */
export function callBlocking(
  address: string,
  headers: OutgoingHttpHeaders,
  request: Uint8Array,
  { waitMs, responseBytesMax }: Limits,
): Uint8Array | null {
  const allHeaders = { ":scheme": "http", ":authority": address, ...headers };
  const response = clientCall(address, Object.entries(allHeaders).flat().map(String), request, connectMs, waitMs);
  if (response === null) return null;
  const { status, statusText, messages } = response;
  const length = messageLength([messages]);
  if (length > responseBytesMax) throw tooLong(length, responseBytesMax);
  return onlyMessage(status ?? undefined, statusText, messages);
}
