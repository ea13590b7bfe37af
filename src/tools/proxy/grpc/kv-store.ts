/**
 * The KV service as an interface over decoded messages, for the layers that transform requests on their way to the
 * cluster.
 */
import {
  decodeDeleteRangeResponse,
  decodePutResponse,
  decodeRangeResponse,
  decodeTxnResponse,
  encodeDeleteRangeRequest,
  encodePutRequest,
  encodeRangeRequest,
  encodeTxnRequest,
} from "../../../proto/index.js";
import type {
  DeleteRangeRequestInit,
  DeleteRangeResponse,
  PutRequestInit,
  PutResponse,
  RangeRequestInit,
  RangeResponse,
  TxnRequestInit,
  TxnResponse,
} from "../../../proto/index.js";
import type { Caller, Upstream } from "./upstream.js";

/** One layer of key-value request handling. All methods throw EtcdError. */
export interface KvStore {
  range(request: RangeRequestInit, caller: Caller): Promise<RangeResponse>;
  put(request: PutRequestInit, caller: Caller): Promise<PutResponse>;
  deleteRange(request: DeleteRangeRequestInit, caller: Caller): Promise<DeleteRangeResponse>;
  txn(request: TxnRequestInit, caller: Caller): Promise<TxnResponse>;
}

/** The bottom layer, which sends requests to the cluster. */
export class ClusterKv implements KvStore {
  readonly #upstream: Upstream;

  constructor(upstream: Upstream) {
    this.#upstream = upstream;
  }

  async range(request: RangeRequestInit, caller: Caller): Promise<RangeResponse> {
    return decodeRangeResponse(
      await this.#upstream.call("/etcdserverpb.KV/Range", encodeRangeRequest(request), caller),
    );
  }

  async put(request: PutRequestInit, caller: Caller): Promise<PutResponse> {
    return decodePutResponse(await this.#upstream.call("/etcdserverpb.KV/Put", encodePutRequest(request), caller));
  }

  async deleteRange(request: DeleteRangeRequestInit, caller: Caller): Promise<DeleteRangeResponse> {
    const bytes = encodeDeleteRangeRequest(request);
    return decodeDeleteRangeResponse(await this.#upstream.call("/etcdserverpb.KV/DeleteRange", bytes, caller));
  }

  async txn(request: TxnRequestInit, caller: Caller): Promise<TxnResponse> {
    return decodeTxnResponse(await this.#upstream.call("/etcdserverpb.KV/Txn", encodeTxnRequest(request), caller));
  }
}
