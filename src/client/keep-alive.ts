/**
 * Ends a connection whose other side has gone without a word, as a host does that loses its power: its calls would wait
 * until TCP gives up, which may take many minutes. It is asked while calls are under way, and when one is given up.
 */
import type { ClientHttp2Session, ClientHttp2Stream } from "node:http2";

export interface KeepAliveOptions {
  /** 0: only when a call is given up. */
  readonly everyMs: number;
  /** How long the other side may take to say that it lives. */
  readonly timeoutMs: number;
}

/** gRPC's own lower bound: servers refuse clients that ask more often. */
const everyMsMin = 10_000;
/** Whoever has kept a call waiting gets no more time than this. */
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
      // Servers refuse to be asked without a call.
      if (this.#callsInFlight > 0) this.#ping(timeoutMs);
    };
    const timer = setInterval(pingIfActive, Math.max(everyMsMin, everyMs)).unref();
    session.once("close", () => clearInterval(timer));
  }

  trackCall(call: ClientHttp2Stream): void {
    this.#callsInFlight++;
    call.once("close", () => this.#callsInFlight--);
  }

  /** A call is about to be canceled, as its answer has not come in time. */
  probe(): void {
    if (performance.now() >= this.#lastPingMs + everyMsMin) this.#ping(Math.min(probeTimeoutMsMax, this.#timeoutMs));
  }

  #ping(timeoutMs: number): void {
    if (this.#session.destroyed) return;
    this.#lastPingMs = performance.now();
    const { socket } = this.#session;
    const { bytesRead } = socket;
    const onTimeout = (): void => {
      // The answer may be behind others on a slow network.
      if (!this.#session.destroyed && socket.bytesRead === bytesRead)
        this.#session.destroy(new Error("keepalive ping failed"));
    };
    const timer = setTimeout(onTimeout, timeoutMs).unref();
    const onAck = (): void => clearTimeout(timer);
    if (!this.#session.ping(onAck)) onAck();
  }
}
