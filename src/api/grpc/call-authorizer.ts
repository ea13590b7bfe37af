/**
 * Authenticates calls and checks the permissions that the main thread enforces. Permissions on keys are checked by the
 * apply thread. A call is held while its token is unknown to this member or a permission check is in flight.
 *
 * Thread: main.
 */
import { copyOf } from "../../platform/base/index.js";
import { ErrInvalidAuthToken, ErrTooManyRequests, ErrUserEmpty, type EtcdError } from "../../proto/errors/index.js";
import { anonymousCaller, invalidTokenCaller, type MemberCore, Permission } from "../../server/index.js";
import type { CallContext } from "./call-context.js";
import type { HeldCall, HeldCalls } from "./held-calls.js";
import type { Identities } from "./identities.js";

interface CallAuthorizerOptions {
  readonly core: MemberCore;
  readonly call: CallContext;
  readonly identities: Identities;
  readonly held: HeldCalls;
  /** Releases a held call: runs `next` on its first record, then dispatches any records that arrived after it. */
  readonly resume: (call: HeldCall, next: () => void) => void;
}

export class CallAuthorizer {
  readonly #core: MemberCore;
  readonly #call: CallContext;
  readonly #identities: Identities;
  readonly #held: HeldCalls;
  readonly #resume: CallAuthorizerOptions["resume"];
  readonly #failCall = (error: EtcdError): void => this.#call.fail(error);

  constructor({ core, call, identities, held, resume }: CallAuthorizerOptions) {
    this.#core = core;
    this.#call = call;
    this.#identities = identities;
    this.#held = held;
    this.#resume = resume;
  }

  get isEnabled(): boolean {
    return this.#core.requests.callers.isAuthOn;
  }

  /** Stores the caller's identity in the current record. An unknown token is treated as invalid. */
  identify(): void {
    const { record } = this.#call;
    if (this.isEnabled) record.caller = this.#identities.callerOf(record);
  }

  /**
   * Like `identify`, but allows for a client that has just authenticated at another member. If the token may come from
   * an entry that this member has not applied, holds the call, returns false, and runs `retry` after catching up.
   */
  identifyOrHold(retry: () => void): boolean {
    if (!this.isEnabled) return true;
    const { record } = this.#call;
    this.identify();
    if (record.caller !== invalidTokenCaller || this.#held.isFull) return true;
    const tokenIndex = this.#identities.awaitedIndexOf(record);
    if (tokenIndex === null) return true;
    const call = this.#held.hold(record);
    const resume = (): void => this.#resume(call, retry);
    const { cluster, commitIndex } = this.#core;
    // A client can put any index in a token, so never wait for one that is not known to be committed.
    if (commitIndex > tokenIndex) cluster.barriers.applied(resume, tokenIndex + 1);
    else cluster.barriers.linearizable(resume);
    return false;
  }

  /** Returns true if the caller is an authenticated user, or none is required. Otherwise fails the call. */
  requireUser(): boolean {
    const { caller } = this.#call.record;
    if (caller > invalidTokenCaller || !this.isEnabled) return true;
    if (caller === anonymousCaller && this.#core.tenants.hasAnonymousRole) return true;
    this.#call.fail(caller === anonymousCaller ? new ErrUserEmpty() : new ErrInvalidAuthToken());
    return false;
  }

  /**
   * Runs `run`, now or later, if the caller has the permission; otherwise runs `deny`. For a permission on a lease,
   * `low` and `high` are the halves of the lease ID.
   */
  ifPermitted(permission: Permission, low: number, high: number, run: () => void, deny = this.#failCall): void {
    if (!this.isEnabled) return run();
    const { record } = this.#call;
    const call = this.#held.hold(record);
    this.#core.requests.permissions.check(record.caller, permission, low, high, (error) =>
      this.#resume(call, error === null ? run : () => deny(error)),
    );
  }

  /** Waits until this member has caught up with the cluster. Then checks the permissions of a transaction. */
  checkTxn(done: (error: EtcdError | null) => void): void {
    if (this.#held.isFull) return this.#call.fail(new ErrTooManyRequests());
    const { cluster, requests } = this.#core;
    const { caller } = this.#call.record;
    const txn = copyOf(...this.#call.request());
    const call = this.#held.hold(this.#call.record);
    requests.checkingBytes += txn.length;
    const resume = (error: EtcdError | null): void => {
      requests.checkingBytes -= txn.length;
      this.#resume(call, () => done(error));
    };
    cluster.barriers.linearizable((error) => {
      if (error === null) requests.permissions.check(caller, Permission.Txn, 0, 0, resume, txn);
      else resume(error);
    });
  }

  ifAdministrator(run: () => void): void {
    this.ifPermitted(Permission.Administration, 0, 0, run);
  }
}
