/**
 * A unique key that exists from its creation until it is closed or its session ends: a place in the queue of a lock, or
 * in a barrier. Lost responses leave no key behind.
 */
import { kvRpc } from "../../../proto/index.js";
import { createIfAbsent, createRevisionOf } from "../../concurrency/index.js";
import { LinkedAbortController, waitOr } from "../../core/index.js";
import type { Context } from "../context.js";
import {
  AuthError,
  ClosedError,
  EtcdError,
  OutcomeUnknownError,
  SessionLostError,
  UnavailableError,
} from "../errors.js";
import { follow, untilDeleted, wholeKeyspace } from "../follow.js";
import { keyToBytes } from "../keys.js";
import { persistently } from "../persistently.js";
import { revisionOf } from "../rpc.js";
import type { SessionLease } from "./session-lease.js";

/** How long a failed wait holds back its error for the deletion of its key, which then continues in the background. */
const cleanupWaitMs = 1000;
let keysCreated = 0;

export class SessionKey {
  readonly key: string;
  readonly bytes: Uint8Array;
  /** The revision at which the key was created. */
  revision = 0;
  readonly #context: Context;
  readonly #lease: SessionLease;
  readonly #ended: LinkedAbortController;
  /** Set by every result except "not executed": etcd applies the write that exceeds its quota, yet reports an error. */
  #mayExist = false;
  /** Whether a request to create the key may still be on its way through the cluster. */
  #mayBeRecreated = false;
  #deleted: Promise<number> | undefined;

  constructor(context: Context, lease: SessionLease, prefix: string) {
    this.key = `${prefix}${lease.id.toString(16)}-${++keysCreated}`;
    this.bytes = keyToBytes(this.key);
    this.#context = context;
    this.#lease = lease;
    this.#ended = new LinkedAbortController(lease.signal);
  }

  /** Aborted when the key is closed, or is or may be lost. */
  get signal(): AbortSignal {
    return this.#lease.signal.aborted && !this.#ended.signal.aborted ? this.#lease.signal : this.#ended.signal;
  }

  /** Creates the key and runs `wait`. If either fails or `signal` is aborted, the key is deleted again. */
  async createAndWait<R>(
    value: Uint8Array,
    signal: AbortSignal | undefined,
    wait: (signal: AbortSignal) => Promise<R>,
  ): Promise<R> {
    const interrupted = new LinkedAbortController(signal, this.signal);
    try {
      this.revision = await persistently(interrupted.signal, () => this.#create(value, interrupted.signal));
      void this.#monitor();
      const result = await wait(interrupted.signal);
      this.signal.throwIfAborted();
      return result;
    } catch (error) {
      const cleanup = this.close().catch(() => 0);
      await waitOr(cleanup, { deadline: performance.now() + cleanupWaitMs }, () => 0);
      throw error;
    } finally {
      interrupted.detach();
    }
  }

  /** Deletes the key, retrying for as long as the session lives. Returns the revision, or 0 if the session has ended. */
  close(): Promise<number> {
    this.#ended.abort(new ClosedError("lock"));
    return (this.#deleted ??= this.#deleteFinally());
  }

  async #create(value: Uint8Array, signal: AbortSignal): Promise<number> {
    const request = createIfAbsent({ key: this.bytes, value, lease: this.#lease.id });
    try {
      const response = await this.#context.rpc.call(kvRpc.Txn, request, { signal });
      this.#mayExist = true;
      return createRevisionOf(response);
    } catch (error) {
      this.#mayExist ||=
        error instanceof EtcdError && !(error instanceof UnavailableError || error instanceof AuthError);
      this.#mayBeRecreated ||= error instanceof OutcomeUnknownError;
      throw error;
    }
  }

  /** Notices a deletion by another client, or by the revocation of the lease, sooner than the next renewal would. */
  async #monitor(): Promise<void> {
    const { signal } = this.#ended;
    try {
      await untilDeleted(this.#context, this.bytes, this.revision, signal);
      this.#ended.abort(new SessionLostError(`the key ${JSON.stringify(this.key)} was deleted`));
    } catch (cause) {
      this.#ended.abort(new SessionLostError(`cannot watch the key ${JSON.stringify(this.key)}`, { cause }));
    }
  }

  async #deleteFinally(): Promise<number> {
    if (!this.#mayExist) return 0;
    const revision = await this.#delete();
    // If this fails, the session's end is the only remaining way to be rid of the key.
    if (this.#mayBeRecreated) this.#deleteWhenRecreated().catch(() => this.#lease.close());
    return revision;
  }

  async #delete(): Promise<number> {
    const { signal } = this.#lease;
    const request = { key: this.bytes };
    try {
      return revisionOf(
        await persistently(signal, () => this.#context.rpc.call(kvRpc.DeleteRange, request, { signal }, "repeatable")),
      );
    } catch (error) {
      if (signal.aborted) return 0;
      throw error;
    }
  }

  /** A request with an unknown outcome can be applied at any later time, and its key would then block the others. */
  async #deleteWhenRecreated(): Promise<void> {
    for await (const update of follow(
      this.#context,
      wholeKeyspace,
      { key: this.bytes },
      { signal: this.#lease.signal },
    )) {
      const exists = "snapshot" in update ? update.snapshot.length > 0 : update.events[0]?.type === "put";
      if (exists) await this.#delete();
    }
  }
}
