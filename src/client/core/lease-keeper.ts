/**
 * Keeps any number of leases alive on one stream, and reports each as lost before the server can have expired it.
 *
 * The server restarts a lease's TTL at some point after a renewal is sent. The lease is therefore certain to be alive
 * until one TTL after the sending of the last renewal that was acknowledged, on this process's monotonic clock.
 */
import { decodeLeaseKeepAliveResponse, encodeLeaseKeepAliveRequest, leaseRpc } from "../../proto/index.js";
import type { LeaseKeepAliveResponse } from "../../proto/index.js";
import type { Channel } from "./channel.js";
import { readingFailed } from "./grpc-messages.js";
import type { GrpcStream } from "./grpc-stream.js";
import { superviseStream, type StreamPolicy } from "./supervise-stream.js";

export type LeaseLoss =
  /** The server reported that the lease has expired or been revoked. */
  | { readonly kind: "gone" }
  /** No renewal was acknowledged in time. */
  | { readonly kind: "unconfirmed" }
  | { readonly kind: "rejected"; readonly error: unknown };

interface LeaseListener {
  renewed?(response: LeaseKeepAliveResponse): void;
  /** Called at most once. The lease is no longer renewed. */
  lost(loss: LeaseLoss): void;
}

/** A lease that is being renewed. */
export interface KeptLease {
  /** Whether the lease is certain not to have expired. It checks the clock, so it is correct after a stall too. */
  isAlive(): boolean;
  /** The `performance.now()` timestamp until which `isAlive` holds without another renewal. */
  aliveUntilMs(): number;
  /** Stops renewing the lease, without revoking it. */
  abandon(): void;
}

/** What is known about a lease when it is handed to the keeper. */
interface LeaseTerm {
  /** The lease is alive for `ttlMs` from `sinceMs`, a `performance.now()` timestamp. */
  readonly sinceMs: number;
  readonly ttlMs: number;
  readonly renewsAtOnce: boolean;
}

interface Entry {
  readonly id: bigint;
  readonly listener: LeaseListener;
  ttlMs: number;
  aliveUntilMs: number;
  renewTimer?: NodeJS.Timeout;
  expiryTimer?: NodeJS.Timeout;
}

/** Maximum delay of a Node timer. A lease with a longer TTL is renewed as if it had this TTL. */
const ttlMsMax = 2 ** 31 - 1;
/** A lease is reported lost this part of its TTL early, to allow for late timers and for clock drift. */
const safetyMargin = 0.05;
/** Bounds of the time without a response after which the stream moves to another member. */
const stallMsMin = 250;
const stallMsMax = 2000;

export class LeaseKeeper {
  readonly #channel: Channel;
  readonly #policy: StreamPolicy;
  readonly #entries = new Set<Entry>();
  /** Leases whose renewal is due or unacknowledged. */
  readonly #due = new Map<bigint, Entry>();
  /** When each unacknowledged renewal was sent on the current stream, oldest first. */
  readonly #sentMs = new Map<bigint, number>();
  #running: AbortController | null = null;
  #stream: GrpcStream | null = null;
  #stallTimer: NodeJS.Timeout | undefined;
  /** Consecutive stalls. Each lengthens the timeout, so that a cluster that is merely slow still gets to respond. */
  #stalls = 0;

  constructor(channel: Channel, policy: StreamPolicy) {
    this.#channel = channel;
    this.#policy = policy;
  }

  /** Starts renewing a lease, which must not be kept by this keeper already. */
  keep(id: bigint, { sinceMs, ttlMs, renewsAtOnce }: LeaseTerm, listener: LeaseListener): KeptLease {
    const entry: Entry = { id, listener, ttlMs, aliveUntilMs: 0 };
    this.#entries.add(entry);
    this.#extend(entry, sinceMs, ttlMs);
    if (renewsAtOnce) this.#renew(entry);
    return {
      isAlive: () => this.#isAlive(entry),
      aliveUntilMs: () => entry.aliveUntilMs,
      abandon: () => this.#remove(entry),
    };
  }

