/**
 * The leases that make-mirror holds in the destination. A key that has a lease in the source is attached to one of them,
 * so that it expires if the mirror stops and can no longer delete it.
 */
import { clientText, renewals, type EtcdClient } from "../../client/index.js";
import { leaseRpc } from "../../proto/index.js";
import { CommandError, ExitCode } from "../cli/index.js";

/** Bounds of a TTL in the destination, in seconds. The minimum outlasts an election, and the maximum is the API's. */
const ttlSeconds = { min: 16, max: 9_000_000_000 };
const cachedLeasesMax = 10_000;

export class MirrorLeases {
  readonly #from: EtcdClient;
  readonly #to: EtcdClient;
  /** The destination's lease for each recently seen lease of the source. */
  readonly #bySource = new Map<bigint, Promise<bigint>>();
  /** TTLs are rounded up to a power of two, so that a few leases serve any number of keys. */
  readonly #byTtl = new Map<number, Promise<bigint>>();
  #fail: (error: unknown) => void = () => {};
  /** Rejects when a lease is lost, and with it the keys in the destination. */
  readonly lost = new Promise<never>((_, reject) => (this.#fail = reject));

  constructor(clients: { readonly from: EtcdClient; readonly to: EtcdClient }) {
    this.#from = clients.from;
    this.#to = clients.to;
  }

  /** Returns the destination's lease for a key with the lease `source`, or 0 for a key without one. */
  async leaseFor(source: bigint): Promise<bigint> {
    if (source === 0n) return 0n;
    if (this.#bySource.size > cachedLeasesMax) this.#bySource.clear();
    if (!this.#bySource.has(source)) this.#bySource.set(source, this.#lookUp(source));
    return this.#bySource.get(source)!;
  }

  async #lookUp(ID: bigint): Promise<bigint> {
    // A lease that has ended has no TTL. The deletes of its keys follow.
    const { grantedTTL } = await this.#from.invoke(leaseRpc.LeaseTimeToLive, { ID });
    const ttl = Math.min(2 ** Math.ceil(Math.log2(Math.max(grantedTTL, ttlSeconds.min))), ttlSeconds.max);
    if (!this.#byTtl.has(ttl)) this.#byTtl.set(ttl, this.#grant(ttl));
    return this.#byTtl.get(ttl)!;
  }

  async #grant(TTL: number): Promise<bigint> {
    const { ID } = await this.#to.invoke(leaseRpc.LeaseGrant, { TTL });
    const fail = (reason: string): void =>
      this.#fail(new CommandError(ExitCode.Error, `lost a lease in the destination: ${reason}; restart without --rev`));
    this.#renew(ID).then(
      () => fail("it has expired or been revoked"),
      (error) => fail(clientText(error)),
    );
    return ID;
  }

  async #renew(id: bigint): Promise<void> {
    for await (const _ of renewals(this.#to, id));
  }
}
