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

export class PeerStatus {
  readonly #options: PeerStatusOptions;
  readonly #labels: { readonly Local: string; readonly Remote: string };
  #since: number | null = null;

  constructor(options: PeerStatusOptions) {
    this.#options = options;
    this.#labels = { Local: memberIdText(options.localId), Remote: memberIdText(options.id) };
  }

  /** The time at which the peer became active, or null if it is inactive. */
  get activeSince(): number | null {
    return this.#since;
  }

  activate(): void {
    if (this.#since !== null) return;
    const { logger, metrics, nowMs } = this.#options;
    this.#since = nowMs();
    metrics.active.with(this.#labels).inc();
    logger.info("peer became active", { "peer-id": this.#labels.Remote });
  }

  /** Marks the peer inactive because `action` failed on `source`, for example "write" on "pipeline". */
  deactivate(action: string, source: string, reason: string): void {
    const { logger } = this.#options;
    const fields = {
      "peer-id": this.#labels.Remote,
      error: `failed to ${action} ${this.#labels.Remote} on ${source} (${reason})`,
    };
    if (this.#since === null) return logger.debug("peer deactivated again", fields);
    logger.warn("peer became inactive (message send to peer failed)", fields);
    this.#end();
  }

  /** Called when the peer is removed. */
  stop(): void {
    if (this.#since !== null) this.#end();
  }

  #end(): void {
    const { metrics } = this.#options;
    this.#since = null;
    metrics.active.with(this.#labels).dec();
    metrics.disconnected.with(this.#labels).inc();
  }
}
