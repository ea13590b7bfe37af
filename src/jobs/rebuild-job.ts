/**
 * The job that builds a new LMDB environment next to the one in use, and then replaces the old one with it.
 *
 * A crash at any moment leaves one complete environment in place: the new one is built elsewhere, flushed, and moved
 * into place by a single rename. This thread keeps the previous environment open until the end, so that the apply
 * thread does not pay for unmapping it and freeing its pages.
 */
import { statSync } from "node:fs";
import { dirname } from "node:path";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import type { MessagePort } from "node:worker_threads";
import { BoltFile } from "../storage/bolt/index.js";
import {
  EnvironmentCopy,
  EnvironmentWriter,
  isEnvironmentFile,
  PinnedReader,
  rebuildPath,
  RebuildError,
  freeBytesForRebuild,
  removeRebuild,
  replaceEnvironment,
  volumeSpaceSync,
  StoreCorruptError,
  linkEnvironmentFile,
  type CopyPace,
  type NewEnvironment,
  type VolumeSpace,
} from "../storage/backend/index.js";
import { serve } from "./job-thread.js";
import type { FromRebuild, RebuildInit, ToRebuild } from "./rebuild-messages.js";
import { copyFile } from "../storage/snap/index.js";

/** Length of a time slice. After it, the job yields so that it can receive messages. */
const sliceMs = 5;

/**
 * The crash points of a rebuild, in order. A crash at any of them must leave a complete environment. A build from a
 * snapshot skips "copied".
 */
type RebuildPoint = "started" | "copied" | "flushed" | "replaced" | "ended";

interface RebuildDependencies {
  readonly post: (message: FromRebuild) => void;
  /** Resolves after the delay. With 0, it resolves once other pending events on this thread have run. */
  readonly sleep: (milliseconds: number) => Promise<void>;
  /** Returns the free and total bytes of the volume that holds `directory`. */
  readonly space?: (directory: string) => VolumeSpace;
  /** Called at each crash point, so that a test can kill the process there. */
  readonly at?: (point: RebuildPoint) => void;
}

/** Runs a rebuild on this thread, as directed through `port`. */
export function serveRebuild(init: RebuildInit, port: MessagePort): void {
  const job = new RebuildJob(init, {
    post: (message) => port.postMessage(message),
    sleep: (milliseconds) => (milliseconds > 0 ? sleep(milliseconds) : nextTurn()),
  });
  // A rejection is unhandled, and reaches the main thread as the worker's error.
  void serve(port, job);
}

export class RebuildJob {
  readonly #init: RebuildInit;
  readonly #dependencies: RebuildDependencies;
  #previous: PinnedReader | null = null;
  /** Size of the previous file when it was replaced. */
  #replacedBytes = 0;
  #writer: EnvironmentWriter | null = null;
  /** Whether a new environment may exist at the rebuild path, which must then be cleaned up. */
  #needsCleanup = false;
  #copy: EnvironmentCopy | null = null;
  #sliceEndMs = 0;
  #canceled = false;
  #replacing = false;

  constructor(init: RebuildInit, dependencies: RebuildDependencies) {
    this.#init = init;
    this.#dependencies = dependencies;
  }

  /** Handles a message from the apply thread. Returns true when the job has ended. */
  async handle(message: ToRebuild): Promise<boolean> {
    if (message.type === "cancel") {
      this.#canceled = true;
      return false;
    }
    const { post } = this.#dependencies;
    try {
      await this.#dispatch(message);
      post({ type: "done" });
    } catch (error) {
      const isFatal = this.#replacing || error instanceof StoreCorruptError;
      post({ type: "failed", message: (error as Error).message, isFatal });
    }
    return message.type === "end";
  }

