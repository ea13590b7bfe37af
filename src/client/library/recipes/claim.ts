/** A consumer's claim on a queue item. Each write is conditional on the claim, so a repetition has no effect. */
import {
  comparison,
  createdAt,
  deleteOp,
  kvRpc,
  leaseRpc,
  modifiedAt,
  putOp,
  rangeOp,
  rangesOf,
} from "../../../proto/index.js";
import type { KeyValue, RequestOpInit, TxnRequestInit, TxnResponse } from "../../../proto/index.js";
import { LinkedAbortController } from "../../core/index.js";
import type { CallOptions } from "../api/common.js";
import type { QueueItem, Session } from "../api/coordination.js";
import { checkCallOptions, checkInteger } from "../arguments.js";
import { text } from "../codecs.js";
import type { Context } from "../context.js";
import { ClosedError, OutcomeUnknownError, SessionLostError } from "../errors.js";
import { untilDeleted } from "../follow.js";
import { persistently } from "../persistently.js";
import type { Scope } from "../scope.js";

const lost = (options?: ErrorOptions): Error => new SessionLostError("the claim on the queue item is lost", options);

export class Claim<T> implements QueueItem<T> {
  readonly #context: Context;
  readonly #session: Session;
  readonly #items: Scope<T>;
  readonly #key: Uint8Array;
  /** The claim's value, by which a retry recognizes that an earlier attempt succeeded. */
  readonly #token = text.encode(crypto.randomUUID());
  #item: KeyValue;
  #state: "held" | "completed" | "closed" = "held";
  /** Created on first use, because watching the claim costs two requests. */
  #ended: LinkedAbortController | undefined;
  #settling: Promise<TxnResponse> | undefined;
  /** Number of requests to end the claim. */
  #attempts = 0;
  /** The last of those whose outcome is unknown. */
  #unconfirmed: { readonly request: TxnRequestInit; readonly error: OutcomeUnknownError } | undefined;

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

  get signal(): AbortSignal {
    // Reading the session's signal checks the clock.
    const { signal } = this.#session;
    if (this.#ended === undefined) void this.#monitor((this.#ended = new LinkedAbortController(signal)));
    return this.#ended.signal;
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
      this.#context.rpc.call(kvRpc.Txn, request, { signal }, "repeatable"),
    );
    const [claim, item] = rangesOf(response).map(({ kvs }) => kvs[0]);
    if (claim === undefined || item === undefined || text.decode(claim.value) !== text.decode(this.#token))
      return false;
    this.#item = item;
    return true;
  }

  async complete(options: CallOptions = {}): Promise<void> {
    if (this.#state === "completed") return;
    this.#checkHeld(options);
    const { key } = this.#item;
    const removal = this.#whileClaimed(deleteOp({ key: this.#key }), deleteOp({ key }));
    const response = await this.#settle({ ...removal, failure: [rangeOp({ key, countOnly: true })] }, options);
    // An earlier attempt, or a concurrent call, may have removed the item.
    const wasRemoved = this.#attempts > 1 && rangesOf(response)[0]?.count === 0;
    if (!response.succeeded && !wasRemoved) throw lost();
    this.#end("completed");
  }

  /** Hands the claim to a lease that is never renewed, so the delay does not depend on any client's clock. */
  async retryAfter(seconds: number, options: CallOptions = {}): Promise<void> {
    this.#checkHeld(options);
    const TTL = checkInteger("seconds", seconds ?? 0, 1);
    const { ID: lease } = await this.#context.rpc.call(leaseRpc.LeaseGrant, { TTL }, options, "repeatable");
    const { succeeded } = await this.#settle(this.#whileClaimed(putOp({ key: this.#key, lease })), options);
    if (!succeeded && this.#unconfirmed === undefined) throw lost();
    this.#end("closed");
  }

  async close(): Promise<void> {
    if (this.#state !== "held") return;
    this.#end("closed");
    const { signal } = this.#session;
    // Releasing an item whose completion is unconfirmed could deliver it again.
    const request = this.#unconfirmed?.request ?? this.#whileClaimed(deleteOp({ key: this.#key }));
    try {
      await this.#context.awaitRelease(
        persistently(signal, () => this.#context.rpc.call(kvRpc.Txn, request, { signal }, "repeatable")),
      );
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #checkHeld(options: CallOptions): void {
    if (this.#state !== "held") throw new ClosedError("queue item");
    checkCallOptions(options);
  }

  #end(state: "completed" | "closed"): void {
    this.#state = state;
    (this.#ended ??= new LinkedAbortController()).abort(new ClosedError("queue item"));
  }

  /** Sends the request that ends the claim, until it gets a response or times out. */
  async #settle(request: TxnRequestInit, options: CallOptions): Promise<TxnResponse> {
    const { rpc } = this.#context;
    const attempt = async (signal: AbortSignal): Promise<TxnResponse> => {
      this.#attempts++;
      try {
        return await rpc.call(kvRpc.Txn, request, { ...options, signal });
      } catch (error) {
        if (error instanceof OutcomeUnknownError) this.#unconfirmed = { request, error };
        throw error;
      }
    };
    try {
      return await (this.#settling = rpc.within(options, (signal) => persistently(signal, () => attempt(signal))));
    } catch (error) {
      throw this.#unconfirmed?.error ?? error;
    }
  }

  async #monitor(ended: LinkedAbortController): Promise<void> {
    try {
      await untilDeleted(this.#context, this.#key, this.#item.modRevision, ended.signal);
      // The event of this consumer's own deletion may arrive before its response.
      const own = await this.#settling;
      if (own?.succeeded !== true) ended.abort(lost());
    } catch (cause) {
      ended.abort(lost({ cause }));
    }
  }

  #whileClaimed(...success: RequestOpInit[]): TxnRequestInit {
    return { compare: [comparison(this.#key, { case: "value", value: this.#token })], success };
  }
}
