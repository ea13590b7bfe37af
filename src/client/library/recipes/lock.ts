/**
 * Locks and leadership, compatible with clientv3's concurrency package. Each contender creates a key under "name/", and
 * waits until no conflicting key with a lower create revision is left. It watches only the last of those, so a release
 * wakes one waiter. A contender for a semaphore waits until fewer keys than permits are ahead of it.
 */
import { kvRpc } from "../../../proto/index.js";
import { awaitTurn, putIfCreatedAt } from "../../concurrency/index.js";
import type { CallOptions } from "../api/common.js";
import type { Leadership } from "../api/coordination.js";
import { text } from "../codecs.js";
import type { Context } from "../context.js";
import { SessionLostError } from "../errors.js";
import { follow, untilDeleted, wholeKeyspace } from "../follow.js";
import { persistently } from "../persistently.js";
import type { Scope, Span } from "../scope.js";
import { SessionKey } from "./session-key.js";
import type { SessionLease } from "./session-lease.js";

export interface LockRequest {
  /** The scope of the keys under "name/". */
  readonly queue: Scope<unknown>;
  readonly mode: "exclusive" | "shared" | "try";
  /** Maximum number of exclusive holders. */
  readonly permits: number;
  readonly value: string;
  readonly signal: AbortSignal | undefined;
}

/** As in clientv3's RWMutex recipe. "0" is the character after "/". */
const readerPrefix = "read/";
const afterReaders = "read0";

export class HeldLock implements Leadership {
  readonly key: string;
  readonly #context: Context;
  readonly #own: SessionKey;

  private constructor(context: Context, own: SessionKey) {
    this.key = own.key;
    this.#context = context;
    this.#own = own;
  }

  /** Returns undefined only in the mode "try". */
  static async acquire(context: Context, lease: SessionLease, request: LockRequest): Promise<HeldLock | undefined> {
    const { queue, mode, permits, value } = request;
    const isShared = mode === "shared";
    const conflicts = isShared
      ? [queue.range({ end: readerPrefix }), queue.range({ start: afterReaders })]
      : [queue.range()];
    const encoded = text.encode(value);
    const lock = new HeldLock(context, new SessionKey(context, lease, queue.prefix + (isShared ? readerPrefix : "")));
    const isAcquired = await lock.#own.createAndWait(encoded, request.signal, async (signal) => {
      if (permits > 1) return lock.#awaitPermit(queue.range(), permits, signal);
      const { outcome } = await awaitTurn({
        key: lock.#own.bytes,
        revision: lock.fence,
        conflicts,
        read: (txn) => persistently(signal, () => context.rpc.call(kvRpc.Txn, txn, { signal }, "repeatable")),
        untilDeleted: mode === "try" ? undefined : (key, revision) => untilDeleted(context, key, revision, signal),
      });
      if (outcome === "lost") throw lock.#lost();
      return outcome === "acquired";
    });
    if (isAcquired) return lock;
    await lock.close();
    return undefined;
  }

  get fence(): number {
    return this.#own.revision;
  }

  get signal(): AbortSignal {
    return this.#own.signal;
  }

  async proclaim(value: string, options?: CallOptions): Promise<void> {
    this.signal.throwIfAborted();
    const request = putIfCreatedAt(this.fence, { key: this.#own.bytes, value: text.encode(value), ignoreLease: true });
    const response = await this.#context.rpc.call(kvRpc.Txn, request, options);
    if (!response.succeeded) throw this.#lost();
  }

  async close(): Promise<void> {
    await this.#context.awaitRelease(this.#own.close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #awaitPermit(span: Span, permits: number, signal: AbortSignal): Promise<true> {
    // The keys of this contender and of those ahead of it.
    let keys = new Set<string>();
    for await (const update of follow(this.#context, wholeKeyspace, span, { signal })) {
      if ("snapshot" in update)
        keys = new Set(update.snapshot.filter((entry) => entry.createRevision <= this.fence).map(({ key }) => key));
      else for (const { type, key } of update.events) if (type === "delete") keys.delete(key);
      if (!keys.has(this.key)) throw this.#lost();
      if (keys.size <= permits) break;
    }
    return true;
  }

  #lost(): SessionLostError {
    return new SessionLostError(`the key ${JSON.stringify(this.key)} was deleted`);
  }
}
