/** The operations that locks and elections perform on behalf of one caller. */
import type {
  DeleteRangeRequestInit,
  DeleteRangeResponse,
  LeaseGrantRequestInit,
  LeaseGrantResponse,
  RangeRequestInit,
  RangeResponse,
  TxnRequestInit,
  TxnResponse,
  WatchCreateRequestInit,
  WatchResponse,
} from "../../proto/index.js";
import type { Holders } from "./holders.js";

export interface TxnOptions {
  /** Whether the client may send the transaction again after a lost connection. */
  readonly isRepeatable: boolean;
  /** Whether the transaction deletes the key that a failed call has written. It must run even if the caller has gone. */
  readonly isUndo?: boolean;
}

/** Every method rejects with an EtcdError if the member returns an error. */
export interface ConcurrencyClient {
  /** True if the caller has canceled the call or its deadline has passed. */
  readonly isCanceled: boolean;
  /** Shared by all of a member's callers. */
  readonly holders?: Holders;
  range(request: RangeRequestInit): Promise<RangeResponse>;
  deleteRange(request: DeleteRangeRequestInit): Promise<DeleteRangeResponse>;
  txn(request: TxnRequestInit, options?: TxnOptions): Promise<TxnResponse>;
  grantLease(request: LeaseGrantRequestInit): Promise<LeaseGrantResponse>;
  /**
   * Yields the responses of one watch, including the creation response, until the consumer stops iterating. Throws if
   * the caller cancels, and finishes if the member ends the watch.
   */
  watch(request: WatchCreateRequestInit): AsyncIterable<WatchResponse>;
}
