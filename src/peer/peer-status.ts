/** Tracks whether a peer is reachable, based on its streams and requests, with etcd's log messages and metrics. */
import type { Logger } from "../platform/base/index.js";
import { memberIdText } from "../state/membership/index.js";
import type { PeerMetrics } from "./metrics.js";

interface PeerStatusOptions {
  readonly localId: bigint;
  readonly id: bigint;
  readonly logger: Logger;
  readonly metrics: PeerMetrics;
  readonly nowMs: () => number;
}

type State = { readonly kind: "active"; readonly sinceMs: number } | { readonly kind: "inactive" | "stopped" };

export class PeerStatus {
  readonly #options: PeerStatusOptions;
  readonly #peerId: string;
  #state: State = { kind: "inactive" };

  constructor(options: PeerStatusOptions) {
    this.#options = options;
    this.#peerId = memberIdText(options.id);
  }

  /** The time at which the peer became active, or null if it is inactive. */
  get activeSince(): number | null {
    return this.#state.kind === "active" ? this.#state.sinceMs : null;
  }

  activate(): void {
    if (this.#state.kind !== "inactive") return;
    this.#enter({ kind: "active", sinceMs: this.#options.nowMs() });
    this.#options.logger.info("peer became active", { "peer-id": this.#peerId });
  }

  /** Marks the peer inactive because `action` failed on `source`, for example "write" on "pipeline". */
  deactivate(action: string, source: string, reason: string): void {
    const { logger } = this.#options;
    const fields = { "peer-id": this.#peerId, error: `failed to ${action} ${this.#peerId} on ${source} (${reason})` };
    if (this.#state.kind !== "active") return logger.debug("peer deactivated again", fields);
    this.#enter({ kind: "inactive" });
    logger.warn("peer became inactive (message send to peer failed)", fields);
  }

  /** Called when the peer is removed. */
  stop(): void {
    this.#enter({ kind: "stopped" });
  }

  /** Changes the state. The gauge is adjusted and never set, because a replacement of this object shares its series. */
  #enter(next: State): void {
    const { localId, metrics } = this.#options;
    const labels = { Local: memberIdText(localId), Remote: this.#peerId };
    if (this.#state.kind === "active") {
      metrics.active.with(labels).dec();
      metrics.disconnected.with(labels).inc();
    }
    if (next.kind === "active") metrics.active.with(labels).inc();
    this.#state = next;
  }
}
