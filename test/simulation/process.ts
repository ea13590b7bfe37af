/**
 * One process of a simulated member: the real `MemberCore`, WAL, apply thread and store, running on simulated threads,
 * disk and network. It ends with a crash, a graceful shutdown or a fatal error, and the member's disk keeps what it
 * wrote.
 */
import {
  ApplyThread,
  type ApplyInit,
  type BackendEvents,
  type FromApply,
  type InstallMark,
} from "../../src/apply/index.js";
import { silentLogger, type EntryBatch } from "../../src/platform/base/index.js";
import { Registry } from "../../src/platform/metrics/index.js";
import { parseConfState } from "../../src/state/membership/index.js";
import { crc32c, type LoopTimer } from "../../src/platform/native/index.js";
import type { Message, RaftNode, SnapshotMessage } from "../../src/raft/index.js";
import {
  ApplyChannel,
  encodeLogMetadata,
  firstEntries,
  MemberCore,
  pairIdBytes,
  ReplayedLog,
  PeerService,
  Ticker,
  type MemberSnapshots,
  type OpenSnapshot,
} from "../../src/server/index.js";
import { Bucket, metaKey, smallBuckets, type Backend } from "../../src/storage/backend/index.js";
import { snapshotPath } from "../../src/storage/snap/index.js";
import { Wal, type WalAppend } from "../../src/storage/wal/index.js";
import { BackendCommitter } from "./backend-committer.js";
import { parseReplies } from "../../src/platform/native/batches.test-support.js";
import { LeaseEventOrder } from "./lease-event-order.js";
import { simulatedWalFactory } from "./simulated-wal.js";
import { observeInstall } from "./install-steps.js";
import { SimulatedMailbox } from "./mailbox.js";
import { MemberCalls, methods } from "./member-calls.js";
import type { SimulatedMember } from "./member.js";
import { SimulatedFile, SimulatedPeers } from "./peers.js";
import { addRecordChecksums } from "./record-checksums.js";
import { observeState, backendDigest } from "./state-digest.js";
import { Thread } from "./timeline.js";

type Ready = Extract<FromApply, { type: "ready" }>;

/** Number of ticks between collections of the divergence check's samples. */
const sampleTicks = 7;

export class MemberProcess {
  readonly member: SimulatedMember;
  readonly startedAt: number;
  readonly main: Thread;
  readonly applier: Thread;
  readonly calls: MemberCalls;
  readonly peers = new SimulatedPeers(this);
  readonly #walWriter: Thread;
  readonly #flusher: Thread;
  readonly #leaseEventOrder: LeaseEventOrder;
  readonly #arrived: Message[] = [];
  #core: MemberCore | null = null;
  #apply: ApplyChannel | null = null;
  #ticker: Ticker | null = null;
  #applyThread: ApplyThread | null = null;
  #wal: Wal | null = null;
  #ticks = 0;
  #lastPost = 0;
  #confChangedIndex = 0;
  #loadedIndex = 0;
  /** Whether the process has stopped accepting messages, calls and ticks. */
  #stopping = false;

  constructor(member: SimulatedMember) {
    this.member = member;
    this.startedAt = member.world.timeline.now;
    const { timeline } = member.world;
    const failed = (error: unknown): void => member.processFailed(this, error);
    this.main = new Thread(timeline, failed);
    this.calls = new MemberCalls(member, this.main);
    this.applier = new Thread(timeline, failed);
    this.#walWriter = new Thread(timeline, failed);
    this.#flusher = new Thread(timeline, failed);
    this.#leaseEventOrder = new LeaseEventOrder(member);
    this.#boot().catch(failed);
  }

