/** Keeps leases alive from the client side. */
import { setTimeout as delay } from "node:timers/promises";
import { EtcdError, GrpcCode } from "../proto/errors/index.js";
import {
  decodeLeaseGrantResponse,
  decodeLeaseKeepAliveResponse,
  encodeLeaseGrantRequest,
  encodeLeaseKeepAliveRequest,
} from "../proto/index.js";
import type { LeaseKeepAliveResponse } from "../proto/index.js";
import { isStaleToken, type EtcdClient, type GrpcStream } from "./etcd-client.js";

const reconnectMs = 500;
/** Time to wait for the first keepalive response if the lease's TTL is unknown. */
const firstResponseMs = 5000;
/** Maximum delay of a Node timer. A lease with a longer TTL is renewed as if it had this TTL. */
const ttlMsMax = 2 ** 31 - 1;

interface RenewalOptions {
  /** Renew only once, and wait for that response indefinitely. */
  readonly isOnce?: boolean;
  /** Remaining lifetime of the lease if it is not renewed. */
  readonly ttlMs?: number;
  /** Stops the renewals when aborted. */
  readonly abortController?: AbortController;
}

/**
 * Keeps a lease alive and yields each keepalive response. Returns when the lease is gone or, with `isOnce`, after the
 * first response. A broken connection is replaced. If no response arrives within the lease's TTL, the lease counts as
 * expired, because other clients may have acquired what it protected.
 */
export async function* renewals(
  client: EtcdClient,
  ID: bigint,
  { isOnce = false, ttlMs = firstResponseMs, abortController = new AbortController() }: RenewalOptions = {},
): AsyncGenerator<LeaseKeepAliveResponse, void, undefined> {
  const { signal } = abortController;
  const expireAfter = (ms: number): NodeJS.Timeout => setTimeout(() => abortController.abort(), ms);
  let expiryTimer = isOnce ? undefined : expireAfter(Math.min(ttlMs, ttlMsMax));
  try {
    while (!signal.aborted) {
      let stream: GrpcStream | undefined;
      let timer: NodeJS.Timeout | undefined;
      const stop = (): void => stream?.cancel();
      signal.addEventListener("abort", stop);
      try {
        const open = (stream = await client.open("/etcdserverpb.Lease/LeaseKeepAlive", { signal }));
        signal.throwIfAborted();
        let sentMs = 0;
        const renew = (): void => {
          sentMs = performance.now();
          open.send(encodeLeaseKeepAliveRequest({ ID }));
        };
        renew();
        for await (const message of open.messages()) {
          const response = decodeLeaseKeepAliveResponse(message);
          const ms = Math.min(Number(response.TTL) * 1000, ttlMsMax);
          if (ms <= 0) return;
          clearTimeout(expiryTimer);
          expiryTimer = expireAfter(sentMs + ms - performance.now());
          yield response;
          if (isOnce) return;
          timer = setTimeout(renew, ms / 3);
        }
      } catch (error) {
        if (signal.aborted) return;
        // The server checks the stream's token at each renewal. A new stream has a new token.
        const needsToken = client.hasUser && isStaleToken(error);
        if (!needsToken && (!(error instanceof EtcdError) || error.code !== GrpcCode.Unavailable)) throw error;
        if (!needsToken && stream !== undefined) client.failOver(stream.endpoint);
      } finally {
        clearTimeout(timer);
        signal.removeEventListener("abort", stop);
        stream?.cancel();
      }
      await delay(reconnectMs, undefined, { signal }).catch(() => {});
    }
  } finally {
    clearTimeout(expiryTimer);
  }
}

/** A lease that this process keeps alive, and that expires soon after the process exits. */
export class LeaseSession {
  readonly id: bigint;
  /**
   * Resolves when renewals stop for any reason: the lease has expired, or may have expired because the cluster is not
   * responding.
   */
  readonly ended: Promise<void>;
  readonly #abortController = new AbortController();
  #lastResponseMs: number;
  #aliveUntilMs: number;

  private constructor(client: EtcdClient, id: bigint, ttlMs: number, sentMs: number) {
    this.id = id;
    this.#lastResponseMs = sentMs;
    this.#aliveUntilMs = sentMs + ttlMs;
    this.ended = this.#keepAlive(client).catch(() => {});
  }

  /** Grants a lease of `TTL` seconds and starts renewing it. Throws EtcdError. */
  static async open(client: EtcdClient, TTL: number): Promise<LeaseSession> {
    const sentMs = performance.now();
    const response = await client.call("/etcdserverpb.Lease/LeaseGrant", encodeLeaseGrantRequest({ TTL }));
    const granted = decodeLeaseGrantResponse(response);
    return new LeaseSession(client, granted.ID, Number(granted.TTL) * 1000, sentMs);
  }

  /** Whether the lease is certain not to have expired yet, even if the cluster has not responded for a while. */
  get isAlive(): boolean {
    return performance.now() < this.#aliveUntilMs;
  }

  /** Stops renewing the lease, without revoking it. */
  abandon(): void {
    this.#abortController.abort();
  }

  async #keepAlive(client: EtcdClient): Promise<void> {
    const ttlMs = this.#aliveUntilMs - performance.now();
    for await (const { TTL } of renewals(client, this.id, { ttlMs, abortController: this.#abortController })) {
      // The cluster restarted the TTL at some point after the previous response, so that time is a safe lower bound.
      this.#aliveUntilMs = this.#lastResponseMs + Number(TTL) * 1000;
      this.#lastResponseMs = performance.now();
    }
  }
}
