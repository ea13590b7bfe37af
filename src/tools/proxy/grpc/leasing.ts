/**
 * Implements --experimental-leasing-prefix. A key that is read is leased, and then served from memory until another
 * client wants to change it. The protocol is that of etcd's clientv3/leasing, so etcd's proxies and ours can share a
 * cluster:
 *
 *   prefix + key   the leasing key: exists while the key is leased, and is attached to the owner's lease
 *   "REVOKE"       as its value, requests the key's release; the owner releases it by deleting the leasing key
 *
 * Every write checks within its own transaction that no other owner has leased the keys that it changes.
 */
import { setTimeout as delay } from "node:timers/promises";
import { latin1Of, type Logger } from "../../../platform/base/index.js";
import { clientText, LeaseSession, Watch, type EtcdClient } from "../../../client/index.js";
import {
  CompareResult,
  comparison,
  createdAt,
  deleteOp,
  EventType,
  leaseRpc,
  newDeleteRangeResponse,
  newPutResponse,
  putOp,
  rangeOp,
} from "../../../proto/index.js";
import type {
  CompareInit,
  DeleteRangeRequestInit,
  DeleteRangeResponse,
  KeyValue,
  PutRequestInit,
  PutResponse,
  RangeRequestInit,
  RangeResponse,
  RequestOpInit,
  TxnRequestInit,
  TxnResponse,
} from "../../../proto/index.js";
import type { KvStore } from "./kv-store.js";
import { LeasedKeys, filterResponse, type LeasedKey } from "./leased-keys.js";
import { Namespace } from "./namespace.js";
import type { KeySpan } from "./range-cache.js";
import type { Caller } from "./upstream.js";

const ttlSeconds = 60;
const retryMs = 1000;
const revoke = Buffer.from("REVOKE");
const noEnd = new Uint8Array();

const requestReleaseOp = (key: Uint8Array): RequestOpInit => putOp({ key, value: revoke, ignoreLease: true });

/** Yields the key spans that the operations may write. */
function* writesOf(ops: readonly RequestOpInit[]): Generator<KeySpan> {
  for (const { request } of ops) {
    if (request?.case === "requestPut") yield { key: request.value.key ?? noEnd, rangeEnd: noEnd };
    if (request?.case === "requestDeleteRange")
      yield { key: request.value.key ?? noEnd, rangeEnd: request.value.rangeEnd ?? noEnd };
    if (request?.case === "requestTxn")
      yield* writesOf([...(request.value.success ?? []), ...(request.value.failure ?? [])]);
  }
}

const isWithin = ({ key, rangeEnd }: KeySpan, one: string): boolean => {
  const [first, end] = [latin1Of(key), latin1Of(rangeEnd)];
  return end === "" ? one === first : one >= first && (end === "\0" || one < end);
};

export class LeasingKv implements KvStore {
  readonly #inner: KvStore;
  readonly #client: EtcdClient;
  readonly #namespace: Namespace | null;
  readonly #leasingKeys: Namespace;
  readonly #logger: Logger;
  readonly #keys = new LeasedKeys();
  /** Resolves once there is a lease session to which leasing keys can be attached. */
  #ready: Promise<LeaseSession>;
  #session: LeaseSession | null = null;

  /** `namespace` is the namespace that `inner` applies to keys, if any. */
  constructor(
    inner: KvStore,
    {
      client,
      namespace,
      prefix,
      logger,
    }: { client: EtcdClient; namespace: Namespace | null; prefix: string; logger: Logger },
  ) {
    this.#inner = inner;
    this.#client = client;
    this.#namespace = namespace;
    this.#leasingKeys = new Namespace(prefix);
    this.#logger = logger;
    this.#ready = this.#openSession();
  }

