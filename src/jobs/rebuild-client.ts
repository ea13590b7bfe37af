/** The requesting side of a database rebuild. Thread: the backend's, which in a member is the apply thread. */
import { MessageChannel, type MessagePort } from "node:worker_threads";
import { RebuildError, type CopyPace, type Rebuild, type StartRebuild } from "../storage/backend/index.js";
import type { FromRebuild, RebuildInit, ToRebuild } from "./rebuild-messages.js";

/** Returns a function that starts rebuilds. `startJob` passes the job's port to the pool. */
export function createRebuildStarter(startJob: (init: RebuildInit, port: MessagePort) => void): StartRebuild {
  return (init) => {
    const { port1, port2 } = new MessageChannel();
    startJob(init, port2);
    return new RebuildClient(port1);
  };
}

/**
 * Sends rebuild steps to the job. It need not handle the job's death: the job has the database open, so the whole
 * process exits.
 */
class RebuildClient implements Rebuild {
  readonly #port: MessagePort;
  #pending: { resolve: () => void; reject: (error: Error) => void } | null = null;

  constructor(port: MessagePort) {
    this.#port = port;
    port.on("message", (message: FromRebuild) => this.#onMessage(message));
  }

  copy(pace: CopyPace): Promise<void> {
    return this.#request({ type: "copy", pace });
  }

  finish(): Promise<void> {
    return this.#request({ type: "finish" });
  }

  build(file: string): Promise<void> {
    return this.#request({ type: "build", file });
  }

  replace(): Promise<void> {
    return this.#request({ type: "replace" });
  }

  cancel(): void {
    this.#post({ type: "cancel" });
  }

  end(): Promise<void> {
    return this.#request({ type: "end" });
  }

  #request(message: ToRebuild): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#pending = { resolve, reject };
      this.#post(message);
    });
  }

  #post(message: ToRebuild): void {
    this.#port.postMessage(message);
  }

  #onMessage(message: FromRebuild): void {
    const pending = this.#pending;
    this.#pending = null;
    if (message.type === "done") pending?.resolve();
    else pending?.reject(new RebuildError(message.message, message.isFatal));
  }
}
