/**
 * Gives a member's in-memory backend the timing of LMDB. The real `CommitTimer` starts each commit, a flush takes as
 * long as the disk needs, and too many unflushed entries make the backend full.
 */
import type { BackendEvents } from "../../src/apply/index.js";
import { CommitTimer, lmdbBackendDefaults, MemoryBackend } from "../../src/storage/backend/index.js";
import type { SimulatedMember } from "./member.js";
import type { Thread } from "./timeline.js";

interface CommitterOptions {
  readonly member: SimulatedMember;
  readonly applier: Thread;
  readonly flusher: Thread;
  readonly events: BackendEvents;
}

export class BackendCommitter {
  readonly #options: CommitterOptions;
  readonly #backend: MemoryBackend;
  readonly #timer: CommitTimer;
  #isFlushing = false;
  #committedBytes: number;

  constructor(options: CommitterOptions) {
    const { member, applier, events } = options;
    const { backend } = member;
    const { unflushedEntriesMax = Infinity } = member.world.scenario;
    this.#options = options;
    this.#backend = backend;
    this.#committedBytes = backend.sizes().total;
    this.#timer = new CommitTimer(
      { ...lmdbBackendDefaults, ...events },
      () => this.#commit(),
      (delayMs, run) => {
        const timer = applier.createTimer(run, member.clock);
        timer.start(delayMs);
        return () => timer.close();
      },
    );
    backend.flush = async () => {
      this.#commit();
      await MemoryBackend.prototype.flush.call(backend);
      // Continue on the apply thread, which may be paused or dead by now.
      await this.#sleep(0);
    };
    backend.setCommitLimit = (index) => {
      MemoryBackend.prototype.setCommitLimit.call(backend, index);
      this.#commit();
    };
    backend.waitForCapacity = () => backend.flush();
    backend.defragment = () => this.#defragment();
    const isFull = (): boolean => backend.consistentIndex - backend.flushedIndex >= unflushedEntriesMax;
    Object.defineProperty(backend, "isFull", { get: isFull });
  }

  entryEnded(): void {
    this.#timer.entryEnded(this.#backend.sizes().total - this.#committedBytes);
  }

  #commit(): void {
    const { member, flusher } = this.#options;
    this.#timer.stop();
    this.#committedBytes = this.#backend.sizes().total;
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    flusher.run(member.behavior.flushMs * (0.5 + member.world.diskRandom.fraction()), () => this.#flush());
  }

  #flush(): void {
    const { member, flusher, applier, events } = this.#options;
    const { checker, diskRandom } = member.world;
    this.#isFlushing = false;
    member.faultPoint("beforeFlush");
    if (!flusher.alive) return;
    this.#backend.flushNow();
    const { flushedIndex } = this.#backend;
    checker.flushed(member, flushedIndex);
    member.faultPoint("afterFlush");
    const report = { changes: 1, bytes: 1, seconds: 0.01, writeSeconds: 0.005, flushedIndex };
    applier.run(diskRandom.around(3), () => events.onCommit(report));
  }

  /** Takes the time of a copy, and checks that the copied records are neither removed nor replaced during it. */
  async #defragment(): Promise<void> {
    const { member } = this.#options;
    const { world } = member;
    const backend = this.#backend;
    const { deleteRecord, finishInstall } = backend;
    backend.deleteRecord = backend.finishInstall = () =>
      world.fail("a defragmentation excludes compactions and snapshots", member.name);
    await this.#sleep(world.diskRandom.pick([10, 300, 1500]));
    member.faultPoint("duringDefragmentation");
    await backend.flush();
    Object.assign(backend, { deleteRecord, finishInstall });
  }

  #sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => this.#options.applier.run(delayMs, resolve));
  }
}
