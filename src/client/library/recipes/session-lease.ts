/** The lease of a session: grants it, has it renewed, and signals its end. */
import * as proto from "../../../proto/index.js";
import { onAbort, type KeptLease, type LeaseLoss } from "../../core/index.js";
import type { SessionOptions } from "../api/coordination.js";
import { checkInteger, checkNames } from "../arguments.js";
import type { Context } from "../context.js";
import { ClosedError, EtcdError, SessionLostError, UnavailableError } from "../errors.js";
import { method } from "../rpc.js";

export const leaseGrant = method("Lease/LeaseGrant", proto.encodeLeaseGrantRequest, proto.decodeLeaseGrantResponse);
export const leaseRevoke = method("Lease/LeaseRevoke", proto.encodeLeaseRevokeRequest, proto.decodeLeaseRevokeResponse);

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
  #revoked: Promise<void> | undefined;

  private constructor(context: Context, { ID, TTL }: proto.LeaseGrantResponse, sinceMs: number) {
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
      const granted = await context.rpc.call(leaseGrant, { TTL }, "repeatable", options);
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

  close(): Promise<void> {
    return this.#end(new ClosedError("session"));
  }

  /** The lease is revoked even after a loss, because it may still exist and keep others waiting. */
  #end(reason: Error): Promise<void> {
    if (this.#revoked !== undefined) return this.#revoked;
    this.#kept.abandon();
    this.#detach();
    this.#revoked = this.#revoke();
    this.#ended.abort(reason);
    return this.#revoked;
  }

  async #revoke(): Promise<void> {
    // Let the owner's abort listeners run before others can acquire its locks.
    await Promise.resolve();
    try {
      await this.#context.rpc.call(leaseRevoke, { ID: this.id }, "repeatable", { timeoutMs: revokeMsMax });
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
