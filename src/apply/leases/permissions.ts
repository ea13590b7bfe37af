/**
 * Tells main whether a caller may do what main is about to: administration, and what is asked of leases, whose keys may
 * be any number: they are looked at in slices, each as the user's rights are by then.
 */
import { Access } from "../../state/auth/index.js";
import type { EtcdErrorClass } from "../../proto/errors/index.js";
import type { LeaseTable } from "../../state/lease/index.js";
import type { FromApply } from "../messages/control.js";
import type { Judge } from "../requests/judge.js";
import { JudgedCallReader, JudgedOp, Permission } from "./judged-calls.js";

/** About 1 ms. */
const sliceKeys = 2000;

interface PermissionsOptions {
  readonly judge: Judge;
  readonly leases: LeaseTable;
  readonly post: (event: FromApply) => void;
  /** Awaited between slices. */
  readonly yield: () => Promise<void>;
  readonly fatal: (error: unknown) => void;
}

export class Permissions {
  readonly #options: PermissionsOptions;
  readonly #call = new JudgedCallReader();

  constructor(options: PermissionsOptions) {
    this.#options = options;
  }

  /** Answers the question in `bytes[start, end)`, which the judge's present caller asks; false: it is none. */
  take(caller: number, bytes: Uint8Array, start: number, end: number): boolean {
    const call = this.#call;
    call.read(bytes, start, end);
    if (call.op !== JudgedOp.Permission) return false;
    const { judge, fatal } = this.#options;
    const { operand: what, number: token, idLow: low, idHigh: high } = call;
    const refusal = what === Permission.Administration ? judge.administration() : judge.anything(caller);
    if (refusal !== null || judge.administration() === null) this.#tell(token, refusal);
    else this.#askOfKeys(caller, what, low, high).then((found) => this.#tell(token, found), fatal);
    return true;
  }

  #tell(token: number, refusal: EtcdErrorClass | null): void {
    const why = refusal && { code: refusal.code, message: refusal.message };
    this.#options.post({ type: "permission", token, refusal: why });
  }

  #askOfKeys(caller: number, what: number, low: number, high: number): Promise<EtcdErrorClass | null> {
    const { leases } = this.#options;
    if (what === Permission.ReadLeases) return this.#askOfAll(caller);
    if (!leases.has(low, high)) return Promise.resolve(null);
    return this.#askOfLease(caller, what === Permission.RenewLease ? Access.Write : Access.Read, low, high);
  }

  async #askOfAll(caller: number): Promise<EtcdErrorClass | null> {
    const { judge, leases, yield: yieldNow } = this.#options;
    for (let place = 0; place < leases.places; await yieldNow()) {
      judge.caller(caller);
      for (const end = Math.min(place + sliceKeys, leases.places); place < end; place++) {
        const key = leases.keyAt(place);
        const refusal = key === null ? null : judge.key(Access.Read, key);
        if (refusal !== null) return refusal;
      }
    }
    return null;
  }

  async #askOfLease(caller: number, access: Access, low: number, high: number): Promise<EtcdErrorClass | null> {
    const { judge, leases, yield: yieldNow } = this.#options;
    const walk = leases.walkKeys(low, high);
    try {
      for (;;) {
        judge.caller(caller);
        for (let left = sliceKeys; left > 0; left--) {
          const key = walk.keys.nextOf(walk);
          const refusal = key === null ? null : judge.key(access, key);
          if (key === null || refusal !== null) return refusal;
        }
        await yieldNow();
      }
    } finally {
      walk.keys.endWalk(walk);
    }
  }
}
