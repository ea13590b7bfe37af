/**
 * The KV service as an interface over decoded messages, for the layers that transform requests on their way to the
 * cluster.
 */
import type { EtcdClient } from "../../../client/index.js";
import { kvRpc, type Method } from "../../../proto/index.js";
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
import type { Caller } from "./upstream.js";

/** One layer of key-value request handling. All methods throw EtcdError. */
export interface KvStore {
  range(request: RangeRequestInit, caller: Caller): Promise<RangeResponse>;
  put(request: PutRequestInit, caller: Caller): Promise<PutResponse>;
  deleteRange(request: DeleteRangeRequestInit, caller: Caller): Promise<DeleteRangeResponse>;
  txn(request: TxnRequestInit, caller: Caller): Promise<TxnResponse>;
}

/** Returns the bottom layer, which sends requests to the cluster. */
export function clusterKv(client: EtcdClient): KvStore {
  const sender =
    <Request, Response>(method: Method<Request, Response>) =>
    (request: Request, { token, signal }: Caller): Promise<Response> =>
      client.invoke(method, request, { token, signal });
  return {
    range: sender(kvRpc.Range),
    put: sender(kvRpc.Put),
    deleteRange: sender(kvRpc.DeleteRange),
    txn: sender(kvRpc.Txn),
  };
}
