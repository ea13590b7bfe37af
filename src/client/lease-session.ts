/** Leases that are kept alive. */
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
/** How long the first answer is waited for where nothing is known of the lease. */
const firstResponseMs = 5000;
/** As far as Node's timers reach: a lease that lives longer is renewed as if it lived for so long. */
const ttlMsMax = 2 ** 31 - 1;

interface RenewalOptions {
  /** For one answer, which is waited for as long as it takes. */
  readonly isOnce?: boolean;
  /** How long the lease lives if nobody renews it. */
  readonly ttlMs?: number;
  /** Ends the renewals when it is aborted. */
  readonly abortController?: AbortController;
}

/**
 * Keeps a lease alive, and hears of each renewal. Ends when the lease is gone, or `isOnce` after the first answer. A
 * connection that breaks is replaced; but when no answer has come for as long as the lease lives, it counts as gone:
 * others may have what it stood for.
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

/** A lease of this process, which ends soon after it. */
export class LeaseSession {
  readonly id: bigint;
  /** Settles when the lease has ended, or may have since nobody answers, whatever was done for it. */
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

  /** Throws EtcdError. */
  static async open(client: EtcdClient, TTL: number): Promise<LeaseSession> {
    const sentMs = performance.now();
    const response = await client.call("/etcdserverpb.Lease/LeaseGrant", encodeLeaseGrantRequest({ TTL }));
    const granted = decodeLeaseGrantResponse(response);
    return new LeaseSession(client, granted.ID, Number(granted.TTL) * 1000, sentMs);
  }

  /** Whether the lease cannot have ended yet, even if the cluster has not been heard of for a while. */
  get isAlive(): boolean {
    return performance.now() < this.#aliveUntilMs;
  }

  /** Renews it no more, as nobody needs it. */
  abandon(): void {
    this.#abortController.abort();
  }

  async #keepAlive(client: EtcdClient): Promise<void> {
    const ttlMs = this.#aliveUntilMs - performance.now();
    for await (const { TTL } of renewals(client, this.id, { ttlMs, abortController: this.#abortController })) {
      // The cluster has counted from some moment after the answer before this one.
      this.#aliveUntilMs = this.#lastResponseMs + Number(TTL) * 1000;
      this.#lastResponseMs = performance.now();
    }
  }
}
