/** The state of a simulated member that outlives its processes: its disk, its clock and its lifecycle. */
import type { Config } from "../../src/platform/config/index.js";
import type { ConfState } from "../../src/proto/index.js";
import { BootstrapError, recoveryFrom, type MemberIdentity, type MemberStorage } from "../../src/server/index.js";
import type { Member } from "../../src/state/membership/index.js";
import { MemoryBackend, StoreCorruptError } from "../../src/storage/backend/index.js";
import { snapshotIndexOf } from "../../src/storage/snap/index.js";
import { WalCorruptError } from "../../src/storage/wal/index.js";
import type { CheckedMember } from "./checker.js";
import { SimulatedCheckpointFile } from "./checkpoint-file.js";
import { LogDisk } from "./log-disk.js";
import type { DiskBehavior, FaultPoint } from "./simulated-wal.js";
import { MemberProcess } from "./process.js";
import type { World } from "./world.js";

/** The behavior of a disk without faults. */
export const healthyDisk = { writeMs: 0.1, syncMs: 0.5, flushMs: 50, hungUntil: 0, failNext: false } as const;
export const healthyTurnMs = 0.05;
export const ampleBytes = 2 ** 36;
/** The wall clock at the start of a run: a date in 2026, in milliseconds since the epoch. */
const wallStartMs = 1_780_000_000_000;
const restartMs = 500;
/** Delay between a member's removal and its shutdown, as in the real server. */
const removedDelayMs = 1000;

/** A member's monotonic and wall clocks. */
export class HostClock {
  /** Speed of the monotonic clock relative to simulated time. */
  rate = 1;
  /** Offset added to the wall clock. May be negative. */
  wallOffsetMs = 0;
  #value = 0;
  #readAt = 0;

  /** Returns the monotonic time, in milliseconds. */
  monotonicMs(now: number): number {
    this.#value += (now - this.#readAt) * this.rate;
    this.#readAt = now;
    return this.#value;
  }

  jump(now: number, forwardMs: number): void {
    this.#value = this.monotonicMs(now) + forwardMs;
  }

  changeRate(now: number, rate: number): void {
    this.monotonicMs(now);
    this.rate = rate;
  }

  wallMs(now: number): number {
    return Math.floor(wallStartMs + now + this.wallOffsetMs);
  }
}

export class SimulatedMember implements CheckedMember {
  readonly world: World;
  readonly name: string;
  readonly identity: MemberIdentity;
  /** The peer URL with which the member was added. */
  readonly firstUrl: string;
  config: Config;
  /** Whether the member had a small quota until it was healed. */
  readonly hadQuota: boolean;
  readonly clock = new HostClock();
  readonly behavior: DiskBehavior & { flushMs: number } = { ...healthyDisk };
  disk = new LogDisk();
  backend = this.#newBackend();
  readonly checkpointFile = new SimulatedCheckpointFile(this);
  /** Snapshots received from peers and completely stored on disk, by index. */
  readonly snapshots = new Map<number, MemoryBackend>();
  /** The small state files, by path. */
  readonly files = new Map<string, Buffer>();
  readonly marks: MemberStorage["marks"] = {
    quarantine: {
      path: "",
      read: () => this.#quarantineReason,
      write: (reason) => this.#quarantined(reason),
    },
    setRemoved: () => {},
    setLost: () => {},
  };
  /** The disk space that other programs leave to the database. */
  availableBytes = ampleBytes;
  hasBeenFull = false;
  /** Whether the samples of the member's state are wrong. */
  hasDiverged = false;
  /** Whether the member's faults stay as they are. If it is down, it does not start. */
  isFrozen = false;
  #quarantineReason: string | null = null;
  /** Whether the member's bootstrap entries are durable. */
  bootstrapped = false;
  process: MemberProcess | null = null;
  starts = 0;
  exitReason = "";
  /** Why the member cannot start from its data: the corruption that it has detected, or an empty volume. */
  loss: Error | "volume" | null = null;
  /** An index at which the cluster lists the member as started. */
  publishedIndex: number | null = null;
  /** Whether the member's volume was emptied before its first acknowledgment, or while it was an unstarted learner. */
  #wasEmptiedUnstarted = false;
  /** The member that this one has become by rejoining. */
  #successor: SimulatedMember | null = null;
  /** Describes the corruption injected into the backend, or null if there is none. */
  storeCorruption: string | null = null;
  /** Whether the member has been removed from the cluster and has stopped. */
  removed = false;
  /** Whether the member joins an existing cluster, in which case it starts with an empty WAL. */
  readonly joins: boolean;
  /** Mean delay before each turn of the apply thread. */
  applyTurnMs = healthyTurnMs;
  /** A pending crash, which fires once the member has reached `point` another `count` times. */
  pendingCrash: { readonly point: FaultPoint; count: number; readonly downMs: number } | null = null;
  #stopping = false;

