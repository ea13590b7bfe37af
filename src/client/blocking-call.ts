/**
 * Makes a unary call synchronously in native code, for commands that make only one call. That saves loading Node's
 * socket modules, a large part of such a command's run time.
 */
import { clientCall } from "../platform/native/index.js";
import { MessageReader, noResponse, readingFailed, statusError } from "./core/index.js";

interface Limits {
  /** Time to wait for the response, or null to wait indefinitely. */
  readonly waitMs: number | null;
  readonly responseBytesMax: number;
}

/**
 * Connection timeout. After it, the caller connects asynchronously, and also tries the other endpoints.
 */
const connectMs = 200;

/** Returns the response message, or null if the request was not sent or was refused. Throws EtcdError. */
export function callBlocking(
  address: string,
  headers: Readonly<Record<string, string>>,
  request: Uint8Array,
  { waitMs, responseBytesMax }: Limits,
): Uint8Array | null {
  const response = clientCall(address, Object.entries(headers).flat(), request, connectMs, waitMs);
  if (response === null) return null;
  let message: Uint8Array | undefined;
  const reader = new MessageReader(responseBytesMax);
  const error =
    reader.read(response.messages, { message: (bytes) => (message = bytes) }) ??
    statusError(response.status ?? undefined, response.statusText);
  if (error !== null) throw error;
  if (reader.isInsideMessage) throw readingFailed("unexpected EOF");
  if (message === undefined) throw noResponse();
  return message;
}
