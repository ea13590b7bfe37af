/**
 * The proxy's KV service. Serializable ranges are served from the cache if possible; everything else goes to the
 * cluster.
 */
import { latin1Of } from "../../../platform/base/index.js";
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
  kvRpc,
} from "../../../proto/index.js";
import type { RequestOp, TxnRequest } from "../../../proto/index.js";
import type { ClientCall } from "./client-call.js";
import type { KvStore } from "./kv-store.js";
import { RangeCache, type KeySpan } from "./range-cache.js";
import type { Upstream } from "./upstream.js";

const noEnd = new Uint8Array();

/** Yields the key spans that a transaction may write, in either branch. */
function* writtenSpans({ success, failure }: TxnRequest): Generator<KeySpan> {
  for (const { request } of [...success, ...failure] as readonly RequestOp[]) {
    if (request?.case === "requestPut") yield { key: request.value.key, rangeEnd: noEnd };
    if (request?.case === "requestDeleteRange") yield request.value;
    if (request?.case === "requestTxn") yield* writtenSpans(request.value);
  }
}

type SendUpstream = () => Promise<Uint8Array>;

export class KvProxy {
  readonly #upstream: Upstream;
  readonly #store: KvStore | null;
  readonly #cache = new RangeCache(registry.gauge("etcd_grpc_proxy_cache_keys_total"));
  readonly #hits = registry.gauge("etcd_grpc_proxy_cache_hits_total");
  readonly #misses = registry.gauge("etcd_grpc_proxy_cache_misses_total");

  /** `store` holds the layers that transform requests and responses. If it is null, both are forwarded as raw bytes. */
  constructor(upstream: Upstream, store: KvStore | null) {
    this.#upstream = upstream;
    this.#store = store;
  }

  range(call: ClientCall): void {
    const request = decodeRangeRequest(call.request);
    const send = this.#upstreamSender(call, kvRpc.Range.path, async (store) =>
      encodeRangeResponse(await store.range(request, call)),
    );
    // Only the cluster knows whether a user still exists, and may still read the keys.
    if (call.token !== undefined) return this.#respond(call, send);
    const canonical = encodeRangeRequest({ ...request, serializable: true });
    const cacheKey = latin1Of(canonical);
    if (request.serializable) {
      const cached = this.#cache.get(cacheKey);
      if (cached !== undefined) {
        this.#hits.inc();
        return call.respond(cached);
      }
      this.#misses.inc();
    }
    const ticket = this.#cache.ticket();
    this.#respond(call, async () => {
      const response = await send();
      this.#cache.add(cacheKey, request, response, ticket);
      return response;
    });
  }

  put(call: ClientCall): void {
    const request = decodePutRequest(call.request);
    const send = this.#upstreamSender(call, kvRpc.Put.path, async (store) =>
      encodePutResponse(await store.put(request, call)),
    );
    this.#write(call, [{ key: request.key, rangeEnd: noEnd }], send);
  }

  deleteRange(call: ClientCall): void {
    const request = decodeDeleteRangeRequest(call.request);
    const send = this.#upstreamSender(call, kvRpc.DeleteRange.path, async (store) =>
      encodeDeleteRangeResponse(await store.deleteRange(request, call)),
    );
    this.#write(call, [request], send);
  }

  txn(call: ClientCall): void {
    const request = decodeTxnRequest(call.request);
    const send = this.#upstreamSender(call, kvRpc.Txn.path, async (store) =>
      encodeTxnResponse(await store.txn(request, call)),
    );
    this.#write(call, [...writtenSpans(request)], send);
  }

  compact(call: ClientCall): void {
    const { revision } = decodeCompactionRequest(call.request);
    this.#respond(call, async () => {
      const response = await this.#upstream.call(kvRpc.Compact.path, call.request, call);
      this.#cache.compact(revision);
      return response;
    });
  }

  rangeStream(call: ClientCall): void {
    call.fail(errorOf(GrpcCode.Unimplemented, "RangeStream is not supported by the gRPC proxy"));
  }

  /** Clears the cache. Called when keys may have been deleted without being named, as by a lease revocation. */
  clearCache(): void {
    this.#cache.clear();
  }

  #upstreamSender(
    call: ClientCall,
    path: string,
    throughLayers: (store: KvStore) => Promise<Uint8Array>,
  ): SendUpstream {
    const store = this.#store;
    return store === null ? () => this.#upstream.call(path, call.request, call) : () => throughLayers(store);
  }

  /**
   * Invalidates the cache both before and after the write, because a range requested before the write's response may
   * have been read before the write.
   */
  #write(call: ClientCall, spans: readonly KeySpan[], send: SendUpstream): void {
    const drop = (): void => spans.forEach((span) => this.#cache.invalidate(span));
    drop();
    this.#respond(call, () => send().finally(drop));
  }

  #respond(call: ClientCall, send: SendUpstream): void {
    send().then(
      (response) => call.respond(response),
      (error: unknown) => call.fail(error),
    );
  }
}
