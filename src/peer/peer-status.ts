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
  #activeSince: number | null = null;
  /** Whether the peer was removed. A request that succeeds afterwards must not raise the gauge again. */
  #isStopped = false;

  constructor(options: PeerStatusOptions) {
    this.#options = options;
    this.#labels = { Local: memberIdText(options.localId), Remote: memberIdText(options.id) };
  }

  /** The time at which the peer became active, or null if it is inactive. */
  get activeSince(): number | null {
    return this.#activeSince;
  }

  activate(): void {
    if (this.#activeSince !== null || this.#isStopped) return;
    const { logger, metrics, nowMs } = this.#options;
    this.#activeSince = nowMs();
    // The gauge is not set, because the status that replaces this one shares the series.
    metrics.active.with(this.#labels).inc();
    logger.info("peer became active", { "peer-id": this.#labels.Remote });
  }

  /** Marks the peer inactive because `action` failed on `source`, for example "write" on "pipeline". */
  deactivate(action: string, source: string, reason: string): void {
    const { logger } = this.#options;
    const peer = this.#labels.Remote;
    const fields = { "peer-id": peer, error: `failed to ${action} ${peer} on ${source} (${reason})` };
    if (this.#endActivePeriod()) logger.warn("peer became inactive (message send to peer failed)", fields);
    else logger.debug("peer deactivated again", fields);
  }

  /** Called when the peer is removed. */
  stop(): void {
    this.#isStopped = true;
    this.#endActivePeriod();
  }

  /** Returns whether the peer was active. */
  #endActivePeriod(): boolean {
    if (this.#activeSince === null) return false;
    const { active, disconnected } = this.#options.metrics;
    this.#activeSince = null;
    active.with(this.#labels).dec();
    disconnected.with(this.#labels).inc();
    return true;
  }
}
