/** The state that all keyspaces of one client share. */
import { isTransient, LeaseKeeper, WatchMultiplexer } from "../core/index.js";
import type { Closable } from "./api/common.js";
import { AuthError } from "./errors.js";
import { persistently } from "./persistently.js";
import type { Rpc } from "./rpc.js";

const progressEveryMs = 10_000;
/** A member without a leader ends streams that have this header, which moves them to another member. */
const streamPolicy = { headers: { hasleader: "true" }, isTransient };

export class Context {
  readonly rpc: Rpc;
  readonly watches: WatchMultiplexer;
  readonly leases: LeaseKeeper;
  /** The sessions, watchers and views that are open. */
  readonly resources = new Set<Closable>();
  /** Set by each new connection, which may lead to a cluster that has been restored. */
  isHistoryUnverified = false;

  constructor(rpc: Rpc) {
    this.rpc = rpc;
    this.leases = new LeaseKeeper(rpc.channel, streamPolicy);
    this.watches = new WatchMultiplexer(rpc.channel, {
      ...streamPolicy,
      progressEveryMs,
      beforeCreate: (key, isReplacement, signal) => this.#verifyHistory(key, isReplacement, signal),
      onHeader: (header) => rpc.monitor.observe(header, rpc.monitor.current, 0),
    });
  }

  /**
   * A restored cluster would accept a watch at a revision that it has not reached, and silently skip the events before
   * it. A linearizable read reveals the restore first.
   */
  async #verifyHistory(key: Uint8Array | undefined, isReplacement: boolean, signal: AbortSignal): Promise<void> {
    if (key === undefined || (!isReplacement && !this.isHistoryUnverified)) return;
    try {
      await persistently(signal, () => this.rpc.verifyHistory(key, { signal }));
      this.isHistoryUnverified = false;
    } catch (error) {
      // The watch on this key will be rejected too, but the others must continue.
      if (!(error instanceof AuthError)) throw error;
    }
  }
}