  #isAlive(entry: Entry): boolean {
    if (performance.now() >= entry.aliveUntilMs) this.#lose(entry, { kind: "unconfirmed" });
    return this.#entries.has(entry);
  }

  #extend(entry: Entry, sinceMs: number, ttlMs: number): void {
    entry.ttlMs = Math.min(ttlMs, ttlMsMax);
    entry.aliveUntilMs = sinceMs + entry.ttlMs * (1 - safetyMargin);
    const nowMs = performance.now();
    const expire = (): void => this.#lose(entry, { kind: "unconfirmed" });
    clearTimeout(entry.expiryTimer);
    entry.expiryTimer = setTimeout(expire, Math.max(0, entry.aliveUntilMs - nowMs));
    entry.renewTimer = setTimeout(() => this.#renew(entry), Math.max(0, sinceMs + entry.ttlMs / 3 - nowMs));
  }

  #renew(entry: Entry): void {
    clearTimeout(entry.renewTimer);
    if (!this.#isAlive(entry)) return;
    this.#due.set(entry.id, entry);
    if (this.#running === null) this.#start();
    else this.#send(entry);
  }

  #send({ id: ID, ttlMs }: Entry): void {
    const stream = this.#stream;
    if (stream === null) return;
    this.#sentMs.set(ID, performance.now());
    stream.send(encodeLeaseKeepAliveRequest({ ID }));
    const giveUp = (): void => {
      this.#stalls++;
      stream.cancel(readingFailed("the member does not respond to lease renewals"));
    };
    this.#stallTimer ??= setTimeout(
      giveUp,
      Math.min(Math.max(ttlMs / 8, stallMsMin), stallMsMax) * 1.5 ** this.#stalls,
    );
  }

  #start(): void {
    const running = (this.#running = new AbortController());
    const { signal } = running;
    const method = leaseRpc.LeaseKeepAlive.path;
    superviseStream(this.#channel, method, this.#policy, signal, (stream) => this.#serve(stream)).catch(
      (error: unknown) => {
        if (this.#running !== running) return;
        // The server ends the stream at the first renewal that it rejects. The other leases get a new stream.
        this.#running = null;
        const culprit = this.#due.values().next().value;
        if (culprit !== undefined) this.#lose(culprit, { kind: "rejected", error });
        if (this.#due.size > 0 && this.#running === null) this.#start();
      },
    );
  }

  async #serve(stream: GrpcStream): Promise<void> {
    this.#stream = stream;
    try {
      for (const entry of this.#due.values()) this.#send(entry);
      for await (const message of stream.messages())
        if (this.#stream === stream) this.#handleResponse(decodeLeaseKeepAliveResponse(message));
    } finally {
      if (this.#stream === stream) this.#forgetStream();
    }
  }

  #handleResponse(response: LeaseKeepAliveResponse): void {
    const [entry, sentMs] = [this.#due.get(response.ID), this.#sentMs.get(response.ID)];
    this.#due.delete(response.ID);
    this.#sentMs.delete(response.ID);
    this.#stalls = 0;
    if (this.#sentMs.size > 0) this.#stallTimer?.refresh();
    else this.#stopStallTimer();
    if (entry === undefined || sentMs === undefined || !this.#isAlive(entry)) return;
    if (response.TTL <= 0) return this.#lose(entry, { kind: "gone" });
    this.#extend(entry, sentMs, response.TTL * 1000);
    entry.listener.renewed?.(response);
  }

  #lose(entry: Entry, loss: LeaseLoss): void {
    if (!this.#entries.has(entry)) return;
    this.#remove(entry);
    entry.listener.lost(loss);
  }

  #remove(entry: Entry): void {
    if (!this.#entries.delete(entry)) return;
    clearTimeout(entry.renewTimer);
    clearTimeout(entry.expiryTimer);
    this.#due.delete(entry.id);
    if (this.#entries.size > 0) return;
    this.#running?.abort();
    this.#running = null;
    this.#forgetStream();
  }

  #forgetStream(): void {
    this.#stream = null;
    this.#sentMs.clear();
    this.#stopStallTimer();
  }

  #stopStallTimer(): void {
    clearTimeout(this.#stallTimer);
    this.#stallTimer = undefined;
  }
}
