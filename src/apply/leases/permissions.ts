/**
 * Serves the main thread's permission queries, for administration, transactions and lease operations. A lease can have
 * any number of keys, so they are checked in slices, each against the user's permissions at that time.
 */
import { Access } from "../../state/auth/index.js";
import type { EtcdErrorClass } from "../../proto/errors/index.js";
import type { LeaseTable } from "../../state/lease/index.js";
import type { FromApply } from "../messages/control.js";
import type { Authorizer } from "../requests/authorizer.js";
import { InternalCallReader, InternalOp, Permission } from "./internal-calls.js";

/** Number of lease keys whose permissions are checked per time slice: about 1 ms of work. */
const sliceKeys = 2000;

interface PermissionsOptions {
  readonly authorizer: Authorizer;
  readonly leases: LeaseTable;
  readonly post: (event: FromApply) => void;
  /** Yields to other tasks on this thread. Awaited between time slices. */
  readonly yield: () => Promise<void>;
  readonly fatal: (error: unknown) => void;
}

export class Permissions {
  readonly #options: PermissionsOptions;
  readonly #call = new InternalCallReader();

  constructor(options: PermissionsOptions) {
    this.#options = options;
  }

  /**
   * Handles the main thread's query in `bytes[start, end)` for the authorizer's current caller. Returns false if it is
   * not a permission query.
   */
  handleQuery(caller: number, bytes: Uint8Array, start: number, end: number): boolean {
    const call = this.#call;
    call.read(bytes, start, end);
    if (call.op !== InternalOp.Permission) return false;
    const { authorizer, fatal } = this.#options;
    const { operand: permission, number: token, idLow: low, idHigh: high } = call;
    if (permission === Permission.Txn) {
      this.#postResult(token, authorizer.checkTxnToPropose(bytes, call.tailStart, call.tailEnd));
      return true;
    }
    const rejection =
      permission === Permission.Administration ? authorizer.checkAdmin() : authorizer.checkAuthenticated(caller);
    if (rejection !== null || authorizer.checkAdmin() === null) this.#postResult(token, rejection);
    else this.#checkKeys(caller, permission, low, high).then((found) => this.#postResult(token, found), fatal);
    return true;
  }

  #postResult(token: number, rejection: EtcdErrorClass | null): void {
    const error = rejection && { code: rejection.code, message: rejection.message };
    this.#options.post({ type: "permission", token, rejection: error });
  }

  #checkKeys(caller: number, permission: number, low: number, high: number): Promise<EtcdErrorClass | null> {
    const { leases } = this.#options;
    if (permission === Permission.ReadLeases) return this.#checkAllLeases(caller);
    if (!leases.has(low, high)) return Promise.resolve(null);
    return this.#checkLease(caller, permission === Permission.RenewLease ? Access.Write : Access.Read, low, high);
  }

  async #checkAllLeases(caller: number): Promise<EtcdErrorClass | null> {
    const { authorizer, leases, yield: yieldNow } = this.#options;
    for (let place = 0; place < leases.positionCount; await yieldNow()) {
      authorizer.setCaller(caller);
      for (const end = Math.min(place + sliceKeys, leases.positionCount); place < end; place++) {
        const key = leases.keyAt(place);
        const rejection = key === null ? null : authorizer.checkKey(Access.Read, key);
        if (rejection !== null) return rejection;
      }
    }
    return null;
  }

  async #checkLease(caller: number, access: Access, low: number, high: number): Promise<EtcdErrorClass | null> {
    const { authorizer, leases, yield: yieldNow } = this.#options;
    const walk = leases.walkKeys(low, high);
    try {
      for (;;) {
        authorizer.setCaller(caller);
        for (let left = sliceKeys; left > 0; left--) {
          const key = walk.keys.nextOf(walk);
          const rejection = key === null ? null : authorizer.checkKey(access, key);
          if (key === null || rejection !== null) return rejection;
        }
        await yieldNow();
      }
    } finally {
      walk.keys.endWalk(walk);
    }
  }
}
