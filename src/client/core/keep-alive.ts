/**
 * Closes a connection whose server has vanished silently, for example after a power loss. Its calls would otherwise
 * wait until TCP times out, which can take many minutes. Sends HTTP/2 pings periodically while calls are in flight, and
 * when a call is canceled.
 */
import type { Connection } from "./http2/connection.js";

export interface KeepAliveOptions {
  /** Ping interval. With 0, a ping is only sent when a call is canceled. */
  readonly everyMs: number;
  /** Time to wait for a ping to be acknowledged. */
  readonly timeoutMs: number;
}

/** Minimum time between a probe and another ping. Servers disconnect clients that ping too often. */
const probeIntervalMsMin = 10_000;
/** Maximum ping timeout for a server that has already failed to respond to a call in time. */
const probeTimeoutMsMax = 5000;

export class KeepAlive {
  readonly #connection: Connection;
  readonly #timeoutMs: number;
  readonly #interval: NodeJS.Timeout | undefined;
  #lastPingMs = -Infinity;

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

  /** Checks that the server is alive. Called before a call is canceled because its response did not arrive in time. */
  probe(): void {
    if (performance.now() < this.#lastPingMs + probeIntervalMsMin) return;
    this.#interval?.refresh();
    this.#ping(Math.min(probeTimeoutMsMax, this.#timeoutMs));
  }

  #ping(timeoutMs: number): void {
    const connection = this.#connection;
    const { bytesRead } = connection;
    this.#lastPingMs = performance.now();
    connection.ping();
    // On a slow network the acknowledgment may be queued after other data, so any received bytes count as a sign of
    // life. The check waits for one more poll of the socket, in case this process was the one that stalled.
    const check = (): void => {
      if (connection.bytesRead === bytesRead) connection.destroy(new Error("keepalive ping failed"));
    };
    setTimeout(() => setImmediate(check), timeoutMs).unref();
  }
}
