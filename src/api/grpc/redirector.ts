/**
 * Moves the clients of a withdrawn, drained or diverged member to their other endpoints. See docs/withdrawal.md.
 *
 * It does not try to find out whether a client has another endpoint. The connection of a call gets a graceful GOAWAY,
 * and the call is handled as usual. New connections wait for their handshake, so a client that has a choice uses another
 * member in the meantime, and one that has none is served after the wait.
 *
 * A member that is falling behind for lack of disk space moves its clients too. It may go offline before it can respond
 * to another call, so it sends a GOAWAY on all connections at once, and none for later calls.
 *
 * Thread: main.
 */
import { gatewayCallBit, type CallBatchReader, type Edge } from "../../platform/native/index.js";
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

export type RedirectingEdge = Pick<Edge, "setHandshakeDelay" | "redirectClients">;

export class Redirector {
  readonly #server: EtcdServer;
  readonly #edge: RedirectingEdge;
  readonly #router: Pick<Router, "endWatches" | "setWithdrawn">;
  #delayMs = 0;
  #redirectsCalls = false;
  #wasFallingBehind = false;
  #stopEndingWatches: CancelTimer | null = null;

  constructor(server: EtcdServer, edge: RedirectingEdge, router: Pick<Router, "endWatches" | "setWithdrawn">) {
    this.#server = server;
    this.#edge = edge;
    this.#router = router;
  }

  /** Called when the member's state has changed. */
  stateChanged(): void {
    const { core, config } = this.#server;
    const { state } = core.withdrawal.health;
    const shownState = core.isDiverged && config.autoWithdraw ? "withdrawn" : state;
    const isFallingBehind = core.space.isFallingBehind && config.autoWithdraw && state !== "offline";
    const delayMs = handshakeDelayMs[isFallingBehind ? "withdrawn" : shownState];
    this.#redirectsCalls = handshakeDelayMs[shownState] > 0;
    if (delayMs !== this.#delayMs) this.#edge.setHandshakeDelay(delayMs);
    this.#delayMs = delayMs;
    if (isFallingBehind && !this.#wasFallingBehind) this.#edge.redirectClients();
    this.#wasFallingBehind = isFallingBehind;
    // A client that checks health fails all of its calls if its only endpoint is not serving.
    this.#router.setWithdrawn(state === "stale" || state === "drained");
    if (state === "stale") return this.#keepEndingWatches();
    this.#stopEndingWatches?.();
    this.#stopEndingWatches = null;
  }

  /** Must be called for each new call, before anything responds to it. */
  started(record: CallBatchReader): void {
    if (!this.#redirectsCalls || record.callId >= gatewayCallBit) return;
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
