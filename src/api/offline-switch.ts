/**
 * Closes the client listeners while the member is offline, and opens them again afterward.
 * Thread: main.
 */
import type { Logger } from "../platform/base/index.js";
import { type Edge, EdgeListenError } from "../platform/native/index.js";

/** Interval between attempts to listen. Another process can take a port while it is closed. */
const retryMs = 1000;

type Listeners = Pick<Edge, "goOffline" | "goOnline">;

export class OfflineSwitch {
  readonly #edge: Listeners;
  readonly #logger: Logger;
  #isOffline = false;
  #retry: NodeJS.Timeout | undefined;

  constructor(edge: Listeners, logger: Logger) {
    this.#edge = edge;
    this.#logger = logger;
  }

  set(isOffline: boolean): void {
    if (isOffline === this.#isOffline) return;
    this.#isOffline = isOffline;
    clearTimeout(this.#retry);
    if (isOffline) this.#edge.goOffline();
    else this.#listen();
  }

  #listen(): void {
    try {
      this.#edge.goOnline();
    } catch (error) {
      if (!(error instanceof EdgeListenError)) throw error;
      this.#logger.error("failed to open a client listener again; retrying", { error: error.message });
      this.#retry = setTimeout(() => this.#listen(), retryMs).unref();
    }
  }
}
