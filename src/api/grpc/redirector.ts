/**
 * Moves the clients of a withdrawn, drained or diverged member to their other endpoints. See docs/withdrawal.md.
 *
 * It does not try to find out whether a client has another endpoint. The connection of a call gets a graceful GOAWAY,
 * and the call is handled as usual. New connections wait for their handshake, so a client that has a choice uses another
 * member in the meantime, and one that has none is served after the wait.
 *
 * Thread: main.
 */
import { gatewayCallBit, type CallBatchReader } from "../../platform/native/index.js";
import { requestTimeoutMs, type CancelTimer, type EtcdServer } from "../../server/index.js";
import { isLocalCall } from "./admission.js";
import type { Router } from "./router.js";

/** Time for which a new connection waits. One call per wait still reaches this member. */
const handshakeDelayMs = {
  serving: 0,
  degraded: 0,
  /** This exceeds the time for which gRPC clients wait for one address before they try the next. */
  drained: 300,
  /** This is below etcdctl's dial timeout, so that an operator can still inspect the member. */
  withdrawn: 1000,
  stale: 1000,
  /** The listeners are closed. */
  offline: 0,
} as const;

interface Edge {
  setHandshakeDelay(milliseconds: number): void;
}

export class Redirector {
  readonly #server: EtcdServer;
  readonly #edge: Edge;
  readonly #router: Pick<Router, "endWatches" | "setWithdrawn">;
  #delayMs = 0;
  #stopEndingWatches: CancelTimer | null = null;

  constructor(server: EtcdServer, edge: Edge, router: Pick<Router, "endWatches" | "setWithdrawn">) {
    this.#server = server;
    this.#edge = edge;
    this.#router = router;
  }

  /** Called when the member's state has changed. */
  stateChanged(): void {
    const { core, config } = this.#server;
    const { state } = core.withdrawal.health;
    const delayMs = handshakeDelayMs[core.isDiverged && config.autoWithdraw ? "withdrawn" : state];
    if (delayMs !== this.#delayMs) this.#edge.setHandshakeDelay(delayMs);
    this.#delayMs = delayMs;
    // A client that checks health fails all of its calls if its only endpoint is not serving.
    this.#router.setWithdrawn(state === "stale" || state === "drained");
    if (state === "stale") return this.#keepEndingWatches();
    this.#stopEndingWatches?.();
    this.#stopEndingWatches = null;
  }

  /** Must be called for each new call, before anything responds to it. */
  started(record: CallBatchReader): void {
    if (this.#delayMs === 0 || record.callId >= gatewayCallBit) return;
    if (this.#server.core.isDiverged || !isLocalCall(record)) this.#server.replies.goAway(record.callId);
  }

  /**
   * Ends the watches now and periodically. New ones are accepted in between, because a client with no other endpoint
   * could miss a compacted revision if it had no watch open when the member catches up.
   */
  #keepEndingWatches(): void {
    if (this.#stopEndingWatches !== null) return;
    const end = (): void => this.#router.endWatches();
    this.#stopEndingWatches = this.#server.clock.every(requestTimeoutMs(this.#server.config), end);
    end();
  }
}