  /** `number` is the member's position in `World.members`. A member that has rejoined keeps its `formerConfig`. */
  constructor(world: World, number: number, { id, peerURLs }: Pick<Member, "id" | "peerURLs">, formerConfig?: Config) {
    const { members, flags, recovers = false } = world.scenario;
    this.world = world;
    this.name = `m${number}`;
    this.firstUrl = peerURLs[0]!;
    this.joins = number >= members;
    const initialCluster = world.founders.map((each) => `${each.name}=${each.peerURLs.join()}`).join();
    const recovery = recovers && !this.joins && { initialCluster, rejoinAfterLoss: true };
    this.config = formerConfig ?? {
      ...world.config,
      name: this.name,
      ...recovery,
      ...(!world.healed && flags?.[number]),
    };
    this.hadQuota = this.config.quotaBackendBytes > 0;
    this.identity = { memberId: id, clusterId: world.clusterId };
  }

  get id(): bigint {
    return this.identity.memberId;
  }
  /** The member that now runs on this one's host. */
  get current(): SimulatedMember {
    return this.#successor?.current ?? this;
  }
  /** What the next start does about `loss`. */
  get recovery(): ReturnType<typeof recoveryFrom> | null {
    if (this.loss === null) return null;
    return this.loss === "volume" ? "rejoin" : recoveryFrom(this.loss, this.config, () => this.isQuarantined);
  }
  /** Whether the member may use its ID again without its data, until a peer that remembers it objects. */
  get mayKeepId(): boolean {
    return this.#wasEmptiedUnstarted && this.publishedIndex === null;
  }
  get isQuarantined(): boolean {
    return this.#quarantineReason !== null;
  }
  get term(): number {
    return this.process?.core?.term ?? this.disk.hardState.term;
  }
  get appliedIndex(): number {
    return this.process?.knownAppliedIndex ?? 0;
  }
  /** Whether the member has finished starting and is visible to its peers. */
  get up(): boolean {
    return this.process !== null && this.process.core !== null;
  }

  /** Whether a client can connect. */
  get isListening(): boolean {
    return this.process?.edge.isListening === true;
  }

  /** Whether the member is a learner that serves only serializable reads. */
  get rejectsWrites(): boolean {
    return this.process?.core?.cluster.view.local?.isLearner === true && !this.config.serveAsLearner;
  }

  /** Whether the member is up, and neither its threads nor its disk are slow. */
  get runsFreely(): boolean {
    const { process, behavior, world } = this;
    if (process === null || process.main.isPaused || process.applier.isPaused || this.applyTurnMs > healthyTurnMs)
      return false;
    return behavior.hungUntil <= world.timeline.now && behavior.flushMs === healthyDisk.flushMs;
  }

  /** Makes the member's current faults last until `heal`. */
  freeze(): void {
    this.isFrozen = true;
    if (this.behavior.hungUntil > this.world.timeline.now) this.behavior.hungUntil = Infinity;
    for (const thread of [this.process?.main, this.process?.applier])
      if (thread?.isPaused === true) thread.pause(Infinity);
  }

  /** Ends the member's faults, and starts it if it can start. A member with a small quota restarts without it. */
  heal(): void {
    this.isFrozen = false;
    Object.assign(this.behavior, healthyDisk);
    this.availableBytes = ampleBytes;
    this.disk.misdirectNext = false;
    this.applyTurnMs = healthyTurnMs;
    this.clock.changeRate(this.world.timeline.now, 1);
    this.pendingCrash = null;
    this.process?.main.resume();
    this.process?.applier.resume();
    if (this.config.quotaBackendBytes > 0) {
      this.config = { ...this.config, quotaBackendBytes: 0 };
      this.crash();
    }
    this.start();
  }