  get core(): MemberCore | null {
    return this.#core;
  }
  get appliedIndex(): number {
    return this.#apply?.progress.appliedIndex ?? 0;
  }
  /**
   * The applied index as known to the main thread, which learns of applied config changes through separate messages.
   */
  get knownAppliedIndex(): number {
    return Math.max(this.appliedIndex, this.#confChangedIndex);
  }
  /** The last index whose state comes from the backend at startup or from a snapshot, instead of from applied entries. */
  get loadedIndex(): number {
    return this.#loadedIndex;
  }
  get openCalls(): number {
    return this.calls.open;
  }

  /** Kills the process instantly. */
  kill(): void {
    for (const thread of [this.main, this.applier, this.#walWriter, this.#flusher]) thread.kill();
    this.calls.kill();
    this.member.world.network.onProcessExit(this.member);
  }

  /**
   * Shuts down gracefully, as `EtcdServer` does, and calls `done` when everything is closed. Requires `core` to be set.
   */
  stop(done: () => void): void {
    const [core, wal, applyThread] = [this.#core!, this.#wal!, this.#applyThread!];
    this.#stopping = true;
    this.#ticker!.stop();
    this.calls.stop();
    core.raft.sendCommit();
    core.raft.stop();
    const stopAll = async (): Promise<void> => {
      await applyThread.handle({ type: "stop" });
      await wal.close();
      done();
    };
    stopAll().catch((error: unknown) => this.member.processFailed(this, error));
  }

  /** Returns the member's monotonic time, in milliseconds. */
  readonly #nowMs = (): number => this.member.clock.monotonicMs(this.member.world.timeline.now);

  async #boot(): Promise<void> {
    const { member } = this;
    const log = new ReplayedLog();
    let ready: Ready;
    if (member.bootstrapped) {
      this.#wal = await Wal.open(this.#walOptions(), this.#walFactory());
      member.recovered();
      await this.#wal.replay(log);
      ready = await this.#startApply(log.mark);
      member.verifyWalMatchesBackend(log, ready.consistentIndex);
    } else {
      member.wipe();
      ready = await this.#startApply({ index: 0, term: 0 });
      await this.#createLog(log);
      member.bootstrapped = true;
    }
    this.#run(log, ready);
  }

  /** Creates the WAL and waits until the bootstrap entries are durable. */
  async #createLog(log: ReplayedLog): Promise<void> {
    const { member } = this;
    const wal = await Wal.create(
      this.#walOptions(),
      encodeLogMetadata({ identity: member.identity, pairId: new Uint8Array(pairIdBytes) }),
      this.#walFactory(),
    );
    this.#wal = wal;
    if (member.joins) return;
    const first = firstEntries(member.world.founders);
    log.entriesRecord(first);
    log.hardStateRecord({ term: 1, vote: 0n, commit: first.lastIndex });
    const durable = new Promise<void>((resolve) => (this.#firstDurable = resolve));
    wal.append({ batches: log.batches, hardState: log.hardState, token: 0 });
    await durable;
  }
  #firstDurable: (() => void) | null = null;

  #walOptions(): { dir: string; onDurable: (token: number) => void; onFatal: () => void } {
    return {
      dir: "",
      onDurable: (token) => {
        this.#firstDurable?.();
        this.#firstDurable = null;
        this.#core?.onDurable(token);
      },
      onFatal: () => this.member.exit("WAL disk failure"),
    };
  }

  #walFactory(): ReturnType<typeof simulatedWalFactory> {
    const { disk, behavior, world } = this.member;
    return simulatedWalFactory({
      disk,
      behavior,
      timeline: world.timeline,
      random: world.diskRandom,
      writer: this.#walWriter,
      owner: this.main,
      faultPoint: (point) => this.member.faultPoint(point),
      synced: (token) => this.peers.walSynced(token),
      noteFault: (what) => world.faultCounts.note(what),
      released: (index) => world.checker.released(this.member, index, this.member.backend.flushedIndex),
    });
  }

  /** Starts the apply thread on the member's backend. */
  async #startApply(mark: InstallMark): Promise<Ready> {
    const { member } = this;
    const { world } = member;
    let ready: Ready | null = null;
    const post = (message: FromApply): void => {
      if (message.type === "ready") ready = message;
      else this.#posted(message);
    };
    const toApply = new SimulatedMailbox(this.applier, world.threadRandom, world.scenario.mailboxBytes);
    // As in the worker, a wake-up runs a turn at once, unless the thread is slow.
    toApply.onWake(() => (member.applyTurnMs < 1 ? this.#applyThread?.runNow() : this.#applyThread?.wake()));
    const toMain = new SimulatedMailbox(this.main, world.threadRandom);
    const apply = new ApplyChannel(
      { toApply, toMain },
      {
        progress: () => this.#core?.onProgress(),
        leases: (view, start) => this.#core?.leases.handleEvents(view, start),
      },
    );
    apply.onEntries = (callIds, batch) => this.#onEntriesSent(batch, callIds);
    this.#apply = apply;
    this.#applyThread = await ApplyThread.start(
      { ...this.#applyInit(), mark, revisionCell: apply.revisionCell },
      {
        post,
        fromMain: toApply,
        toMain: {
          send: (bytes, length) => {
            this.#leaseEventOrder.sentToMain(bytes);
            return toMain.send(bytes, length);
          },
        },
        reply: (bytes, length) => {
          this.#leaseEventOrder.responding();
          this.calls.replied(parseReplies(bytes, length));
        },
        crc32c,
        schedule: (run) => this.applier.run(world.threadRandom.around(member.applyTurnMs), run),
        sleep: (milliseconds) => new Promise((resolve) => this.applier.run(milliseconds, resolve)),
        // Like `setTimeout`, wait for at least a millisecond.
        after: (milliseconds, run) => this.applier.run(Math.max(1, milliseconds), run),
        prng: world.raftRandom.prng,
        clock: { now: this.#nowMs },
        registry: new Registry(),
        logger: silentLogger,
        openBackend: (events) => this.#openBackend(events),
        checkpointFile: member.checkpointFile,
        limits: world.scenario.applyLimits,
      },
    );
    member.storeRead();
    this.#applyThread.wake();
    if (ready === null) throw new Error("the apply thread did not report that it is ready");
    return ready;
  }

  #applyInit(): ApplyInit {
    const { identity, world } = this.member;
    return {
      ...identity,
      backendPath: "",
      snapshotDir: "",
      methods,
      toApply: 0,
      toMain: 0,
      quotaBackendBytes: 0,
      backendBatchLimit: 10_000,
      backendBatchIntervalMs: 100,
      maxLearners: 1,
      verifies: true,
      watchProgressNotifyIntervalMs: world.scenario.watchProgressMs ?? 0,
      warningApplyDurationMs: Number.MAX_SAFE_INTEGER,
      logLevel: world.config.logLevel,
    };
  }

  /** Returns the member's backend, with the simulation's delays, crash points and checks added. */
  #openBackend(events: BackendEvents): Backend {
    const { member, applier } = this;
    const { world, backend } = member;
    const committer = new BackendCommitter({ member, applier, flusher: this.#flusher, events });
    observeInstall(member, backend, applier);
    addRecordChecksums(backend);
    observeState(backend, (index, term, digest) => {
      world.checker.applied(member, index, term, digest);
      committer.entryEnded();
    });
    this.#leaseEventOrder.observe(backend);
    return backend;
  }

  /** Starts a defragmentation, as automatic maintenance does. */
  defragment(): void {
    this.#postToApply({ type: "defragment", pace: "normal" });
  }

  #postToApply(message: Parameters<ApplyThread["handle"]>[0]): void {
    this.applier.run(0, () => {
      if (!this.#stopping)
        this.#applyThread?.handle(message).catch((error: unknown) => this.member.processFailed(this, error));
    });
  }

  /** Simulates the apply thread's message port to the main thread, which is ordered but independent of the mailbox. */
  #posted(message: Exclude<FromApply, { type: "ready" }>): void {
    const { world, checker } = { world: this.member.world, checker: this.member.world.checker };
    if (message.type === "fatal") return this.#applyFailed(message);
    if (message.type === "samples") return checker.sampled(this.member, message.samples);
    const { type } = message;
    if (type === "log" || type === "metrics" || type === "stopped" || type === "reusable") return;
    if (type === "flushed" || type === "hashes" || type === "sizes" || type === "rootHash") return;
    const isChange = message.type === "confChange" || message.type === "jointChange";
    if (isChange) checker.confChanged(this.member, message);
    const { now } = world.timeline;
    this.#lastPost = Math.max(this.#lastPost, now + world.threadRandom.around(0.05));
    this.main.run(this.#lastPost - now, () => {
      if (isChange) this.#confChangedIndex = message.index;
      this.#core?.onApplyEvent(message);
      if (message.type === "jointChange") world.faults.jointChangeApplied(message.confState.votersOutgoing.length > 0);
    });
  }

  /** Handles a fatal error on the apply thread. It is expected only if the thread detected injected corruption. */
  #applyFailed({ message, stack }: Extract<FromApply, { type: "fatal" }>): void {
    const { member } = this;
    if (member.storeCorruption !== null && message.includes("fails its checksum")) member.stopOnCorruption(this);
    else throw new Error(`apply failed: ${stack}`);
  }

  #onEntriesSent(batch: EntryBatch, callIds: Uint32Array): void {
    this.member.world.checker.handedToApply(this.member, batch);
    this.calls.onEntriesSent(batch, callIds);
  }

