/**
 * Permission checks for operations that the main thread performs itself: administration, and anything that uses the
 * lease clock. The checks run on the apply thread, which has the users and leases. With authentication disabled they
 * succeed synchronously.
 *
 * Thread: main.
 */
import { InternalOp, type Permission } from "../../apply/index.js";
import { type EtcdError, errorOf, type GrpcCode } from "../../proto/errors/index.js";
import type { ApplyCalls } from "./apply-calls.js";
import type { Callers } from "./callers.js";
import type { ApplyEvent } from "./apply-client.js";

/** Receives null if the operation is permitted, or the error to reject it with. */
type PermissionDone = (error: EtcdError | null) => void;

export class Permissions {
  readonly #calls: Pick<ApplyCalls, "add" | "flush">;
  readonly #callers: Pick<Callers, "isAuthOn">;
  readonly #waiting = new Map<number, PermissionDone>();
  #token = 0;

  constructor(calls: Pick<ApplyCalls, "add" | "flush">, callers: Pick<Callers, "isAuthOn">) {
    this.#calls = calls;
    this.#callers = callers;
  }

  /**
   * Checks whether `caller` has `permission`. `low` and `high` are the halves of the lease ID, if the check concerns a
   * lease. `txn` is the request for `Permission.Txn`.
   */
  check(
    caller: number,
    permission: Permission,
    low: number,
    high: number,
    done: PermissionDone,
    txn?: Uint8Array,
  ): void {
    if (!this.#callers.isAuthOn) return done(null);
    const token = ++this.#token;
    this.#waiting.set(token, done);
    this.#calls.add(0, 0, InternalOp.Permission, permission, low, high, token, txn, caller);
    this.#calls.flush();
  }

  /** Completes a pending permission check with the result from the apply thread. */
  handleResult({ token, rejection }: Extract<ApplyEvent, { type: "permission" }>): void {
    const done = this.#waiting.get(token);
    this.#waiting.delete(token);
    done?.(rejection && errorOf(rejection.code as GrpcCode, rejection.message));
  }
}
