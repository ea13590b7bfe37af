/** The service KV: ranges from the cache where that is allowed, all else from the cluster. */
import { registry } from "../../../platform/metrics/index.js";
import { errorOf, GrpcCode } from "../../../proto/errors/index.js";
import {
  decodeCompactionRequest,
  decodeDeleteRangeRequest,
  decodePutRequest,
  decodeRangeRequest,
  decodeTxnRequest,
  encodeDeleteRangeResponse,
  encodePutResponse,
  encodeRangeRequest,
  encodeRangeResponse,
  encodeTxnResponse,
} from "../../../proto/index.js";
import type { RequestOp, TxnRequest } from "../../../proto/index.js";
import type { ClientCall } from "./client-call.js";
import type { KvStore } from "./kv-store.js";
import { RangeCache, type KeySpan } from "./range-cache.js";
import type { Upstream } from "./upstream.js";

const noEnd = new Uint8Array();

/** What a transaction may write, whichever way it goes. */
function* written({ success, failure }: TxnRequest): Generator<KeySpan> {
  for (const { request } of [...success, ...failure] as readonly RequestOp[]) {
    if (request?.case === "requestPut") yield { key: request.value.key, rangeEnd: noEnd };
    if (request?.case === "requestDeleteRange") yield request.value;
    if (request?.case === "requestTxn") yield* written(request.value);
  }
}

type Ask = () => Promise<Uint8Array>;

export class KvProxy {
  readonly #upstream: Upstream;
  readonly #store: KvStore | null;
  readonly #cache = new RangeCache(registry.gauge("etcd_grpc_proxy_cache_keys_total"));
  readonly #hits = registry.gauge("etcd_grpc_proxy_cache_hits_total");
  readonly #misses = registry.gauge("etcd_grpc_proxy_cache_misses_total");

  /** `store`: layers that change requests and answers; without any, both pass as bytes. */
  constructor(upstream: Upstream, store: KvStore | null) {
    this.#upstream = upstream;
    this.#store = store;
  }

  range(call: ClientCall): void {
    const request = decodeRangeRequest(call.request);
    const canonical = encodeRangeRequest({ ...request, serializable: true });
    // Who may not read a key must not find it here either.
    const name = `${call.token ?? ""}\0${Buffer.from(canonical).toString("latin1")}`;
    if (request.serializable) {
      const known = this.#cache.get(name);
      if (known !== undefined) {
        this.#hits.inc();
        return call.answer(known);
      }
      this.#misses.inc();
    }
    const { moment } = this.#cache;
    const ask = this.#asking(call, "/etcdserverpb.KV/Range", async (store) =>
      encodeRangeResponse(await store.range(request, call)),
    );
    this.#answer(call, async () => {
      const answer = await ask();
      this.#cache.add(name, request, answer, moment);
      return answer;
    });
  }

  put(call: ClientCall): void {
    const request = decodePutRequest(call.request);
    const ask = this.#asking(call, "/etcdserverpb.KV/Put", async (store) =>
      encodePutResponse(await store.put(request, call)),
    );
    this.#write(call, [{ key: request.key, rangeEnd: noEnd }], ask);
  }

  deleteRange(call: ClientCall): void {
    const request = decodeDeleteRangeRequest(call.request);
    const ask = this.#asking(call, "/etcdserverpb.KV/DeleteRange", async (store) =>
      encodeDeleteRangeResponse(await store.deleteRange(request, call)),
    );
    this.#write(call, [request], ask);
  }

  txn(call: ClientCall): void {
    const request = decodeTxnRequest(call.request);
    const ask = this.#asking(call, "/etcdserverpb.KV/Txn", async (store) =>
      encodeTxnResponse(await store.txn(request, call)),
    );
    this.#write(call, [...written(request)], ask);
  }

  compact(call: ClientCall): void {
    const { revision } = decodeCompactionRequest(call.request);
    this.#answer(call, async () => {
      const answer = await this.#upstream.ask("/etcdserverpb.KV/Compact", call.request, call);
      this.#cache.compact(revision);
      return answer;
    });
  }

  rangeStream(call: ClientCall): void {
    call.fail(errorOf(GrpcCode.Unimplemented, "RangeStream is not supported by the gRPC proxy"));
  }

  /** Keys may be gone that nobody has named. */
  forget(): void {
    this.#cache.clear();
  }

  #asking(call: ClientCall, path: string, throughLayers: (store: KvStore) => Promise<Uint8Array>): Ask {
    const store = this.#store;
    return store === null ? () => this.#upstream.ask(path, call.request, call) : () => throughLayers(store);
  }

  /** A range that was asked for before the write's answer may have been read before the write. */
  #write(call: ClientCall, spans: readonly KeySpan[], ask: Ask): void {
    const drop = (): void => spans.forEach((span) => this.#cache.drop(span));
    drop();
    this.#answer(call, () => ask().finally(drop));
  }

  #answer(call: ClientCall, ask: Ask): void {
    ask().then(
      (answer) => call.answer(answer),
      (error: unknown) => call.fail(error),
    );
  }
}
