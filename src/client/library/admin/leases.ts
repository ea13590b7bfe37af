/** The Lease service. */
import { hasPrefix } from "../../../platform/base/index.js";
import { leaseRpc } from "../../../proto/index.js";
import { LeaseKeeper, waitOr, type KeptLease, type StreamPolicy } from "../../core/index.js";
import type { LeaseInfo, Leases } from "../api/admin.js";
import type { CallOptions } from "../api/common.js";
import { checkCallOptions, checkId, checkInteger } from "../arguments.js";
import type { Context } from "../context.js";
import { SessionLostError } from "../errors.js";
import type { Rpc } from "../rpc.js";
import type { Scope } from "../scope.js";

export class LeaseCalls implements Leases {
  readonly #rpc: Rpc;
  readonly #namespace: Scope<unknown>;
  readonly #streamPolicy: StreamPolicy;

  constructor({ rpc, streamPolicy }: Context, namespace: Scope<unknown>) {
    this.#streamPolicy = streamPolicy;
    this.#rpc = rpc;
    this.#namespace = namespace;
  }

  async grant(ttl: number, options?: CallOptions): Promise<{ id: bigint; ttl: number }> {
    const { ID, TTL } = await this.#rpc.call(leaseRpc.LeaseGrant, { TTL: checkInteger("ttl", ttl ?? 0, 1) }, options);
    return { id: ID, ttl: TTL };
  }

  async renew(id: bigint, options: CallOptions = {}): Promise<number> {
    checkCallOptions(options);
    const signedId = BigInt.asIntN(64, checkId("the lease", id));
    return this.#rpc.within(options, (signal) => this.#renew(signedId, signal));
  }

  /** Uses a keeper of its own, because a session may be renewing the same lease. */
  async #renew(id: bigint, signal: AbortSignal): Promise<number> {
    signal.throwIfAborted();
    const term = { sinceMs: performance.now(), ttlMs: Infinity, renewsAtOnce: true };
    let kept: KeptLease | undefined;
    const renewal = new Promise<number>((resolve, reject) => {
      kept = new LeaseKeeper(this.#rpc.channel, this.#streamPolicy).keep(id, term, {
        renewed: ({ TTL }) => resolve(TTL),
        lost: (loss) =>
          reject(
            loss.kind === "rejected"
              ? this.#rpc.publicError(loss.error, signal)
              : new SessionLostError("the lease has expired or been revoked"),
          ),
      });
    });
    return waitOr(renewal, { signal }, () => {
      throw signal.reason;
    }).finally(() => kept?.abandon());
  }

  async revoke(id: bigint, options?: CallOptions): Promise<boolean> {
    try {
      await this.#rpc.call(leaseRpc.LeaseRevoke, { ID: checkId("the lease", id) }, options);
      return true;
    } catch (error) {
      if (error instanceof SessionLostError && error !== options?.signal?.reason) return false;
      throw error;
    }
  }

  async get(id: bigint, options?: CallOptions): Promise<LeaseInfo | undefined> {
    const request = { ID: checkId("the lease", id), keys: true };
    const { TTL, grantedTTL, keys } = await this.#rpc.call(leaseRpc.LeaseTimeToLive, request, options);
    if (grantedTTL === 0) return undefined;
    const prefix = this.#namespace.key("");
    const visible = keys.filter((key) => hasPrefix(key, 0, key.length, prefix));
    return {
      id,
      ttl: Math.max(0, TTL),
      grantedTtl: grantedTTL,
      keys: visible.map((key) => this.#namespace.keyOf({ key })),
    };
  }

  async list(options?: CallOptions): Promise<bigint[]> {
    return (await this.#rpc.call(leaseRpc.LeaseLeases, {}, options)).leases.map(({ ID }) => ID);
  }
}
