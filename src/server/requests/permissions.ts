/**
 * Asks apply, which knows users and leases, whether a caller may do what main does itself: administration, and what
 * touches the clock of leases. With auth off nothing is asked, and the answer is there at once.
 * Thread: main.
 */
import { InternalOp, type Permission } from "../../apply/index.js";
import { type EtcdError, errorOf, type GrpcCode } from "../../proto/errors/index.js";
import type { ApplyCalls } from "./apply-calls.js";
import type { Callers } from "./callers.js";
import type { ApplyEvent } from "./apply-client.js";

/** Hears why not, or null. */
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

  /** Asks in the caller's name; the lease, if it is about one, in two halves. */
  check(caller: number, permission: Permission, low: number, high: number, done: PermissionDone): void {
    if (!this.#callers.isAuthOn) return done(null);
    const token = ++this.#token;
    this.#waiting.set(token, done);
    this.#calls.add(0, 0, InternalOp.Permission, permission, low, high, token, undefined, caller);
    this.#calls.flush();
  }

  /** Apply has answered. */
  handleResult({ token, rejection }: Extract<ApplyEvent, { type: "permission" }>): void {
    const done = this.#waiting.get(token);
    this.#waiting.delete(token);
    done?.(rejection && errorOf(rejection.code as GrpcCode, rejection.message));
  }
}
