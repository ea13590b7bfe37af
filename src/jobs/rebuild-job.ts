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
  rebuildRoom,
  removeRebuild,
  replaceEnvironment,
  spaceOf,
  StoreDamagedError,
  takeEnvironmentFile,
  type NewEnvironment,
  type VolumeSpace,
} from "../storage/backend/index.js";
import type { FromRebuild, RebuildInit, ToRebuild } from "./rebuild-messages.js";
import { copyFile } from "../storage/snap/index.js";

/** Other messages get their turn after so long. */
const turnMs = 5;
/** After a write transaction the disk is left alone for so many times as long as it took, so much at most. */
const restShare = 2;
const restMsMax = 100;

/** Moments at which a crash must leave a whole environment; in order. A build has no "copied". */
type RebuildPoint = "started" | "copied" | "flushed" | "replaced" | "ended";

interface RebuildSurroundings {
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
  readonly #surroundings: RebuildSurroundings;
  #former: PinnedReader | null = null;
  #writer: EnvironmentWriter | null = null;
  /** A new environment was begun, or is there. */
  #hasRoom = false;
  #copy: EnvironmentCopy | null = null;
  #turnEnds = 0;
  #cancelled = false;
  #replacing = false;

  constructor(init: RebuildInit, surroundings: RebuildSurroundings) {
    this.#init = init;
    this.#surroundings = surroundings;
  }

  /** Handles a message of apply's; true when the job has ended. */
  async handle(message: ToRebuild): Promise<boolean> {
    if (message.type === "cancel") {
      this.#cancelled = true;
      return false;
    }
    const { post } = this.#surroundings;
    try {
      await this.#do(message);
      post({ type: "done" });
    } catch (error) {
      const isFatal = this.#replacing || error instanceof StoreDamagedError;
      post({ type: "failed", message: (error as Error).message, isFatal });
    }
    return message.type === "end";
  }

  #do(message: Exclude<ToRebuild, { type: "cancel" }>): Promise<void> | void {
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
    const environment = this.#makeRoom(this.#init.bytesInUse);
    // What has been compressed stays so: plain, it would need room that nobody has counted.
    const { dictionary } = this.#openFormer();
    const compresses = this.#init.compresses || dictionary !== null;
    const into = (this.#writer = new EnvironmentWriter({ ...environment, compresses, dictionary }));
    this.#at("started");
    this.#turnEnds = performance.now() + turnMs;
    this.#copy = new EnvironmentCopy({
      from: this.#openFormer(),
      into,
      bytesInUse: this.#init.bytesInUse,
      turn: () => this.#turn(),
      rest: (tookMs) => this.#rest(Math.min(restMsMax, tookMs * restShare)),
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
    if (isEnvironmentFile(path)) return this.#take(path);
    const environment = this.#makeRoom(statSync(path).size);
    const from = BoltFile.open(path);
    this.#turnEnds = performance.now() + turnMs;
    this.#at("started");
    try {
      this.#writer = (await copyFile({ ...environment, from, turn: () => this.#turn() })).into;
    } finally {
      from.close();
    }
    await this.#writer.flush();
    this.#at("flushed");
  }

  /** The file of another member's environment is one here, too. It was flushed when it came. */
  #take(path: string): void {
    const { dbPath } = this.#makeRoom(0);
    this.#at("started");
    takeEnvironmentFile(path, dbPath);
    this.#at("flushed");
  }

  #replace(): void {
    this.#openFormer();
    this.#checkCancelled();
    this.#replacing = true;
    replaceEnvironment(this.#init.dbPath);
    this.#replacing = false;
    this.#at("replaced");
  }

  async #end(): Promise<void> {
    this.#writer?.close();
    this.#former?.emptyMaps();
    await this.#former?.close();
    if (this.#hasRoom) removeRebuild(this.#init.dbPath);
    this.#at("ended");
  }

  /** From now on this thread, too, has the former environment open. */
  #openFormer(): PinnedReader {
    return (this.#former ??= new PinnedReader(this.#init.dbPath));
  }

  /** Where a new one of so many bytes is to be made. Throws when there is no room for them. */
  #makeRoom(bytes: number): NewEnvironment {
    const { dbPath, quotaBytes } = this.#init;
    const { freeBytes, volumeBytes } = (this.#surroundings.space ?? spaceOf)(dirname(dbPath));
    const needed = rebuildRoom(bytes, volumeBytes);
    if (freeBytes < needed) {
      throw new RebuildError(
        `not enough disk space: ${needed} bytes are needed in ${dirname(dbPath)}, ${freeBytes} are free`,
        false,
      );
    }
    removeRebuild(dbPath);
    this.#hasRoom = true;
    return { dbPath: rebuildPath(dbPath), quotaBytes };
  }

  /** Lets messages in when a turn is over. */
  #turn(): Promise<void> | undefined {
    return performance.now() < this.#turnEnds ? undefined : this.#rest(0);
  }

  async #rest(milliseconds: number): Promise<void> {
    await this.#surroundings.sleep(milliseconds);
    this.#turnEnds = performance.now() + turnMs;
    this.#checkCancelled();
  }

  #checkCancelled(): void {
    if (this.#cancelled) throw new RebuildError("the member is stopping", false);
  }

  #at(point: RebuildPoint): void {
    this.#surroundings.at?.(point);
  }
}
