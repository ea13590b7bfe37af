/**
 * Implements --experimental-serializable-ordering: no response has a lower revision than an earlier one, whichever
 * member it comes from (etcd's clientv3/ordering).
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Logger } from "../../../platform/base/index.js";
import { clientText, type EtcdClient } from "../../../client/index.js";
import { kvRpc } from "../../../proto/index.js";
import type {
  RangeRequestInit,
  RangeResponse,
  ResponseHeader,
  TxnRequestInit,
  TxnResponse,
} from "../../../proto/index.js";
import type { KvStore } from "./kv-store.js";
import type { Caller } from "./upstream.js";

/** Maximum number of times that each endpoint is tried for a sufficiently recent response. */
const roundsMax = 5;
const retryMs = 1000;

export class OrderedKv implements KvStore {
  readonly put;
  readonly deleteRange;
  readonly #inner: KvStore;
  readonly #client: EtcdClient;
  /** Highest revision returned so far. */
  #revision = 0;

  constructor(inner: KvStore, client: EtcdClient) {
    this.#inner = inner;
    this.#client = client;
    this.put = inner.put.bind(inner);
    this.deleteRange = inner.deleteRange.bind(inner);
  }

  /**
   * Waits for a linearizable read. Called before serving clients, so that the member has caught up with any revision
   * that previous proxies returned.
   */
  async recover(logger: Logger): Promise<void> {
    logger.info("waiting for linearized read from cluster to recover ordering");
    for (;;) {
      try {
        await this.#client.invoke(kvRpc.Range, { key: Buffer.from("_"), keysOnly: true });
        return;
      } catch (error) {
        logger.warn("ordering recovery failed, retrying in 1s", { error: clientText(error) });
        await delay(retryMs);
      }
    }
  }

  range(request: RangeRequestInit, caller: Caller): Promise<RangeResponse> {
    return this.#inOrder(() => this.#inner.range(request, caller));
  }

  txn(request: TxnRequestInit, caller: Caller): Promise<TxnResponse> {
    return this.#inOrder(() => this.#inner.txn(request, caller));
  }

  async #inOrder<T extends { readonly header: ResponseHeader | undefined }>(send: () => Promise<T>): Promise<T> {
    const revisionMin = this.#revision;
    for (let tries = 0; tries <= roundsMax * this.#client.endpoints.length; tries++) {
      const response = await send();
      const revision = response.header?.revision ?? 0;
      if (revision >= revisionMin) {
        this.#revision = Math.max(this.#revision, revision);
        return response;
      }
      this.#client.failOver();
    }
    throw new Error("etcdclient: no cluster members have a revision higher than the previously received revision");
  }
}
