/** Runs the real `ApplyThread` on a simulated thread, with the member's in-memory backend. */
import { ApplyThread, type ApplyInit, type BackendEvents, type FromApply } from "../../src/apply/index.js";
import { silentLogger } from "../../src/platform/base/index.js";
import { Registry } from "../../src/platform/metrics/index.js";
import { crc32c } from "../../src/platform/native/index.js";
import type { ApplyWorker, ApplyWorkerListener } from "../../src/server/index.js";
import { StoreCorruptError, type Backend } from "../../src/storage/backend/index.js";
import { BackendCommitter } from "./backend-committer.js";
import { observeInstall } from "./install-steps.js";
import { LeaseEventOrder } from "./lease-event-order.js";
import { SimulatedMailbox } from "./mailbox.js";
import type { MemberProcess } from "./process.js";
import { addRecordChecksums } from "./record-checksums.js";
import { observeState } from "./state-digest.js";

export class SimulatedApplyWorker implements ApplyWorker {
  readonly toApply: SimulatedMailbox;
  readonly toMain: SimulatedMailbox;
  /** Index of the last configuration change of which the main thread has been told. */
  confChangedIndex = 0;
  /** While a turn sends its batch of responses, the index at which it began. It may have written them at any later one. */
  turnIndex: number | null = null;
  /** When entries were last applied, and the index before the first of them. */
  #applying = { atMs: -1, afterIndex: 0 };
  readonly #process: MemberProcess;
  readonly #leaseEventOrder: LeaseEventOrder;
  /** Null before the thread has started, and after it has stopped. */
  #thread: ApplyThread | null = null;
  /** When the last message on the port reaches the main thread. */
  #arrivalMs = 0;

  constructor(process: MemberProcess) {
    const { member, applier, main } = process;
    const { threadRandom, scenario } = member.world;
    this.#process = process;
    this.#leaseEventOrder = new LeaseEventOrder(member);
    this.toApply = new SimulatedMailbox(applier, threadRandom, scenario.mailboxBytes);
    this.toMain = new SimulatedMailbox(main, threadRandom);
    this.toApply.onWake(() => this.#wake());
  }

  /** As in the real worker, a wake-up runs a turn at once, unless the thread is slow. */
  #wake(): void {
    if (this.#process.member.applyTurnMs < 1) this.#thread?.runNow();
    else this.#thread?.wake();
  }

  start(init: Omit<ApplyInit, "toApply" | "toMain">, listener: ApplyWorkerListener): void {
    this.#start({ ...init, toApply: 0, toMain: 0 }, listener).catch(this.#process.failed);
  }

  async #start(init: ApplyInit, listener: ApplyWorkerListener): Promise<void> {
    const { member, applier, edge, clock } = this.#process;
    const { world } = member;
    this.#thread = await ApplyThread.start(init, {
      post: (message) => this.#post(message, listener),
      fromMain: this.toApply,
      toMain: {
        send: (bytes, length) => {
          this.#leaseEventOrder.sentToMain(bytes);
          return this.toMain.send(bytes, length);
        },
      },
      reply: (bytes, length) => {
        this.#leaseEventOrder.responding();
        if (this.#applying.atMs === world.timeline.now) this.turnIndex = this.#applying.afterIndex;
        edge.sendReplies(bytes, length);
        this.turnIndex = null;
      },
      crc32c,
      schedule: (run) => applier.run(world.threadRandom.around(member.applyTurnMs), run),
      sleep: (milliseconds) => new Promise((resolve) => applier.run(milliseconds, resolve)),
      // Like `setTimeout`, wait for at least a millisecond.
      after: (milliseconds, run) => applier.run(Math.max(1, milliseconds), run),
      prng: world.raftRandom.prng,
      clock: { now: clock.nowMs },
      registry: new Registry(),
      logger: silentLogger,
      openBackend: (events) => this.#openBackend(events),
      checkpointFile: member.checkpointFile,
      hasSpareCores: world.scenario.fetchMs !== undefined,
      // Scenarios write too little to reach the usual limit of a turn.
      limits: {
        ...world.scenario.applyLimits,
        watches: { turnBytesMax: 512 << 10, ...world.scenario.applyLimits?.watches },
      },
    });
    member.storeRead();
    this.#thread.wake();
  }

  /** Returns the member's backend, with the simulation's delays, crash points and checks added. */
  #openBackend(events: BackendEvents): Backend {
    const { member, applier, flusher } = this.#process;
    const { world, backend } = member;
    const committer = new BackendCommitter({ member, applier, flusher, events });
    observeInstall(member, backend, applier);
    addRecordChecksums(backend);
    const { fetchMs } = world.scenario;
    if (fetchMs !== undefined) backend.completeFetch = (run) => applier.run(world.threadRandom.around(fetchMs), run);
    observeState(backend, (index, term, digest) => {
      if (this.#applying.atMs !== world.timeline.now)
        this.#applying = { atMs: world.timeline.now, afterIndex: index - 1 };
      world.checker.applied(member, index, term, digest);
      committer.entryEnded();
    });
    this.#leaseEventOrder.observe(backend);
    return backend;
  }

  postMessage(message: Parameters<ApplyWorker["postMessage"]>[0]): void {
    if (message.type === "logLevel" || message.type === "profile") return;
    const { applier, failed } = this.#process;
    applier.run(0, () => {
      // The checker's own requests for samples must not hide a missing wake-up.
      if (message.type !== "samples") this.#wake();
      this.#thread?.handle(message).catch(failed);
    });
  }

  close(): void {}

  #post(message: FromApply, listener: ApplyWorkerListener): void {
    const { member, main } = this.#process;
    const { checker, timeline, threadRandom, faults } = member.world;
    if (message.type === "fatal") return this.#failed(message);
    if (message.type === "stopped") this.#thread = null;
    if (message.type === "samples") checker.sampled(member, message.samples);
    const isChange = message.type === "confChange" || message.type === "jointChange";
    if (message.type === "installed") checker.reached(member, message.index);
    if (isChange) checker.confChanged(member, message);
    this.#arrivalMs = Math.max(this.#arrivalMs, timeline.now + threadRandom.around(0.05));
    main.runAt(this.#arrivalMs, () => {
      if (isChange) this.confChangedIndex = message.index;
      listener.message(message.type === "samples" && member.hasDiverged ? falsified(message) : message);
      if (message.type === "jointChange") faults.jointChangeApplied(message.confState.votersOutgoing.length > 0);
    });
  }

  /** A fatal error is expected only if the thread has detected injected corruption. */
  #failed({ message, stack }: Extract<FromApply, { type: "fatal" }>): void {
    const { member } = this.#process;
    if (member.storeCorruption !== null && message.includes("fails its checksum"))
      member.processFailed(this.#process, new StoreCorruptError(message));
    else throw new Error(`apply failed: ${stack}`);
  }
}

function falsified(message: Extract<FromApply, { type: "samples" }>): FromApply {
  const samples = message.samples.map((sample) => ({ ...sample, state: { ...sample.state, revision: 0 } }));
  return { ...message, samples };
}
