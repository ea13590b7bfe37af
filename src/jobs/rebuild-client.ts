/** The requesting side of a database rebuild. Thread: the backend's, which in a member is the apply thread. */
import { statSync } from "node:fs";
import { MessageChannel, type MessagePort } from "node:worker_threads";
import { RebuildError, type CopyPace, type Rebuild, type StartRebuild } from "../storage/backend/index.js";
import { serveRebuild } from "./rebuild-job.js";
import type { FromRebuild, RebuildInit, ToRebuild } from "./rebuild-messages.js";

/**
 * Size of the largest file that is defragmented on the backend's own thread. Starting a JavaScript thread takes over
 * 100 ms of CPU time, which is more than such a copy does, and is several seconds on a busy host.
 */
const localFileBytesMax = 4 << 20;

/** Returns a function that starts rebuilds. `startJob` passes the job's port to the pool. */
export function createRebuildStarter(startJob: (init: RebuildInit, port: MessagePort) => void): StartRebuild {
  return (init, purpose) => {
    const startWith = (start: typeof startJob): MessagePort => {
      const { port1, port2 } = new MessageChannel();
      start(init, port2);
      return port1;
    };
    // Raft has already accepted the snapshot, so the member cannot continue without installing it.
    if (purpose === "install") return new RebuildClient(startWith(startJob), () => startWith(serveRebuild));
    return new RebuildClient(startWith(statSync(init.dbPath).size <= localFileBytesMax ? serveRebuild : startJob));
  };
}

const startError = (): Error => new RebuildError("cannot start a thread to rebuild the database", false);

/**
 * Sends rebuild steps to the job. If the job cannot start, its port closes before the first response. A later death of
 * the job needs no handling: it has the database open, so the whole process exits.
 */
class RebuildClient implements Rebuild {
  #port: MessagePort;
  #pending: { message: ToRebuild; resolve: () => void; reject: (error: Error) => void } | null = null;
  #state: "starting" | "running" | "failedToStart" = "starting";

  /** If the job cannot start, `startLocally` runs it on this thread instead. */
  constructor(port: MessagePort, startLocally?: () => MessagePort) {
    const onMessage = (message: FromRebuild): void => this.#onMessage(message);
    this.#port = port.on("message", onMessage).once("close", () => {
      if (this.#state !== "starting") return;
      if (startLocally === undefined) {
        this.#state = "failedToStart";
        this.#pending?.reject(startError());
      } else {
        this.#port = startLocally().on("message", onMessage);
        if (this.#pending !== null) this.#post(this.#pending.message);
      }
    });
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
    return this.#request({ type: "end" }).catch((error: unknown) => {
      if (this.#state !== "failedToStart") throw error;
    });
  }

  #request(message: ToRebuild): Promise<void> {
    if (this.#state === "failedToStart") return Promise.reject(startError());
    return new Promise((resolve, reject) => {
      this.#pending = { message, resolve, reject };
      this.#post(message);
    });
  }

  #post(message: ToRebuild): void {
    this.#port.postMessage(message);
  }

  #onMessage(message: FromRebuild): void {
    this.#state = "running";
    const pending = this.#pending;
    this.#pending = null;
    if (message.type === "done") pending?.resolve();
    else pending?.reject(new RebuildError(message.message, message.isFatal));
  }
}
