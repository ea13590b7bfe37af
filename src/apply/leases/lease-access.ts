/**
 * Decides whether a user may renew a lease, from copies of the users' permissions and of the leases' keys. A renewal
 * requires write permission on every key of its lease. The copies are empty while authentication is disabled.
 *
 * Thread: main. Invariant: once complete, it gives the same results as the apply thread's `Permissions`.
 */
import { ErrPermissionDenied, ErrUserEmpty, type EtcdErrorClass } from "../../proto/errors/index.js";
import { Access, nameFromBytes, type RightsChange, RightsReplica } from "../../state/auth/index.js";
import { KeysReplica } from "../../state/lease/index.js";
import { checkIdentity, identityOfUser } from "../requests/authorizer.js";
import type { AccessObserver } from "./access-events.js";

/** Number of keys in one step of a check. It is small because every renewal in a batch of calls takes the first step. */
const stepKeys = 16;

/** An authenticated user. `authRevision` is as in `TokenOwner`. */
interface Caller {
  readonly user: Uint8Array;
  readonly authRevision: number;
}

/** Yields between its steps, and returns an error, or null if the renewal is allowed. Call `return` to abandon it. */
export type RenewalCheck = Generator<void, EtcdErrorClass | null>;

export class LeaseAccess implements AccessObserver {
  #rights = new RightsReplica();
  #keys = new KeysReplica(0);
  #isComplete = false;

  /** False until the apply thread has sent its state, after a start, a snapshot or AuthEnable. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  reset(hashSeed: number): void {
    this.#rights = new RightsReplica();
    this.#keys = new KeysReplica(hashSeed);
    this.#isComplete = false;
  }

  completed(): void {
    this.#isComplete = true;
  }

  rightsChanged(change: RightsChange): void {
    this.#rights.update(change);
  }

  keyMoved(bytes: Uint8Array, start: number, end: number, low: number, high: number): void {
    this.#keys.keyMoved(bytes, start, end, low, high);
  }

  /** Uses the permissions at the time of the first step. `caller` is null for a client without credentials. */
  *check(caller: Caller | null, low: number, high: number): RenewalCheck {
    const name = caller === null ? "" : nameFromBytes(caller.user);
    const rights = this.#rights.rightsOf(name);
    if (caller === null && rights === undefined) return ErrUserEmpty;
    // As in etcd, these two cases accept a token from an older auth revision.
    if ((name !== "" && rights?.isRoot === true) || !this.#keys.hasKeys(low, high)) return null;
    const rejection = caller && checkIdentity(identityOfUser(name, caller.authRevision), rights, this.#rights.revision);
    if (rejection !== null) return rejection;
    const walk = this.#keys.walkKeys(low, high);
    try {
      for (let count = 0; ; count++) {
        const key = walk.keys.nextOf(walk);
        if (key === null) return null;
        if (!rights!.allows(Access.Write, key, 0, key.length, 0, 0)) return ErrPermissionDenied;
        if (count > 0 && count % stepKeys === 0) yield;
      }
    } finally {
      walk.keys.endWalk(walk);
    }
  }
}
