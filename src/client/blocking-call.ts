/**
 * Makes a unary call synchronously in native code, for commands that make only one call. Loading Node's HTTP/2 module
 * would take longer than the rest of such a command.
 */
import type { OutgoingHttpHeaders } from "node:http2";
import { clientCall } from "../platform/native/index.js";
import { messageLength, onlyMessage, tooLong } from "./grpc-frames.js";

interface Limits {
  /** Time to wait for the response, or null to wait indefinitely. */
  readonly waitMs: number | null;
  readonly responseBytesMax: number;
}

/**
 * Connection timeout. After it, the caller falls back to Node's HTTP/2 client, which also tries the other endpoints.
 */
const connectMs = 200;

/** Returns the response message, or null if connecting failed and nothing was sent. Throws EtcdError. */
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
