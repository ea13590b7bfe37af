/** The edge's links to the HTTP threads; `native/core/src/edge/gateway.rs` describes them. Thread: any. */
import { addon } from "./addon.js";
import { gatewayCallBit } from "./call-batch.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as {
  setGatewayMailbox(thread: number, handle: number | null): void;
  setGatewayResponseBytes(thread: number, unsentBytes: number, otherBytes: number): void;
  gatewayResponseBytes(unsentOnly: boolean): number;
  setGatewaySocket(thread: number, path: string | null): void;
  gatewayClients(thread: number): number;
};

/** The call IDs from `gatewayCallBit` on are divided among the HTTP threads, in ranges of this size. */
export const callIdsPerHttpThread = 1 << 28;
export const httpThreadsMax = gatewayCallBit / callIdsPerHttpThread;

/** Sets the mailbox that receives replies to a thread's calls, one batch per message. Null unsets it. */
export function setGatewayMailbox(handle: number | null, thread = 0): void {
  native.setGatewayMailbox(thread, handle);
}

/** The memory that the HTTP threads hold for responses. */
export interface ResponseBytes {
  /** Publishes this thread's part. */
  set(unsentBytes: number, otherBytes: number): void;
  /** Returns the total of all threads, or only its unsent part. */
  total(unsentOnly: boolean): number;
}

export function gatewayResponseBytes(thread: number): ResponseBytes {
  return {
    set: (unsentBytes, otherBytes) => native.setGatewayResponseBytes(thread, unsentBytes, otherBytes),
    total: native.gatewayResponseBytes,
  };
}

/** Opens a further thread to the JSON gateway's clients or, with null, closes it. */
export const setGatewaySocket: (thread: number, path: string | null) => void = native.setGatewaySocket;

/** Returns the number of clients that are assigned to a thread. A client loses its assignment after a few idle seconds. */
export const gatewayClients: (thread: number) => number = native.gatewayClients;
