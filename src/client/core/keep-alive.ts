/**
 * Closes a connection whose server has vanished silently, for example after a power loss. Its calls would otherwise
 * wait until TCP times out, which can take many minutes. Sends HTTP/2 pings periodically while calls are in flight,
 * when a call is canceled, and before a call on a connection that has been idle.
 */
import type { Connection } from "./http2/connection.js";

export interface KeepAliveOptions {
  /** Ping interval. With 0, there are no periodic pings. */
  readonly everyMs: number;
  /** Time to wait for a ping to be acknowledged. */
  readonly timeoutMs: number;
}

/** Minimum time between a probe and another ping. Servers disconnect clients that ping too often. */
const probeIntervalMsMin = 10_000;
/** Maximum ping timeout for a server that has already failed to respond to a call in time. */
const probeTimeoutMsMax = 5000;
/** Idle time after which a connection is verified. Servers always allow a ping that follows a response. */
const idleMsAfterResponse = 3000;
/** Otherwise, the time must exceed etcd's default --grpc-keepalive-min-time. */
const idleMsAfterPing = 6000;
/** Time after which a new connection is preferred to waiting for the verification. */
const verifyMsMax = 1000;

export class KeepAlive {
  readonly #connection: Connection;
  readonly #timeoutMs: number;
  readonly #interval: NodeJS.Timeout | undefined;
  #lastPingMs = -Infinity;
  /**
   * When the last request or ping that got a response was sent. The time of receipt proves nothing, because a process
   * that was frozen reads old data. It is wall-clock time, because the monotonic clock stops in a suspended machine.
   */
  #confirmedMs = Date.now();
  #idleMsMax = idleMsAfterResponse;

  constructor(connection: Connection, { everyMs, timeoutMs }: KeepAliveOptions) {
    this.#connection = connection;
    this.#timeoutMs = timeoutMs;
    if (everyMs <= 0) return;
    const pingIfActive = (): void => {
      // Servers reject pings on a connection without active calls.
      if (connection.hasCalls) this.#ping(timeoutMs);
    };
    this.#interval = setInterval(pingIfActive, everyMs).unref();
    void connection.closed.then(() => clearInterval(this.#interval));
  }

  /** Whether a NAT gateway or the server may have dropped the connection unnoticed. */
  get needsVerification(): boolean {
    return Math.abs(Date.now() - this.#confirmedMs) > this.#idleMsMax;
  }

  /** Records the response to a request that was sent at `sentMs`, a `Date.now()` timestamp. */
  confirm(sentMs: number): void {
    this.#confirmedMs = Math.max(this.#confirmedMs, sentMs);
    this.#idleMsMax = idleMsAfterResponse;
  }

  /** Resolves to whether the server acknowledges a ping promptly. */
  verify(): Promise<boolean> {
    this.#interval?.refresh();
    return new Promise((resolve) => {
      const timer = setTimeout(() => setImmediate(resolve, false), verifyMsMax);
      this.#ping(this.#timeoutMs, () => {
        clearTimeout(timer);
        resolve(this.#connection.isUsable);
      });
    });
  }

  /** Checks that the server is alive. Called before a call is canceled because its response did not arrive in time. */
  probe(): void {
    if (performance.now() < this.#lastPingMs + probeIntervalMsMin) return;
    this.#interval?.refresh();
    this.#ping(Math.min(probeTimeoutMsMax, this.#timeoutMs));
  }

  #ping(timeoutMs: number, done?: () => void): void {
    const connection = this.#connection;
    const { bytesRead } = connection;
    this.#lastPingMs = performance.now();
    const sentMs = Date.now();
    connection.ping(() => {
      this.#confirmedMs = sentMs;
      this.#idleMsMax = idleMsAfterPing;
      done?.();
    });
    // On a slow network the acknowledgment may be queued after other data, so any received bytes count as a sign of
    // life. The check waits for one more poll of the socket, in case this process was the one that stalled.
    const check = (): void => {
      if (connection.bytesRead === bytesRead) connection.destroy(new Error("keepalive ping failed"));
    };
    setTimeout(() => setImmediate(check), timeoutMs).unref();
  }
}
