/** Controls the thread that forwards the traffic between members. */
import { once } from "node:events";
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import { packageRoot } from "../platform/base/index.js";
import type { Route } from "./peer-proxy.js";

export class PeerNetwork {
  readonly #worker: Worker;
  /** Resolves when the thread has acknowledged everything so far. */
  #idle: Promise<void>;

  constructor(routes: readonly Route[]) {
    const file = join(packageRoot(), "dist", "library", "peer-proxy.worker.js");
    // Without the test runner's own flags, such as its loaders.
    this.#worker = new Worker(file, { workerData: routes, execArgv: [] });
    this.#idle = this.#acknowledgment();
  }

  /** Replaces the set of isolated members, which are named by their peer URLs. */
  isolate(urls: readonly string[]): Promise<void> {
    return (this.#idle = this.#idle.then(() => {
      this.#worker.postMessage(urls);
      return this.#acknowledgment();
    }));
  }

  async close(): Promise<void> {
    await this.#worker.terminate();
  }

  async #acknowledgment(): Promise<void> {
    this.#worker.ref();
    await once(this.#worker, "message");
    this.#worker.unref();
  }
}