  async range(request: RangeRequestInit, caller: Caller): Promise<RangeResponse> {
    const { key = noEnd, rangeEnd = noEnd, revision = 0, serializable = false } = request;
    const session = this.#session;
    const readUncached = (): Promise<RangeResponse> => this.#inner.range(request, caller);
    if (rangeEnd.length > 0 || revision > 0 || session?.isAlive !== true) return readUncached();
    // Only the cluster knows whether a user still exists, and may still read the key.
    if (caller.token !== undefined) return readUncached();
    const name = latin1Of(key);
    const leased = this.#keys.get(name);
    if (leased !== undefined) return filterResponse(request, await this.#read(leased, key, caller));
    if (serializable || !this.#keys.mayLease(name)) return readUncached();
    return filterResponse(request, await this.#lease(key, session, caller));
  }

  async put(request: PutRequestInit, caller: Caller): Promise<PutResponse> {
    const { header, responses } = await this.#writeKey(request.key ?? noEnd, putOp(request), caller);
    const response = responses[0]?.response;
    return { ...(response?.case === "responsePut" ? response.value : newPutResponse()), header };
  }

  async deleteRange(request: DeleteRangeRequestInit, caller: Caller): Promise<DeleteRangeResponse> {
    const op = deleteOp(request);
    const isRange = (request.rangeEnd ?? noEnd).length > 0;
    const { header, responses } = isRange
      ? await this.txn({ success: [op] }, caller)
      : await this.#writeKey(request.key ?? noEnd, op, caller);
    const response = responses[0]?.response;
    return { ...(response?.case === "responseDeleteRange" ? response.value : newDeleteRangeResponse()), header };
  }

  async txn(request: TxnRequestInit, caller: Caller): Promise<TxnResponse> {
    const spans = [...writesOf([...(request.success ?? []), ...(request.failure ?? [])])];
    if (spans.length === 0) return this.#inner.txn(request, caller);
    const session = await this.#ready;
    const success: RequestOpInit[] = [{ request: { case: "requestTxn", value: request } }];
    for (;;) {
      const compare: CompareInit[] = [];
      for (const span of spans) compare.push(await this.#revokeSpan(span, session, caller));
      const { header, succeeded, responses } = await this.#withInvalidation(spans, () =>
        this.#inner.txn({ compare, success }, caller),
      );
      const response = responses[0]?.response;
      if (succeeded && response?.case === "responseTxn") return { ...response.value, header };
    }
  }

  /**
   * Makes other owners release their keys in a span. Returns a compare that holds as long as no key in the span is
   * leased again.
   */
  async #revokeSpan(span: KeySpan, session: LeaseSession, caller: Caller): Promise<CompareInit> {
    const leases = this.#leasingKeys.addPrefix(span);
    let revision = 0;
    for (const kv of (await this.#inner.range(leases, caller)).kvs) {
      if (kv.lease === session.id) revision = Math.max(revision, kv.createRevision);
      else await this.#requestRelease(kv, caller);
    }
    return { ...createdBefore(leases.key, revision + 1), rangeEnd: leases.rangeEnd };
  }

  async #requestRelease({ key, createRevision }: KeyValue, caller: Caller): Promise<void> {
    const request = { compare: [createdAt(key, createRevision)], success: [requestReleaseOp(key)] };
    const { header, succeeded } = await this.#inner.txn(request, caller);
    if (succeeded) await this.#waitForDeletion(key, header?.revision ?? 0, caller);
  }

  /** Writes a single key, first making any other owner release it. */
  async #writeKey(key: Uint8Array, op: RequestOpInit, caller: Caller): Promise<TxnResponse> {
    await this.#ready;
    const lease = this.#leasingKeys.addPrefix({ key }).key;
    for (;;) {
      const own = this.#keys.get(latin1Of(key));
      const response = await this.#withInvalidation([{ key, rangeEnd: noEnd }], () =>
        this.#inner.txn(
          {
            compare: [createdBefore(lease, (own?.revision ?? 0) + 1)],
            success: [op],
            failure: own === undefined ? [requestReleaseOp(lease)] : [],
          },
          caller,
        ),
      );
      if (response.succeeded) return response;
      if (own === undefined) await this.#waitForDeletion(lease, response.header?.revision ?? 0, caller);
      else this.#keys.forget(latin1Of(key));
    }
  }

  /** Runs `write` after invalidating the cached responses in `spans`, so that those keys are read again. */
  async #withInvalidation<T>(spans: readonly KeySpan[], write: () => Promise<T>): Promise<T> {
    const touched = [...this.#keys.within((key) => spans.some((span) => isWithin(span, key)))];
    for (const leased of touched) {
      leased.response = undefined;
      leased.writes++;
      leased.writesInFlight++;
    }
    try {
      return await write();
    } finally {
      for (const leased of touched) leased.writesInFlight--;
    }
  }

  async #read(leased: LeasedKey, key: Uint8Array, caller: Caller): Promise<RangeResponse> {
    if (leased.response !== undefined) return leased.response;
    const { writes } = leased;
    const response = await this.#inner.range({ key }, caller);
    if (leased.writes === writes && leased.writesInFlight === 0) leased.cache(response);
    return response;
  }

  /**
   * Reads a key and leases it if it has no owner. A key that is attached to a lease is not leased, because it may
   * expire at any time.
   */
  async #lease(key: Uint8Array, session: LeaseSession, caller: Caller): Promise<RangeResponse> {
    const lease = this.#leasingKeys.addPrefix({ key }).key;
    const { header, succeeded, responses } = await this.#inner.txn(
      {
        compare: [createdAt(lease, 0), comparison(key, { case: "lease", value: 0n })],
        success: [rangeOp({ key }), putOp({ key: lease, lease: session.id })],
        failure: [rangeOp({ key })],
      },
      caller,
    );
    const found = responses[0]?.response;
    if (found?.case !== "responseRange") throw new Error("the transaction response has no range response");
    const response = { ...found.value, header };
    const leased =
      succeeded && session === this.#session ? this.#keys.add(latin1Of(key), header?.revision ?? 0) : undefined;
    if (leased?.writes === 0) leased.cache(response);
    return response;
  }

  /** Waits until `key` is deleted after `revision`. */
  async #waitForDeletion(key: Uint8Array, revision: number, { token, signal }: Caller): Promise<void> {
    const watch = this.#watch({ key, rangeEnd: noEnd }, revision + 1, token);
    const stop = (): void => watch.cancel();
    signal.addEventListener("abort", stop);
    try {
      for await (const { events } of watch.responses())
        if (events.some(({ type }) => type === EventType.DELETE)) return;
      signal.throwIfAborted();
    } finally {
      signal.removeEventListener("abort", stop);
    }
  }

  #watch(span: KeySpan, startRevision: number, token?: string): Watch {
    const inside = this.#namespace?.addPrefix(span) ?? span;
    return new Watch(this.#client, { ...inside, startRevision }, { token });
  }

  /** Opens a lease session, retrying on failure, and opens a new one whenever it ends. */
  async #openSession(): Promise<LeaseSession> {
    for (;;) {
      let opened: LeaseSession | undefined;
      try {
        const session = (opened = await LeaseSession.open(this.#client, ttlSeconds));
        const caller = { token: undefined, signal: new AbortController().signal };
        const { header } = await this.#inner.range(this.#leasingKeys.addPrefix({ key: noEnd }), caller);
        const watch = this.#watch(this.#leasingKeys.addPrefix({ rangeEnd: Buffer.of(0) }), (header?.revision ?? 0) + 1);
        this.#session = session;
        void this.#serveReleaseRequests(session, watch, caller);
        void session.ended.then(() => {
          watch.cancel();
          this.#session = null;
          this.#keys.clear();
          this.#ready = this.#openSession();
        });
        return session;
      } catch (error) {
        opened?.abandon();
        this.#logger.warn("failed to create a leasing session", { error: clientText(error) });
        await delay(retryMs);
      }
    }
  }

  /** Releases keys as other writers request them. */
  async #serveReleaseRequests(session: LeaseSession, watch: Watch, caller: Caller): Promise<void> {
    try {
      for await (const { events, canceled, cancelReason } of watch.responses()) {
        // This happens, for example, when the watch reconnects after its next revision has been compacted.
        if (canceled) throw new Error(cancelReason);
        for (const { kv } of events) {
          if (kv === undefined || kv.lease !== session.id || !revoke.equals(kv.value)) continue;
          const lease = this.#namespace?.removePrefix(kv.key) ?? kv.key;
          if (this.#keys.release(latin1Of(this.#leasingKeys.removePrefix(lease)), kv.modRevision))
            await this.#release(lease, kv.modRevision, caller);
        }
      }
    } catch (error) {
      this.#logger.warn("failed to watch for requests to release leased keys", { error: clientText(error) });
      // Without the watch, no key would ever be released. Revoke the lease, which releases all of them.
      this.#session = null;
      this.#keys.clear();
      await delay(retryMs);
      await this.#client.invoke(leaseRpc.LeaseRevoke, { ID: session.id }).catch(() => {});
      session.abandon();
    }
  }

  async #release(lease: Uint8Array, revision: number, caller: Caller): Promise<void> {
    const request = { compare: [createdBefore(lease, revision)], success: [deleteOp({ key: lease })] };
    while (this.#session !== null) {
      try {
        await this.#inner.txn(request, caller);
        return;
      } catch (error) {
        this.#logger.warn("failed to release a leased key", { key: Buffer.from(lease).toString(), error });
        await delay(retryMs);
      }
    }
  }
}

/** Returns a compare that holds if the key does not exist or was created before `revision`. */
function createdBefore(key: Uint8Array, revision: number): CompareInit {
  return comparison(key, { case: "createRevision", value: revision }, CompareResult.LESS);
}