  #run(log: ReplayedLog, ready: Ready): void {
    const { member } = this;
    const { world, identity } = member;
    const wal = this.#wal!;
    const removed = (): void => member.onRemoved();
    const createTimer = (callback: () => void): LoopTimer => this.main.createTimer(callback, member.clock);
    Object.assign(this.#apply!.progress, { appliedIndex: ready.consistentIndex, flushedIndex: ready.consistentIndex });
    this.#loadedIndex = ready.consistentIndex;
    this.#core = new MemberCore(
      {
        config: { ...world.config, name: member.name },
        identity,
        wal: {
          append: (work: WalAppend) => {
            for (const batch of work.batches) world.checker.appended(member, batch);
            if (work.hardState !== null) world.checker.hardStateWritten(member, work.hardState);
            wal.append(work);
          },
          setQuiet: (isQuiet) => wal.setQuiet(isQuiet),
          poll: () => wal.poll(),
          appendSnapshotMark: (mark, token) => void wal.appendSnapshotMark(mark, token),
          appendInstall: (mark, hardState, token) => {
            this.#loadedIndex = mark.index;
            void wal.appendInstall(mark, hardState, token);
          },
          release: (index) => wal.release(index),
        },
        apply: this.#apply!,
        network: this.peers,
        snapshots: this.#snapshots,
        replies: this.calls.replies,
        logger: silentLogger,
        prng: world.raftRandom.prng,
        limits: world.scenario.limits,
        leaseCheckpointMs: world.scenario.leaseCheckpointMs ?? 0,
        nowMs: this.#nowMs,
        createTimer,
        startMs: member.clock.wallMs(world.timeline.now),
        fatal: (message) => world.fail("no fatal errors", `${member.name}: ${message}`),
        unblocked: () => this.calls.wake(),
        wallMs: () => member.clock.wallMs(world.timeline.now),
        stateChanged: () => this.#leaderChanged(),
        removed,
      },
      { log, ready, logBytesMax: world.scenario.logBytesMax },
    );
    this.#checkOutcomes(this.#core.raft.node);
    this.calls.start(this.#core);
    this.#ticker = new Ticker({
      intervalMs: world.config.heartbeatInterval,
      nowMs: this.#nowMs,
      createTimer,
      tick: () => this.#tick(),
    });
    const heartbeatReceived = (): void => this.#ticker!.heartbeatReceived();
    this.peers.attach(
      new PeerService({ core: this.#core, identity, snapshots: this.#snapshots, heartbeatReceived, removed }),
    );
    this.#core.start();
    this.calls.wake();
    member.started();
  }

  /** Reports the outcome of each message that Raft processes to the world. */
  #checkOutcomes(node: RaftNode): void {
    const receive = node.receive.bind(node);
    node.receive = (message) => {
      const outcome = receive(message);
      this.member.world.received(this.member, message, outcome);
      return outcome;
    };
  }

  #leaderChanged(): void {
    const { world } = this.member;
    const core = this.#core;
    if (core?.isLeader !== true) return;
    world.checker.leads(this.member, core.raft.node.term);
    world.leaseChecks.promoted(this.member, core.term, this.appliedIndex);
  }

  #tick(): void {
    this.#core!.tick();
    this.calls.tick();
    if (++this.#ticks % sampleTicks === 0) this.#postToApply({ type: "samples" });
    this.#traceRole();
  }

  #traceRole(): void {
    const { isLeader, term } = this.#core!;
    this.member.world.trace?.leads(this.member, isLeader ? term : 0);
  }

  #openStore(): OpenSnapshot | Error {
    const { backend, storeCorruption } = this.member;
    // Send the backend's durable state, as `EtcdServer` does.
    const file = backend.crashed();
    // Building a real snapshot file reads every record, which detects corruption.
    if (storeCorruption !== null) backendDigest(file, smallBuckets);
    if (file.consistentIndex === 0) return new Error("the store is empty");
    const confState = parseConfState(file.get(Bucket.Meta, metaKey.confState)!);
    const snapshot = { index: file.consistentIndex, term: file.term, confState, data: new Uint8Array(0) };
    return { snapshot, size: 0, bytes: new SimulatedFile(file), drop: () => {} };
  }

  /** Opens snapshots to send to peers, and stores those received from them. */
  readonly #snapshots: MemberSnapshots = {
    open: (_to, opened) => this.main.run(0, () => opened(this.#openStore())),
    keep: ({ snapshot }, file) => {
      const { member } = this;
      const { behavior, world } = member;
      if (!(file instanceof SimulatedFile)) throw new Error("expected a simulated snapshot file");
      return new Promise((resolve) => {
        this.#flusher.run(10 * behavior.syncMs * (0.5 + world.diskRandom.fraction()), () => {
          member.snapshots.set(snapshotPath("", snapshot.index), file.backend);
          member.faultPoint("snapshotStored");
          if (!this.#flusher.alive) return;
          file.stored();
          this.main.run(0, resolve);
        });
      });
    },
    drop: (index) => {
      this.member.snapshots.delete(snapshotPath("", index));
      return Promise.resolve();
    },
  };

  /** Called when a snapshot message and its file arrive. */
  receiveSnapshot(message: SnapshotMessage, file: SimulatedFile): void {
    this.peers
      .handler!.receiveSnapshot(message, file)
      .catch((error: unknown) => this.member.processFailed(this, error));
  }

  /** Called when a message from a peer arrives. */
  deliver(message: Message): void {
    // Messages that arrive while the main thread is busy are delivered together.
    if (this.#arrived.push(message) > 1) return;
    this.main.run(0, () => {
      const messages = this.#arrived.splice(0);
      if (this.#core !== null && !this.#stopping) this.peers.handler!.receive(messages);
      if (this.#core !== null) this.#traceRole();
    });
  }
}
