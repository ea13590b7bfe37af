/**
 * One gRPC call on a connection of its own; `native/core/src/edge/client_call.rs` makes it.
 * Thread: any, which it holds until the answer is there.
 */
import { addon } from "./addon.js";

/** What the server said; without a status, the connection ended before it came. */
interface ClientResponse {
  readonly status: string | null;
  readonly statusText: string;
  /** Each message behind its prefix. */
  readonly messages: Buffer;
}

/** Null: it takes a connection of another kind, or there is none within `connectMs`, and nothing was sent. */
type ClientCall = (
  address: string,
  /** Names and values in turn. */
  headers: readonly string[],
  message: Uint8Array,
  connectMs: number,
  /** Null: for as long as the server takes. When it is over, the status is DEADLINE_EXCEEDED. */
  waitMs: number | null,
) => ClientResponse | null;

// The addon is built from this tree, or published with this version.
export const { clientCall } = addon as { readonly clientCall: ClientCall };
