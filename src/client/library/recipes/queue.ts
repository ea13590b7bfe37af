/**
 * A work queue. Items are the keys under "name/items/", in the order of their create revisions. A consumer claims one by
 * creating the key of the same name under "name/claims/" with its lease. The claim also rewrites the item, which counts
 * the delivery and makes a delayed copy of the same request fail.
 */
import { SortOrder, SortTarget, type KeyValue, type TxnRequestInit } from "../../../proto/index.js";
import { LinkedAbortController } from "../../core/index.js";
import type { Abortable, CallOptions } from "../api/common.js";
import type { Queue, QueueItem, Session } from "../api/coordination.js";
import { checkCallOptions, checkNames } from "../arguments.js";
import { text } from "../codecs.js";
import type { Context } from "../context.js";
import { ClosedError, ClusterRestoredError, CompactedError, SessionLostError } from "../errors.js";
import { wholeKeyspace } from "../follow.js";
import { persistently } from "../persistently.js";
import { kv, revisionOf } from "../rpc.js";
import type { Scope } from "../scope.js";
import { compare, createdAt, deleteOp, modifiedAt, putOp, rangeOp, rangesOf } from "../txn-parts.js";
import { RevisionWatcher } from "../watcher.js";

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
    await this.#context.rpc.call(kv.put, this.#items.putRequest(crypto.randomUUID(), value), "write", options);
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

class Claim<T> implements QueueItem<T> {
  readonly #context: Context;
  readonly #session: Session;
  readonly #items: Scope<T>;
  readonly #key: Uint8Array;
  /** The claim's value, by which a retry recognizes that an earlier attempt succeeded. */
  readonly #token = text.encode(crypto.randomUUID());
  #item: KeyValue;
  #state: "held" | "completed" | "closed" = "held";
  #wasCompletionAttempted = false;

  constructor(context: Context, session: Session, items: Scope<T>, item: KeyValue, key: Uint8Array) {
    this.#context = context;
    this.#session = session;
    this.#items = items;
    this.#item = item;
    this.#key = key;
  }

  get value(): T {
    return this.#items.entry(this.#item).value;
  }

  get deliveries(): number {
    return this.#item.version - 1;
  }

  /** Returns whether the item is now claimed. Only the session's end interrupts this, so no claim is left behind. */
  async acquire(): Promise<boolean> {
    const { signal, id: lease } = this.#session;
    const { key, modRevision } = this.#item;
    const reads = [rangeOp({ key: this.#key }), rangeOp({ key })];
    const request = {
      compare: [modifiedAt(key, modRevision), createdAt(this.#key, 0)],
      success: [putOp({ key: this.#key, value: this.#token, lease }), putOp({ key, ignoreValue: true }), ...reads],
      failure: reads,
    };
    const response = await persistently(signal, () =>
      this.#context.rpc.call(kv.txn, request, "repeatable", { signal }),
    );
    const [claim, item] = rangesOf(response).map(({ kvs }) => kvs[0]);
    if (claim === undefined || item === undefined || text.decode(claim.value) !== text.decode(this.#token))
      return false;
    this.#item = item;
    return true;
  }

  async complete(options?: CallOptions): Promise<void> {
    if (this.#state === "completed") return;
    if (this.#state === "closed") throw new ClosedError("queue item");
    checkCallOptions(options);
    const { key } = this.#item;
    const request = { ...this.#whileClaimed([this.#key, key]), failure: [rangeOp({ key, countOnly: true })] };
    const isRetry = this.#wasCompletionAttempted;
    this.#wasCompletionAttempted = true;
    const response = await this.#context.rpc.call(kv.txn, request, "write", options);
    // An earlier attempt with an unknown outcome may have removed the item.
    if (!response.succeeded && !(isRetry && rangesOf(response)[0]?.count === 0))
      throw new SessionLostError("the claim on the queue item is lost");
    this.#state = "completed";
  }

  async close(): Promise<void> {
    if (this.#state !== "held") return;
    this.#state = "closed";
    const { signal } = this.#session;
    const request = this.#whileClaimed([this.#key]);
    try {
      await persistently(signal, () => this.#context.rpc.call(kv.txn, request, "repeatable", { signal }));
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Returns a request that deletes `keys` if the claim is still held. */
  #whileClaimed(keys: readonly Uint8Array[]): TxnRequestInit {
    const isHeld = compare(this.#key, { case: "value", value: this.#token });
    return { compare: [isHeld], success: keys.map((key) => deleteOp({ key })) };
  }
}
