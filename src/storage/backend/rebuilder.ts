/**
 * Coordinates a backend's switch to a rebuilt environment. No write transaction runs while the file is being replaced.
 * Only one rebuild may run at a time.
 */
import { assert } from "../../platform/base/index.js";
import type { LmdbCommitter } from "./lmdb-committer.js";
import { rebuildPath } from "./lmdb-file.js";
import type { LmdbBackendOptions } from "./lmdb-options.js";
import { RebuildError, type CopyPace, type Rebuild, type RebuildPurpose } from "./rebuild.js";

export class Rebuilder {
  readonly #options: LmdbBackendOptions;
  readonly #committer: LmdbCommitter;
  readonly #fail: (error: Error) => void;
  #rebuild: Rebuild | null = null;
  /** The operation in flight. */
  #work: Promise<unknown> = Promise.resolve();

  /** `fail` is called after a fatal error, when nothing may be written any more. */
  constructor(options: LmdbBackendOptions, committer: LmdbCommitter, fail: (error: Error) => void) {
    this.#options = options;
    this.#committer = committer;
    this.#fail = fail;
  }

  /**
   * Flushes pending changes with `flush`, copies the environment, and calls `swap` to switch to the copy once it is in
   * place.
   */
  defragment(
    bytesInUse: number,
    pace: CopyPace,
    { flush, swap }: { readonly flush: () => Promise<void>; readonly swap: () => void },
  ): Promise<void> {
    const rebuild = this.#start("defragment", bytesInUse);
    return this.#run(async () => {
      try {
        await flush();
        await rebuild.copy(pace);
        await this.#replaceWhileHalted(() => rebuild.finish(), swap);
      } finally {
        await this.#end();
      }
    });
  }

  /** Builds an environment from a snapshot file and returns its path. Call `replace` next. */
  build(file: string): Promise<string> {
    const rebuild = this.#start("install", 0);
    return this.#run(async () => {
      try {
        await rebuild.build(file);
        return rebuildPath(this.#options.dbPath);
      } catch (error) {
        await this.#end();
        throw error;
      }
    });
  }

  /** Moves the environment created by `build` into place, then calls `swap` to switch to it. */
  replace(swap: () => void): Promise<void> {
    const rebuild = this.#rebuild;
    assert(rebuild !== null, "backend: no rebuilt environment to install");
    return this.#run(async () => {
      try {
        await this.#replaceWhileHalted(() => rebuild.replace(), swap);
      } finally {
        await this.#end();
      }
    });
  }

  /** Cancels the rebuild in progress, at shutdown. */
  async cancel(): Promise<void> {
    this.#rebuild?.cancel();
    await this.#work.catch(() => {});
    await this.#end();
  }

  #start(purpose: RebuildPurpose, bytesInUse: number): Rebuild {
    const { dbPath, quotaBytes, compresses, startRebuild } = this.#options;
    assert(startRebuild !== undefined, "backend: cannot rebuild without the startRebuild option");
    assert(this.#rebuild === null, "backend: a rebuild is already in progress");
    this.#rebuild = startRebuild({ dbPath, quotaBytes, bytesInUse, compresses }, purpose);
    return this.#rebuild;
  }

  #run<T>(work: () => Promise<T>): Promise<T> {
    const done = work();
    this.#work = done;
    return done;
  }

  async #replaceWhileHalted(replace: () => Promise<void>, swap: () => void): Promise<void> {
    await this.#committer.halt();
    try {
      await replace();
      swap();
    } catch (error) {
      if (!(error instanceof RebuildError) || error.isFatal) {
        this.#fail(error as Error);
        throw error;
      }
      this.#committer.resume();
      throw error;
    }
    this.#committer.resume();
  }

  async #end(): Promise<void> {
    const rebuild = this.#rebuild;
    this.#rebuild = null;
    await rebuild?.end();
  }
}
