/**
 * Authenticates calls and checks the permissions that the main thread enforces. Permissions on keys are checked by the
 * apply thread, except for lease renewals. A call is held while its token is unknown to this member or a permission
 * check is in progress.
 *
 * Thread: main.
 */
import { copyOf, Fifo } from "../../platform/base/index.js";
import {
  ErrInvalidAuthToken,
  ErrTooManyRequests,
  ErrUserEmpty,
  type EtcdError,
  type EtcdErrorClass,
} from "../../proto/errors/index.js";
import {
  anonymousCaller,
  invalidTokenCaller,
  type MemberClock,
  type MemberCore,
  Permission,
  type RenewalCheck,
} from "../../server/index.js";
import type { CallContext } from "./call-context.js";
import type { HeldCall, HeldCalls } from "./held-calls.js";
import type { Identities } from "./identities.js";

/** Number of steps that all long renewals together take per event loop iteration: about 0.5 ms of work. */
const renewalStepsMax = 128;

interface CallAuthorizerOptions {
  readonly core: MemberCore;
  readonly clock: MemberClock;
  readonly call: CallContext;
  readonly identities: Identities;
  readonly held: HeldCalls;
  /** Releases a held call: runs `next` on its first record, then dispatches any records that arrived after it. */
  readonly resume: (call: HeldCall, next: () => void) => void;
}

/** A renewal whose lease has too many keys to check in one step. */
interface LongRenewal {
  readonly call: HeldCall;
  readonly check: RenewalCheck;
  readonly finish: (rejection: EtcdErrorClass | null) => void;
}

export class CallAuthorizer {
  readonly #core: MemberCore;
  readonly #clock: MemberClock;
  readonly #call: CallContext;
  readonly #identities: Identities;
  readonly #held: HeldCalls;
  readonly #resume: CallAuthorizerOptions["resume"];
  /** They advance in rotation. */
  readonly #longRenewals = new Fifo<LongRenewal>();

  constructor({ core, clock, call, identities, held, resume }: CallAuthorizerOptions) {
    this.#core = core;
    this.#clock = clock;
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
   * Whether the token that `identify` has not found may come from a login that this member has not applied yet, as when
   * the client has just authenticated at another member. False if there is no room to hold the call.
   */
  get mayTokenBePending(): boolean {
    const { record } = this.#call;
    return (
      record.caller === invalidTokenCaller && !this.#held.isFull && this.#identities.awaitedIndexOf(record) !== null
    );
  }

  /** Holds a call whose token may be pending, and runs `retry` on it after catching up. */
  holdForToken(retry: () => void): void {
    const { record } = this.#call;
    const tokenIndex = this.#identities.awaitedIndexOf(record)!;
    const call = this.#held.hold(record);
    const resume = (): void => this.#resume(call, retry);
    const { cluster, commitIndex } = this.#core;
    // A client can put any index in a token, so never wait for one that is not known to be committed.
    if (commitIndex > tokenIndex) cluster.barriers.applied(resume, tokenIndex + 1);
    else cluster.barriers.linearizable(resume);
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
   * Runs `run`, now or later, if the caller has the permission; otherwise fails the call. For a permission on a lease,
   * `low` and `high` are the halves of the lease ID.
   */
  ifPermitted(permission: Permission, low: number, high: number, run: () => void): void {
    if (!this.isEnabled) return run();
    const { record } = this.#call;
    const call = this.#held.hold(record);
    this.#core.requests.permissions.check(record.caller, permission, low, high, (error) =>
      this.#resume(call, error === null ? run : () => this.#call.fail(error)),
    );
  }

  /** Like `ifPermitted`, for a lease renewal while authentication is enabled. */
  ifMayRenew(low: number, high: number, run: () => void, deny: (error: EtcdError) => void): void {
    const { record } = this.#call;
    if (record.caller === invalidTokenCaller) return deny(new ErrInvalidAuthToken());
    const access = this.#core.leases.currentAccess();
    if (access === null) return this.#checkRenewalOnApplyThread(low, high, run, deny);
    const caller = record.caller === anonymousCaller ? null : this.#core.requests.callers.identityOf(record.caller);
    const check = access.check(caller, low, high);
    const finish: LongRenewal["finish"] = (rejection) => (rejection === null ? run() : deny(new rejection()));
    const step = check.next();
    if (step.done === true) return finish(step.value);
    const call = this.#held.hold(record);
    this.#core.leases.unreadCalls.renewalHeld(call);
    this.#longRenewals.push({ call, check, finish });
    if (this.#longRenewals.length === 1) this.#clock.defer(this.#advanceRenewals);
  }

  #checkRenewalOnApplyThread(low: number, high: number, run: () => void, deny: (error: EtcdError) => void): void {
    const { leases, requests } = this.#core;
    const { record } = this.#call;
    const call = this.#held.hold(record);
    leases.unreadCalls.renewalHeld(call);
    requests.permissions.check(record.caller, Permission.RenewLease, low, high, (error) => {
      this.#resume(call, error === null ? run : () => deny(error));
      leases.unreadCalls.renewalReleased(call);
    });
  }

  readonly #advanceRenewals = (): void => {
    const renewals = this.#longRenewals;
    for (let i = 0; i < renewalStepsMax && renewals.first !== undefined; i++) {
      const { call, check, finish } = renewals.first;
      const isCanceled = !this.#held.has(call);
      const step = isCanceled ? check.return(null) : check.next();
      if (step.done === true) {
        if (!isCanceled) this.#resume(call, () => finish(step.value));
        this.#core.leases.unreadCalls.renewalReleased(call);
      } else renewals.push(renewals.first);
      renewals.dropFirst();
    }
    if (renewals.length > 0) this.#clock.defer(this.#advanceRenewals);
  };

  /** Waits until this member has caught up with the cluster. Then checks the permissions of a transaction. */
  checkTxn(done: (error: EtcdError | null) => void, txn: Uint8Array = copyOf(...this.#call.request())): void {
    if (this.#held.isFull) return this.#call.fail(new ErrTooManyRequests());
    const { cluster, requests } = this.#core;
    const { caller } = this.#call.record;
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

  /** Holds the current call until `check` resolves, and then calls `run` with its result. */
  holdFor<T>(check: () => Promise<T>, run: (result: T) => void): void {
    if (this.#held.isFull) return this.#call.fail(new ErrTooManyRequests());
    const call = this.#held.hold(this.#call.record);
    void check().then((result) => this.#resume(call, () => run(result)));
  }

  ifAdministrator(run: () => void): void {
    this.ifPermitted(Permission.Administration, 0, 0, run);
  }
}
