/** The state that all keyspaces of one client share. */
import { ErrAuthFailed, ErrPermissionDenied, ErrUserEmpty, type EtcdError } from "../../proto/errors/index.js";
import { Channel, isOutcomeUnknown, isTransient, LeaseKeeper, waitOr, WatchMultiplexer } from "../core/index.js";
import type { ChannelOptions, StreamPolicy } from "../core/index.js";
import type { ClientEvent, ConnectOptions } from "./api/client.js";
import type { Closable } from "./api/common.js";
import { checkDuration } from "./arguments.js";
import { Availability } from "./availability.js";
import { timeoutOf } from "./channel-options.js";
import { AuthError, ClosedError } from "./errors.js";
import { HistoryMonitor } from "./history-monitor.js";
import { keyToBytes } from "./keys.js";
import { persistently } from "./persistently.js";
import { Rpc } from "./rpc.js";
import { WaitGroup } from "./wait-group.js";

/** With the revocation of leases, this fits in the 10 s that Docker allows after SIGTERM. */
const defaultCloseTimeoutMs = 5000;
const progressEveryMsMax = 10_000;
/** Time limit of the client's own reads. Behind a proxy, only a timeout reveals a hung member. */
const probeMs = 3000;

function warnOfRestore(event: ClientEvent): void {
  if (event.type === "restored") process.emitWarning(event.error);
}

export class Context {
  readonly rpc: Rpc;
  readonly watches: WatchMultiplexer;
  readonly leases: LeaseKeeper;
  readonly streamPolicy: StreamPolicy;
  /** The sessions, watchers and views that are open. */
  readonly resources = new Set<Closable>();
  /** The running `lead()` tasks of all sessions. */
  readonly tasks = new WaitGroup();
  readonly closeTimeoutMs: number;
  /** Set by `close`. Resolves when tasks and writes have ended or run out of time, so that leases can be revoked. */
  drained: Promise<void> | undefined;
  readonly #availability: Availability;
  /** Set by each new connection, which may lead to a cluster that has been restored. */
  #isHistoryUnverified = false;

  constructor(settings: ChannelOptions, options: ConnectOptions) {
    const { onEvent = warnOfRestore, namespace = "" } = options;
    this.closeTimeoutMs = checkDuration("closeTimeoutMs", options.closeTimeoutMs) ?? defaultCloseTimeoutMs;
    // A listener runs on its own, so that its exception is not mistaken for that of a request.
    const emit = (event: ClientEvent): void => queueMicrotask(() => onEvent(event));
    const availability = (this.#availability = new Availability(() => this.#probe(`${namespace}health`), emit));
    const monitor = new HistoryMonitor((error) => emit({ type: "restored", error }));
    const channel = new Channel({
      ...settings,
      onFailOver: () => availability.suspect(false),
      onFailure: ({ error }) => {
        if (isOutcomeUnknown(error)) availability.suspect(false);
      },
      onConnect: (endpoint) => {
        this.#isHistoryUnverified = monitor.current.revision > 0;
        availability.suspect(true);
        emit({ type: "connected", endpoint });
      },
    });
    this.rpc = new Rpc(channel, monitor, timeoutOf(options), availability);
    this.streamPolicy = {
      // A member without a leader ends streams that have this header, which moves them to another member.
      headers: { hasleader: "true" },
      // A rotated password may reach the application later than the cluster.
      isTransient: (error: EtcdError) =>
        isTransient(error) || (settings.credentials !== undefined && error instanceof ErrAuthFailed),
    };
    this.leases = new LeaseKeeper(channel, this.streamPolicy);
    this.watches = new WatchMultiplexer(channel, {
      ...this.streamPolicy,
      liveness: {
        everyMs: Math.min(settings.keepAlive.everyMs, progressEveryMsMax),
        timeoutMs: Math.min(settings.keepAlive.timeoutMs, progressEveryMsMax),
        requestsProgress: true,
        knownRevision: () => monitor.current.revision,
      },
      beforeCreate: (key, isReplacement, signal) => this.#verifyHistory(key, isReplacement, signal),
      onHeader: (header) => monitor.observe(header, monitor.current, 0),
    });
  }

  get isAvailable(): boolean {
    return this.drained === undefined && this.#availability.poll();
  }

  /** Waits a limited time for the deletion of a session's key, which continues in the background during an outage. */
  async awaitRelease(release: Promise<unknown>): Promise<void> {
    await waitOr(
      release,
      { deadline: performance.now() + Math.min(this.closeTimeoutMs, this.rpc.timeoutMs) },
      () => {},
    );
  }

  async close(): Promise<void> {
    const closeResources = (): Promise<unknown> => Promise.all(Array.from(this.resources, (each) => each.close()));
    await Promise.all([(this.drained ??= this.#drain()), closeResources()]);
    this.rpc.channel.close();
    // Others may have been opened while the sessions were being revoked.
    await closeResources();
  }

  /** Tasks may still write while they stop. */
  async #drain(): Promise<void> {
    const wait = { deadline: performance.now() + this.closeTimeoutMs };
    await waitOr(this.tasks.idle(), wait, () => {});
    await waitOr(this.rpc.finishWrites(), wait, () => {});
  }

  async #probe(key: string): Promise<Error | undefined> {
    try {
      await this.rpc.verifyHistory(keyToBytes(key), { timeoutMs: probeMs });
    } catch (error) {
      const { message } = error as Error;
      // As in `etcdctl endpoint health`, the user need not be allowed to read the key.
      if (message === ErrPermissionDenied.message || message === ErrUserEmpty.message) this.#availability.confirm();
      else if (!(error instanceof ClosedError)) return error as Error;
    }
    return undefined;
  }

  /**
   * A restored cluster would accept a watch at a revision that it has not reached, and silently skip the events before
   * it. A linearizable read reveals the restore first.
   */
  async #verifyHistory(key: Uint8Array | undefined, isReplacement: boolean, signal: AbortSignal): Promise<void> {
    if (key === undefined || (!isReplacement && !this.#isHistoryUnverified)) return;
    let attempts = 0;
    const timeoutMs = (): number => Math.min(probeMs * ++attempts, this.rpc.timeoutMs);
    try {
      await persistently(signal, () => this.rpc.verifyHistory(key, { signal, timeoutMs: timeoutMs() }));
      this.#isHistoryUnverified = false;
    } catch (error) {
      // The watch on this key will be rejected too, but the others must continue.
      if (!(error instanceof AuthError)) throw error;
    }
  }
}
