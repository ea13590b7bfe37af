/**
 * A work queue. Items are the keys under "name/items/", in the order of their create revisions. A consumer claims one by
 * creating the key of the same name under "name/claims/" with its lease. The claim also rewrites the item, which counts
 * the delivery and makes a delayed copy of the same request fail.
 */
import { kvRpc, SortOrder, SortTarget, type KeyValue } from "../../../proto/index.js";
import { LinkedAbortController } from "../../core/index.js";
import type { Abortable, CallOptions } from "../api/common.js";
import type { Queue, QueueItem, Session } from "../api/coordination.js";
import { checkCallOptions, checkNames } from "../arguments.js";
import { text } from "../codecs.js";
import type { Context } from "../context.js";
import { ClusterRestoredError, CompactedError } from "../errors.js";
import { wholeKeyspace } from "../follow.js";
import { persistently } from "../persistently.js";
import { revisionOf } from "../rpc.js";
import type { Scope } from "../scope.js";
import { RevisionWatcher } from "../watcher.js";
import { Claim } from "./claim.js";

export class WorkQueue<T> implements Queue<T> {
  readonly #context: Context;
  readonly #all: Scope<T>;
  readonly #items: Scope<T>;
  readonly #claims: Scope<string>;

  /** `scope` is that of the keys under "name/". */
  constructor(context: Context, scope: Scope<T>) {
    this.#context = context;
    this.#all = scope;
    this.#items = scope.named("items", scope.codec);
    this.#claims = scope.named("claims", text);
  }

  async push(value: T, options?: CallOptions): Promise<void> {
    checkCallOptions(options);
    await this.#context.rpc.call(kvRpc.Put, this.#items.putRequest(crypto.randomUUID(), value), options);
  }

  async size(options?: CallOptions): Promise<number> {
    checkCallOptions(options);
    return (await this.#context.rpc.range({ ...this.#items.range(), countOnly: true }, options)).count;
  }

  async take(session: Session, options: Abortable = {}): Promise<QueueItem<T>> {
    checkNames("take", options, ["signal"]);
    if (typeof session?.id !== "bigint") throw new TypeError("take() needs a session");
    const interrupted = new LinkedAbortController(options.signal, session.signal);
    const { signal } = interrupted;
    try {
      for (;;) {
        const { item, revision } = await persistently(signal, () => this.#findUnclaimed(signal));
        if (item === undefined) {
          await this.#waitForChange(revision, signal);
          continue;
        }
        const claim = new Claim(this.#context, session, this.#items, item, this.#claims.key(this.#items.keyOf(item)));
        const isClaimed = await claim.acquire().catch(async (error: unknown) => {
          // etcd applies the write that exceeds its quota, yet reports an error.
          await claim.close().catch(() => {});
          throw error;
        });
        if (isClaimed) return claim;
      }
    } finally {
      interrupted.detach();
    }
  }

  /** The result may be out of date. Claiming it then fails, or a change after `revision` ends the wait. */
  async #findUnclaimed(signal: AbortSignal): Promise<{ item: KeyValue | undefined; revision: number }> {
    const { rpc } = this.#context;
    const claims = await rpc.range({ ...this.#claims.range(), keysOnly: true }, { signal });
    const claimed = new Set(claims.kvs.map((claim) => this.#claims.keyOf(claim)));
    const order = {
      sortTarget: SortTarget.CREATE,
      sortOrder: SortOrder.ASCEND,
      limit: claimed.size + 1,
      keysOnly: true,
    };
    const { kvs } = await rpc.range({ ...this.#items.range(), ...order }, { signal });
    return { item: kvs.find((item) => !claimed.has(this.#items.keyOf(item))), revision: revisionOf(claims) };
  }

  async #waitForChange(revision: number, signal: AbortSignal): Promise<void> {
    const request = { ...this.#all.range(), startRevision: revision + 1 };
    try {
      for await (const _ of new RevisionWatcher(this.#context, wholeKeyspace, request, { signal })) return;
    } catch (error) {
      if (!(error instanceof CompactedError || error instanceof ClusterRestoredError)) throw error;
    }
  }
}
