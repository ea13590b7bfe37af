/** The Lease service, apart from renewals. */
import { hasPrefix } from "../../../platform/base/index.js";
import * as proto from "../../../proto/index.js";
import type { LeaseInfo, Leases } from "../api/admin.js";
import type { CallOptions } from "../api/common.js";
import { checkId, checkInteger } from "../arguments.js";
import { SessionLostError } from "../errors.js";
import { leaseGrant, leaseRevoke } from "../recipes/session-lease.js";
import { method, type Rpc } from "../rpc.js";
import type { Scope } from "../scope.js";

const timeToLive = method(
  "Lease/LeaseTimeToLive",
  proto.encodeLeaseTimeToLiveRequest,
  proto.decodeLeaseTimeToLiveResponse,
);
const leases = method("Lease/LeaseLeases", proto.encodeLeaseLeasesRequest, proto.decodeLeaseLeasesResponse);

export class LeaseCalls implements Leases {
  readonly #rpc: Rpc;
  readonly #namespace: Scope<unknown>;

  constructor(rpc: Rpc, namespace: Scope<unknown>) {
    this.#rpc = rpc;
    this.#namespace = namespace;
  }

  async grant(ttl: number, options?: CallOptions): Promise<{ id: bigint; ttl: number }> {
    const { ID, TTL } = await this.#rpc.call(leaseGrant, { TTL: checkInteger("ttl", ttl ?? 0, 1) }, "write", options);
    return { id: ID, ttl: TTL };
  }

  async revoke(id: bigint, options?: CallOptions): Promise<boolean> {
    try {
      await this.#rpc.call(leaseRevoke, { ID: checkId("the lease", id) }, "write", options);
      return true;
    } catch (error) {
      if (error instanceof SessionLostError && error !== options?.signal?.reason) return false;
      throw error;
    }
  }

  async get(id: bigint, options?: CallOptions): Promise<LeaseInfo | undefined> {
    const request = { ID: checkId("the lease", id), keys: true };
    const { TTL, grantedTTL, keys } = await this.#rpc.call(timeToLive, request, "repeatable", options);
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
    return (await this.#rpc.call(leases, {}, "repeatable", options)).leases.map(({ ID }) => ID);
  }
}
