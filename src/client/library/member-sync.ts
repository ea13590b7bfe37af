/** Keeps a channel's endpoints in step with the cluster's membership. */
import { onAbort, type Channel } from "../core/index.js";
import type { Cluster } from "./api/admin.js";
import { EtcdError } from "./errors.js";

export class MemberSync {
  readonly #channel: Channel;
  readonly #cluster: Cluster;
  /** The configured endpoints. They remain the last resort, because a name may come to refer to a new member. */
  readonly #seeds: readonly string[];
  readonly #requiresTls: boolean;
  #isSyncing = false;

  constructor(channel: Channel, cluster: Cluster, hasTls: boolean) {
    this.#channel = channel;
    this.#cluster = cluster;
    this.#seeds = channel.endpoints;
    this.#requiresTls = hasTls || this.#seeds.some((endpoint) => endpoint.startsWith("https:"));
  }

  /** Syncs now, and then periodically until the channel is closed. */
  async start(intervalMs: number, signal: AbortSignal | undefined): Promise<void> {
    const timer = setInterval(() => void this.#sync(undefined), intervalMs).unref();
    onAbort(this.#channel.closed, () => clearInterval(timer));
    await this.#sync(signal);
  }

  async #sync(signal: AbortSignal | undefined): Promise<void> {
    if (this.#isSyncing) return;
    this.#isSyncing = true;
    try {
      const voters = (await this.#cluster.members({ signal })).filter(({ isLearner }) => !isLearner);
      const urls = voters.flatMap(({ clientUrls }) => clientUrls);
      const usable = urls.filter(
        (url) => url.startsWith("https://") || (!this.#requiresTls && url.startsWith("http://")),
      );
      this.#channel.endpoints = [...new Set([...usable, ...this.#seeds])];
    } catch (error) {
      // The current endpoints remain until the next attempt.
      if (!(error instanceof EtcdError)) throw error;
    } finally {
      this.#isSyncing = false;
    }
  }
}
