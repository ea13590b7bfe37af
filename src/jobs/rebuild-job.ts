/**
 * The job that makes a new LMDB environment beside the one in use and puts it in its place.
 *
 * A crash at any moment leaves one whole environment in the folder: the new one is elsewhere until it is flushed, and
 * takes the other's place by one rename. The former one stays open here until the end, so that the apply thread does
 * not have to unmap it and its pages are not freed on that thread.
 */
import { statSync } from "node:fs";
import { dirname } from "node:path";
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
  type NewEnvironment,
  type VolumeSpace,
} from "../storage/backend/index.js";
import type { FromRebuild, RebuildInit, ToRebuild } from "./rebuild-messages.js";
import { copyFile } from "../storage/snap/index.js";

/** Other messages get their turn after so long. */
const sliceMs = 5;
/** After a write transaction the disk is left alone for so many times as long as it took, so much at most. */
const pauseFactor = 2;
const pauseMsMax = 100;

/** Moments at which a crash must leave a whole environment; in order. A build has no "copied". */
type RebuildPoint = "started" | "copied" | "flushed" | "replaced" | "ended";

interface RebuildDependencies {
  readonly post: (message: FromRebuild) => void;
  /** Resolves after so long; 0: after what else waits on this thread. */
  readonly sleep: (milliseconds: number) => Promise<void>;
  /** Bytes that may still be written where the environment is, and those of the whole volume. */
  readonly space?: (directory: string) => VolumeSpace;
  /** Called at each of these moments; a test ends the process there. */
  readonly at?: (point: RebuildPoint) => void;
}

export class RebuildJob {
  readonly #init: RebuildInit;
  readonly #dependencies: RebuildDependencies;
  #previous: PinnedReader | null = null;
  #writer: EnvironmentWriter | null = null;
  /** A new environment was begun, or is there. */
  #needsCleanup = false;
  #copy: EnvironmentCopy | null = null;
  #sliceEndMs = 0;
  #canceled = false;
  #replacing = false;

  constructor(init: RebuildInit, dependencies: RebuildDependencies) {
    this.#init = init;
    this.#dependencies = dependencies;
  }

  /** Handles a message of apply's; true when the job has ended. */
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
        return this.#copyMost();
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

  async #copyMost(): Promise<void> {
    const environment = this.#prepareTarget(this.#init.bytesInUse);
    // What has been compressed stays so: plain, it would need room that nobody has counted.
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
      throttle: (tookMs) => this.#pause(Math.min(pauseMsMax, tookMs * pauseFactor)),
    });
    await this.#copy.copy();
    this.#at("copied");
  }

  async #finishCopy(): Promise<void> {
    await this.#copy!.finish();
    this.#at("flushed");
    this.#replace();
  }

  /** Builds what a snapshot's file holds. Nobody is served from this store until it is whole, so there is no rest. */
  async #build(path: string): Promise<void> {
    if (isEnvironmentFile(path)) return this.#adoptFile(path);
    const environment = this.#prepareTarget(statSync(path).size);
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

  /** The file of another member's environment is one here, too. It was flushed when it came. */
  #adoptFile(path: string): void {
    const { dbPath } = this.#prepareTarget(0);
    this.#at("started");
    linkEnvironmentFile(path, dbPath);
    this.#at("flushed");
  }

  #replace(): void {
    this.#openPrevious();
    this.#throwIfCanceled();
    this.#replacing = true;
    replaceEnvironment(this.#init.dbPath);
    this.#replacing = false;
    this.#at("replaced");
  }

  async #end(): Promise<void> {
    this.#writer?.close();
    this.#previous?.dropMappedPages();
    await this.#previous?.close();
    if (this.#needsCleanup) removeRebuild(this.#init.dbPath);
    this.#at("ended");
  }

  /** From now on this thread, too, has the former environment open. */
  #openPrevious(): PinnedReader {
    return (this.#previous ??= new PinnedReader(this.#init.dbPath));
  }

  /** Where a new one of so many bytes is to be made. Throws when there is no room for them. */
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

  /** Lets messages in when a turn is over. */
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
