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

/** Every method rejects with an EtcdError if the member returns an error. */
export interface ConcurrencyClient {
  /** True if the caller has canceled the call or its deadline has passed. */
  readonly isCanceled: boolean;
  range(request: RangeRequestInit): Promise<RangeResponse>;
  deleteRange(request: DeleteRangeRequestInit): Promise<DeleteRangeResponse>;
  /** `isRepeatable` marks a transaction that the client may send again after a lost connection. */
  txn(request: TxnRequestInit, options?: { readonly isRepeatable: boolean }): Promise<TxnResponse>;
  grantLease(request: LeaseGrantRequestInit): Promise<LeaseGrantResponse>;
  /**
   * Yields the responses of one watch, including the creation response, until the consumer stops iterating. Throws if
   * the caller cancels, and finishes if the member ends the watch.
   */
  watch(request: WatchCreateRequestInit): AsyncIterable<WatchResponse>;
}