  #quarantined(reason: string): void {
    if (!this.hasDiverged) this.world.fail("only a diverged member is quarantined", `${this.name}: ${reason}`);
    this.world.faultCounts.note("member quarantined");
    this.#quarantineReason = reason;
  }

  start(): void {
    if (this.process !== null || this.recovery === "exit" || this.removed || this.isFrozen || this.#successor !== null)
      return;
    if (this.loss instanceof Error && this.isQuarantined)
      this.world.fail("a quarantined member keeps its data", this.name);
    this.starts++;
    this.process = new MemberProcess(this);
  }

  /**
   * Called when the member learns of its removal, from its own log or from a peer. It stops after a delay, unless it
   * crashes first.
   */
  onRemoved(): void {
    const { process } = this;
    if (process === null) return;
    this.world.timeline.after(removedDelayMs, () => {
      if (this.process !== process) return;
      process.kill();
      this.process = null;
      this.#crashDisk();
      this.#crashBackend();
      this.removed = true;
      this.world.trace?.note(this, "removed");
    });
  }

  /** The configuration in which the member's Raft runs. */
  get confState(): ConfState | undefined {
    return this.process?.core?.raft.node.confState;
  }

  /** Restarts a removed member, as an operator might. */
  rejoin(): void {
    this.removed = false;
    this.start();
  }

  /** Gives the member an empty data directory. */
  wipe(): void {
    this.disk = new LogDisk();
    this.backend = this.#newBackend();
    this.storeCorruption = null;
  }

  /**
   * Restarts the member on an empty volume. Without --wait-for-peers, it relies on its peers to know that it has run
   * before, as etcd does. It therefore keeps its data until they do.
   */
  emptyVolume(downMs: number): void {
    const { members, faultCounts } = this.world;
    const knows = (peer: SimulatedMember): boolean => peer.backend.flushedIndex >= (this.publishedIndex ?? Infinity);
    this.restartAfter(downMs);
    if (!this.config.waitForPeers && !members.every((peer) => peer.current === this || knows(peer))) return;
    faultCounts.note("volume emptied");
    this.loseVolume();
  }

  /** Gives the member an empty volume while it is down. */
  loseVolume(): void {
    const { checker } = this.world;
    this.loss = "volume";
    const isLearner = checker.membership.some(({ id, isLearner }) => id === this.id && isLearner);
    this.#wasEmptiedUnstarted =
      !checker.acknowledgingIds.has(this.id) || (isLearner && !checker.startedIds.has(this.id));
  }

  /** Called when the member has an ID with which to start afresh. The old disk stays, for the checks of past quorums. */
  rejoinedAs(id: bigint): void {
    const { world } = this;
    const keepsId = id === this.id && this.mayKeepId && this.loss === "volume";
    if (world.memberOf(id) !== undefined && !keepsId) world.fail("a member without its WAL gets a new ID", this.name);
    this.process!.kill();
    this.process = null;
    if (keepsId) return this.#startAfresh();
    this.#successor = new SimulatedMember(world, world.members.length, { id, peerURLs: [this.firstUrl] }, this.config);
    world.join(this.#successor);
    world.faultCounts.note("member rejoined");
    world.faults.occurred("member rejoined");
  }

  /**
   * No peer can tell such a start from the first one. The lost disk has counted for no commit, and the checker still
   * rejects a second vote in a term.
   */
  #startAfresh(): void {
    [this.loss, this.bootstrapped, this.#quarantineReason] = [null, false, null];
    this.hasDiverged = false;
    for (const files of [this.files, this.snapshots]) files.clear();
    this.checkpointFile.remove();
    this.world.trace?.note(this, "change", "joins again under its ID");
    this.start();
  }

  /** Replaces the corrupt database with an empty one. */
  beginRepair(): void {
    this.backend = this.#newBackend();
    this.checkpointFile.remove();
    [this.storeCorruption, this.loss] = [null, null];
    this.world.faultCounts.note("database repaired");
  }

  /** Flips a bit in the member's database while the member is down. */
  flipBitOfStore(place: number): void {
    const corruption = this.backend.flipBit(place);
    if (corruption !== null) this.world.faultCounts.note("database bit flipped");
    this.storeCorruption = corruption ?? this.storeCorruption;
  }

  #newBackend(): MemoryBackend {
    const openSnapshot = (file: string): MemoryBackend => {
      const found = this.snapshots.get(snapshotIndexOf(file));
      return found ?? this.world.fail("every snapshot mark has its snapshot file", `${this.name} has no ${file}`);
    };
    return new MemoryBackend({ flushAtOnce: false, openSnapshot });
  }

  started(): void {
    this.world.trace?.note(this, "start");
  }

  /** Kills the process. Unsynced data may be lost. */
  crash(): void {
    if (this.process === null) return;
    this.#stopping = false;
    this.process.kill();
    this.process = null;
    this.#crashDisk();
    this.world.trace?.note(this, "crash");
    this.#crashBackend();
    this.world.crashes++;
    this.world.faultCounts.note("crash");
  }

  #crashDisk(): void {
    this.checkpointFile.crash();
    const fate = this.disk.crash(this.world.diskRandom);
    if (fate === "lost" || fate === "torn") this.world.faultCounts.note(`unsynced write ${fate}`);
  }

  /**
   * Reverts the backend to what the next start will find on disk. This already reads its metadata, so it may detect
   * corruption.
   */
  #crashBackend(): void {
    try {
      this.backend = this.backend.crashed();
    } catch (error) {
      if (!(error instanceof StoreCorruptError) || this.storeCorruption === null) throw error;
      if (this.loss === null) this.#noteCorruptionDetected(error);
    }
  }

  /** Crashes the member and restarts it after `downMs`. */
  restartAfter(downMs: number): void {
    this.crash();
    this.world.timeline.after(downMs, () => this.start());
  }

  /** Called when the process exits on a fatal error. It is restarted, as a supervisor would do. */
  exit(reason: string): void {
    this.exitReason = reason;
    this.world.trace?.note(this, "exit", reason);
    this.restartAfter(restartMs);
  }

  /** Shuts the member down gracefully and restarts it after `downMs`. */
  stop(downMs: number): void {
    const { process } = this;
    if (process === null || this.#stopping) return;
    if (process.core === null) {
      this.restartAfter(downMs);
      return;
    }
    this.#stopping = true;
    const stopped = (): void => {
      if (this.process !== process) return;
      this.#stopping = false;
      process.kill();
      this.process = null;
      this.world.trace?.note(this, "stop");
      this.#crashBackend();
      this.world.timeline.after(downMs, () => this.start());
    };
    process.stop().then(stopped, process.failed);
  }

  faultPoint(point: FaultPoint): void {
    const { pendingCrash } = this;
    if (pendingCrash === null || pendingCrash.point !== point || --pendingCrash.count > 0) return;
    this.pendingCrash = null;
    this.world.faultCounts.noteCrash(point);
    this.restartAfter(pendingCrash.downMs);
  }

  /** Called when the WAL has been opened without errors. */
  recovered(): void {
    if (this.disk.isCorrupt) this.world.fail("corruption is detected", `${this.name} starts from a corrupt WAL`);
  }

  /**
   * Called when the member has read all revision records. Corruption in the small buckets is exempt, because they may
   * be read later or overwritten first.
   */
  storeRead(): void {
    if (this.storeCorruption?.startsWith("revision ") === true)
      this.world.fail("corruption is detected", `${this.name} starts from a corrupt database: ${this.storeCorruption}`);
  }

  /** Called when code running in `process` throws. */
  processFailed(process: MemberProcess, error: unknown): void {
    // The process has already been killed.
    if (this.process !== process) return;
    const isInjectedCorruption =
      (error instanceof WalCorruptError && this.disk.isCorrupt) ||
      (error instanceof StoreCorruptError && this.storeCorruption !== null);
    if (isInjectedCorruption) this.#noteCorruptionDetected(error);
    if (isInjectedCorruption || (error instanceof BootstrapError && (this.loss !== null || this.mayKeepId)))
      this.exit(error.message);
    else if (error instanceof BootstrapError && this.isRightlyRemoved(error.message)) this.onRemoved();
    else this.world.failed(error, this.name);
  }

  /** A new member may learn of its removal from a peer's response before it has heard from a leader, and then exits. */
  isRightlyRemoved(reason: string): boolean {
    return this.world.checker.removedIds.has(this.id) && reason.includes("permanently removed");
  }

  #noteCorruptionDetected(error: WalCorruptError | StoreCorruptError): void {
    this.loss = error;
    this.world.faultCounts.note(`corrupt ${error instanceof WalCorruptError ? "log" : "database"} rejected`);
    this.world.trace?.note(this, "refuse");
    this.world.refusals++;
  }
}