  #dispatch(message: Exclude<ToRebuild, { type: "cancel" }>): Promise<void> | void {
    switch (message.type) {
      case "copy":
        return this.#copyMost(message.pace);
      case "finish":
        return this.#finishCopy();
      case "build":
        return this.#build(message.file);
      case "replace":
        return this.#replace();
      case "end":
        return this.#end();
    }
  }

  async #copyMost(pace: CopyPace): Promise<void> {
    const environment = this.#prepareTarget(this.#init.bytesInUse);
    // A compressed database stays compressed. Decompressing it would need more disk space than was checked for.
    const { dictionary } = this.#openPrevious();
    const compresses = this.#init.compresses || dictionary !== null;
    const into = (this.#writer = new EnvironmentWriter({ ...environment, compresses, dictionary }));
    this.#at("started");
    this.#sliceEndMs = performance.now() + sliceMs;
    this.#copy = new EnvironmentCopy({
      from: this.#openPrevious(),
      into,
      bytesInUse: this.#init.bytesInUse,
      maybeYield: () => this.#yieldIfDue(),
      pace,
      pause: (milliseconds) => this.#pause(milliseconds),
    });
    await this.#copy.copy();
    this.#at("copied");
  }

  async #finishCopy(): Promise<void> {
    await this.#copy!.finish();
    this.#at("flushed");
    this.#replace();
  }

  /**
   * Builds an environment from a snapshot file. It is not throttled, because the member cannot catch up until it is
   * complete.
   */
  async #build(path: string): Promise<void> {
    if (isEnvironmentFile(path)) return this.#adoptFile(path);
    // The space for the database was checked when the snapshot was received.
    const environment = this.#prepareTarget(0);
    const from = BoltFile.open(path);
    this.#sliceEndMs = performance.now() + sliceMs;
    this.#at("started");
    try {
      this.#writer = (await copyFile({ ...environment, from, maybeYield: () => this.#yieldIfDue() })).into;
    } finally {
      from.close();
    }
    await this.#writer.flush();
    this.#at("flushed");
  }

  /** Uses a peer's LMDB file directly as the new environment. The file was already flushed when it was received. */
  #adoptFile(path: string): void {
    const { dbPath } = this.#prepareTarget(0);
    this.#at("started");
    linkEnvironmentFile(path, dbPath);
    this.#at("flushed");
  }

  #replace(): void {
    this.#openPrevious();
    this.#throwIfCanceled();
    this.#replacedBytes = statSync(this.#init.dbPath).size;
    this.#replacing = true;
    replaceEnvironment(this.#init.dbPath);
    this.#replacing = false;
    this.#at("replaced");
  }

  async #end(): Promise<void> {
    this.#writer?.close();
    this.#previous?.dropMappedPages(this.#replacedBytes);
    await this.#previous?.close();
    if (this.#needsCleanup) removeRebuild(this.#init.dbPath);
    this.#at("ended");
  }

  /** Opens the previous environment on this thread too, if it is not open yet. */
  #openPrevious(): PinnedReader {
    return (this.#previous ??= new PinnedReader(this.#init.dbPath));
  }

  /**
   * Clears the rebuild path and returns the options for a new environment there. Throws if the disk has too little
   * space for one of `bytes`.
   */
  #prepareTarget(bytes: number): NewEnvironment {
    const { dbPath, quotaBytes } = this.#init;
    const { freeBytes, volumeBytes } = (this.#dependencies.space ?? volumeSpaceSync)(dirname(dbPath));
    const needed = freeBytesForRebuild(bytes, volumeBytes);
    if (freeBytes < needed) {
      throw new RebuildError(
        `not enough disk space: ${needed} bytes are needed in ${dirname(dbPath)}, ${freeBytes} are free`,
        false,
      );
    }
    removeRebuild(dbPath);
    this.#needsCleanup = true;
    return { dbPath: rebuildPath(dbPath), quotaBytes };
  }

  /** Yields to the event loop if the time slice is used up, so that messages can be received. */
  #yieldIfDue(): Promise<void> | undefined {
    return performance.now() < this.#sliceEndMs ? undefined : this.#pause(0);
  }

  async #pause(milliseconds: number): Promise<void> {
    await this.#dependencies.sleep(milliseconds);
    this.#sliceEndMs = performance.now() + sliceMs;
    this.#throwIfCanceled();
  }

  #throwIfCanceled(): void {
    if (this.#canceled) throw new RebuildError("the member is stopping", false);
  }

  #at(point: RebuildPoint): void {
    this.#dependencies.at?.(point);
  }
}
