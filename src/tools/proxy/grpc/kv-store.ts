/** Key-value calls as messages, for the layers that change them on their way to the cluster. */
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
import type { Asker, Upstream } from "./upstream.js";

/** All throw EtcdError. */
export interface KvStore {
  range(request: RangeRequestInit, asker: Asker): Promise<RangeResponse>;
  put(request: PutRequestInit, asker: Asker): Promise<PutResponse>;
  deleteRange(request: DeleteRangeRequestInit, asker: Asker): Promise<DeleteRangeResponse>;
  txn(request: TxnRequestInit, asker: Asker): Promise<TxnResponse>;
}

/** The cluster itself. */
export class ClusterKv implements KvStore {
  readonly #upstream: Upstream;

  constructor(upstream: Upstream) {
    this.#upstream = upstream;
  }

  async range(request: RangeRequestInit, asker: Asker): Promise<RangeResponse> {
    return decodeRangeResponse(await this.#upstream.ask("/etcdserverpb.KV/Range", encodeRangeRequest(request), asker));
  }

  async put(request: PutRequestInit, asker: Asker): Promise<PutResponse> {
    return decodePutResponse(await this.#upstream.ask("/etcdserverpb.KV/Put", encodePutRequest(request), asker));
  }

  async deleteRange(request: DeleteRangeRequestInit, asker: Asker): Promise<DeleteRangeResponse> {
    const bytes = encodeDeleteRangeRequest(request);
    return decodeDeleteRangeResponse(await this.#upstream.ask("/etcdserverpb.KV/DeleteRange", bytes, asker));
  }

  async txn(request: TxnRequestInit, asker: Asker): Promise<TxnResponse> {
    return decodeTxnResponse(await this.#upstream.ask("/etcdserverpb.KV/Txn", encodeTxnRequest(request), asker));
  }
}
