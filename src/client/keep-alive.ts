/**
 * Closes a connection whose server has vanished silently, for example after a power loss. Its calls would otherwise
 * wait until TCP times out, which can take many minutes. Sends HTTP/2 pings periodically while calls are in flight, and
 * when a call is canceled.
 */
import type { ClientHttp2Session, ClientHttp2Stream } from "node:http2";

export interface KeepAliveOptions {
  /** Ping interval. With 0, a ping is only sent when a call is canceled. */
  readonly everyMs: number;
  /** Time to wait for a ping to be acknowledged. */
  readonly timeoutMs: number;
}

/** gRPC's minimum ping interval. Servers disconnect clients that ping more often. */
const everyMsMin = 10_000;
/** Maximum ping timeout for a server that has already failed to respond to a call in time. */
const probeTimeoutMsMax = 5000;

export class KeepAlive {
  readonly #session: ClientHttp2Session;
  readonly #timeoutMs: number;
  #callsInFlight = 0;
  #lastPingMs = -Infinity;

  constructor(session: ClientHttp2Session, { everyMs, timeoutMs }: KeepAliveOptions) {
    this.#session = session;
    this.#timeoutMs = timeoutMs;
    if (everyMs <= 0) return;
    const pingIfActive = (): void => {
      // Servers reject pings on a connection without active calls.
      if (this.#callsInFlight > 0) this.#ping(timeoutMs);
    };
    const timer = setInterval(pingIfActive, Math.max(everyMsMin, everyMs)).unref();
    session.once("close", () => clearInterval(timer));
  }

  trackCall(call: ClientHttp2Stream): void {
    this.#callsInFlight++;
    call.once("close", () => this.#callsInFlight--);
  }

  /** Checks that the server is alive. Called before a call is canceled because its response did not arrive in time. */
  probe(): void {
    if (performance.now() >= this.#lastPingMs + everyMsMin) this.#ping(Math.min(probeTimeoutMsMax, this.#timeoutMs));
  }

  #ping(timeoutMs: number): void {
    if (this.#session.destroyed) return;
    this.#lastPingMs = performance.now();
    const { socket } = this.#session;
    const { bytesRead } = socket;
    const onTimeout = (): void => {
      // On a slow network the acknowledgment may be queued after other data, so any received bytes count as a sign of
      // life.
      if (!this.#session.destroyed && socket.bytesRead === bytesRead)
        this.#session.destroy(new Error("keepalive ping failed"));
    };
    const timer = setTimeout(onTimeout, timeoutMs).unref();
    const onAck = (): void => clearTimeout(timer);
    if (!this.#session.ping(onAck)) onAck();
  }
}
