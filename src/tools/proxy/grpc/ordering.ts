/**
 * --experimental-serializable-ordering: no answer is older than one that was given before, whichever member it comes
 * from (etcd's clientv3/ordering).
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Logger } from "../../../platform/base/index.js";
import { clientText, type EtcdClient } from "../../../client/index.js";
import { encodeRangeRequest } from "../../../proto/index.js";
import type {
  RangeRequestInit,
  RangeResponse,
  ResponseHeader,
  TxnRequestInit,
  TxnResponse,
} from "../../../proto/index.js";
import type { KvStore } from "./kv-store.js";
import type { Asker } from "./upstream.js";

/** So often every member may be asked for something newer. */
const roundsMax = 5;
const retryMs = 1000;

export class OrderedKv implements KvStore {
  readonly put;
  readonly deleteRange;
  readonly #below: KvStore;
  readonly #client: EtcdClient;
  /** The newest one that an answer has shown. */
  #revision = 0;

  constructor(below: KvStore, client: EtcdClient) {
    this.#below = below;
    this.#client = client;
    this.put = below.put.bind(below);
    this.deleteRange = below.deleteRange.bind(below);
  }

  /** Before the first client is served: what former proxies have shown is older than this. */
  async recover(logger: Logger): Promise<void> {
    logger.info("waiting for linearized read from cluster to recover ordering");
    const request = encodeRangeRequest({ key: Buffer.from("_"), keysOnly: true });
    for (;;) {
      try {
        await this.#client.call("/etcdserverpb.KV/Range", request, { isRepeatable: true });
        return;
      } catch (error) {
        logger.warn("ordering recovery failed, retrying in 1s", { error: clientText(error) });
        await delay(retryMs);
      }
    }
  }

  range(request: RangeRequestInit, asker: Asker): Promise<RangeResponse> {
    return this.#inOrder(() => this.#below.range(request, asker));
  }

  txn(request: TxnRequestInit, asker: Asker): Promise<TxnResponse> {
    return this.#inOrder(() => this.#below.txn(request, asker));
  }

  async #inOrder<T extends { readonly header: ResponseHeader | undefined }>(ask: () => Promise<T>): Promise<T> {
    const shown = this.#revision;
    for (let tries = 0; tries <= roundsMax * this.#client.endpoints.length; tries++) {
      const response = await ask();
      const revision = response.header?.revision ?? 0;
      if (revision >= shown) {
        this.#revision = Math.max(this.#revision, revision);
        return response;
      }
      this.#client.leave();
    }
    throw new Error("etcdclient: no cluster members have a revision higher than the previously received revision");
  }
}
