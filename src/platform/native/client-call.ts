/**
 * Makes a single gRPC call on a dedicated connection. Implemented in `native/core/src/edge/client_call.rs`.
 *
 * Thread: any. The call blocks the thread until the response arrives.
 */
import { addon } from "./addon.js";

/** The server's response. `status` is null if the connection closed before a status arrived. */
interface ClientResponse {
  readonly status: string | null;
  readonly statusText: string;
  /** The response messages, each with its gRPC length prefix. */
  readonly messages: Buffer;
}

/**
 * Returns null, without sending the request, if the address needs an unsupported kind of connection or no connection is
 * established within `connectMs`.
 */
type ClientCall = (
  address: string,
  /** Request headers, as alternating names and values. */
  headers: readonly string[],
  message: Uint8Array,
  connectMs: number,
  /** Timeout for the response, after which the status is DEADLINE_EXCEEDED. Null waits indefinitely. */
  waitMs: number | null,
) => ClientResponse | null;

// The cast is safe because the addon is built from this tree or published with this version.
export const { clientCall } = addon as { readonly clientCall: ClientCall };
