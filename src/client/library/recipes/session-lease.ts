/** The lease of a session: grants it, has it renewed, and signals its end. */
import { leaseRpc, type LeaseGrantResponse } from "../../../proto/index.js";
import { onAbort, waitOr, type KeptLease, type LeaseLoss } from "../../core/index.js";
import type { SessionOptions } from "../api/coordination.js";
import { checkInteger, checkNames } from "../arguments.js";
import type { Context } from "../context.js";
import { ClosedError, EtcdError, SessionLostError, UnavailableError } from "../errors.js";
import { WaitGroup } from "../wait-group.js";

const defaultTtl = 10;
const grantAttemptsMax = 3;
/** If the cluster does not respond in this time, the lease is left to expire. */
const revokeMsMax = 3000;

export class SessionLease {
  readonly id: bigint;
  readonly ttl: number;
  readonly #context: Context;
  readonly #kept: KeptLease;
  readonly #ended = new AbortController();
  readonly #detach: () => void;
  readonly #tasks = new WaitGroup();
  #revoked: Promise<void> | undefined;

  private constructor(context: Context, { ID, TTL }: LeaseGrantResponse, sinceMs: number) {
    this.id = ID;
    this.ttl = TTL;
    this.#context = context;
    const term = { sinceMs, ttlMs: TTL * 1000, renewsAtOnce: false };
    this.#kept = context.leases.keep(ID, term, { lost: (loss) => void this.#end(this.#errorOf(loss)) });
    const { signal: history } = context.rpc.monitor.current.aborter;
    this.#detach = onAbort(history, () => {
      void this.#end(new SessionLostError("the session is lost: the cluster was restored", { cause: history.reason }));
    });
  }

  static async grant(context: Context, options: SessionOptions): Promise<SessionLease> {
    checkNames("session", options, ["ttl", "signal", "timeoutMs"]);
    const TTL = checkInteger("ttl", options.ttl, 1) ?? defaultTtl;
    for (let attempt = 0; attempt < grantAttemptsMax; attempt++) {
      const sinceMs = performance.now();
      // A lease whose grant response was lost has no keys, and simply expires.
      const granted = await context.rpc.call(leaseRpc.LeaseGrant, { TTL }, options, "repeatable");
      // If the call took long, as during an election, too little of the TTL is certain to be left.
      if (performance.now() - sinceMs < granted.TTL * 500) return new SessionLease(context, granted, sinceMs);
    }
    throw new UnavailableError("DeadlineExceeded", `the cluster responds too slowly for a session TTL of ${TTL} s`);
  }

  get signal(): AbortSignal {
    // This reports the loss if its timer is overdue.
    this.#kept.isAlive();
    return this.#ended.signal;
  }

  /** Runs a task that relies on the lease, which is therefore not revoked before the task has ended. */
  async protect<R>(task: () => Promise<R>): Promise<R> {
    this.signal.throwIfAborted();
    const groups = [this.#tasks, this.#context.tasks];
    for (const group of groups) group.add();
    try {
      return await task();
    } finally {
      for (const group of groups) group.done();
    }
  }

  close(): Promise<void> {
    return this.#end(new ClosedError("session"));
  }

  /** The lease is revoked even after a loss, because it may still exist and keep others waiting. */
  #end(reason: Error): Promise<void> {
    if (this.#revoked !== undefined) return this.#revoked;
    this.#detach();
    this.#revoked = this.#revokeAfterTasks();
    this.#ended.abort(reason);
    return this.#revoked;
  }

  /** The owner's abort listeners run during the first wait, before others can acquire its locks. */
  async #revokeAfterTasks(): Promise<void> {
    const stopped = this.#tasks.idle().then(() => true);
    const hasStopped = await waitOr(
      stopped,
      { deadline: performance.now() + this.#context.closeTimeoutMs },
      () => false,
    );
    await this.#context.drained;
    this.#kept.abandon();
    // A task that is still running gets the rest of the TTL.
    const revoked = stopped.then(() => this.#revoke());
    if (hasStopped) await revoked;
  }

  async #revoke(): Promise<void> {
    try {
      await this.#context.rpc.call(leaseRpc.LeaseRevoke, { ID: this.id }, { timeoutMs: revokeMsMax }, "repeatable");
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
    }
  }

  #errorOf(loss: LeaseLoss): Error {
    if (loss.kind === "gone") return new SessionLostError("the session is lost: its lease has expired or been revoked");
    if (loss.kind === "unconfirmed")
      return new SessionLostError("the session is lost: its lease was not renewed in time");
    const cause = this.#context.rpc.publicError(loss.error, undefined);
    return new SessionLostError("the session is lost: the server rejected a renewal", { cause });
  }
}
