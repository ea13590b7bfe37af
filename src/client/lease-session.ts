/** Keeps single leases alive for the tools. */
import { leaseRpc, type LeaseKeepAliveResponse } from "../proto/index.js";
import { isUnavailable, LeaseKeeper, type Channel, type KeptLease, type LeaseLoss } from "./core/index.js";

/** Time to wait for the first keepalive response, because the lease's TTL is unknown until then. */
const firstResponseMs = 5000;

const keeperOn = (channel: Channel): LeaseKeeper =>
  new LeaseKeeper(channel, { headers: {}, isTransient: isUnavailable });

/**
 * Keeps a lease alive and yields its keepalive responses. Returns when the lease is gone or, with `isOnce`, after the
 * first response, for which it then waits indefinitely. Otherwise, if no response arrives within the lease's TTL, the
 * lease counts as expired, because other clients may have acquired what it protected.
 */
export async function* renewals(
  channel: Channel,
  id: bigint,
  { isOnce = false } = {},
): AsyncGenerator<LeaseKeepAliveResponse, void, undefined> {
  const inbox: (LeaseKeepAliveResponse | LeaseLoss)[] = [];
  let wake: (() => void) | undefined;
  const receive = (item: LeaseKeepAliveResponse | LeaseLoss): void => {
    inbox.push(item);
    wake?.();
  };
  const term = { sinceMs: performance.now(), ttlMs: isOnce ? Infinity : firstResponseMs, renewsAtOnce: true };
  const lease = keeperOn(channel).keep(id, term, { renewed: receive, lost: receive });
  try {
    do {
      if (inbox.length === 0) await new Promise<void>((resolve) => (wake = resolve));
      const item = inbox.shift()!;
      if ("error" in item) throw item.error;
      if ("kind" in item) return;
      yield item;
    } while (!isOnce);
  } finally {
    lease.abandon();
  }
}

/** A lease that this process keeps alive, and that expires soon after the process exits. */
export class LeaseSession {
  readonly id: bigint;
  readonly ttlMs: number;
  /**
   * Resolves when renewals stop for any reason: the lease has expired, or may have expired because the cluster is not
   * responding.
   */
  readonly ended: Promise<void>;
  readonly #lease: KeptLease;
  readonly #renewalListeners: (() => void)[] = [];
  #end!: () => void;

  private constructor(channel: Channel, id: bigint, ttlMs: number, sinceMs: number) {
    this.id = id;
    this.ttlMs = ttlMs;
    const renewed = (): void => this.#renewalListeners.forEach((listener) => listener());
    this.ended = new Promise((resolve) => (this.#end = resolve));
    this.#lease = keeperOn(channel).keep(
      id,
      { sinceMs, ttlMs, renewsAtOnce: true },
      { renewed, lost: () => this.#end() },
    );
  }

  /** Grants a lease of `TTL` seconds and starts renewing it. Throws EtcdError. */
  static async open(channel: Channel, TTL: number): Promise<LeaseSession> {
    const sentMs = performance.now();
    const granted = await channel.invoke(leaseRpc.LeaseGrant, { TTL });
    return new LeaseSession(channel, granted.ID, granted.TTL * 1000, sentMs);
  }

  /** Whether the lease is being renewed and is certain not to have expired. */
  get isAlive(): boolean {
    return this.#lease.isAlive();
  }

  /** The `performance.now()` timestamp until which `isAlive` holds without another renewal. */
  get aliveUntilMs(): number {
    return this.#lease.aliveUntilMs();
  }

  onRenewal(listener: () => void): void {
    this.#renewalListeners.push(listener);
  }

  /** Stops renewing the lease, without revoking it. */
  abandon(): void {
    this.#lease.abandon();
    this.#end();
  }
}
