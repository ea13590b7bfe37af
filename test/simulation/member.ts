/** One member over all its runs: its disk, its clock, and what becomes of it. */
import type { ReplayedLog, MemberIdentity } from "../../src/server/index.js";
import { MemoryBackend, StoreCorruptError } from "../../src/storage/backend/index.js";
import { WalCorruptError } from "../../src/storage/wal/index.js";
import type { CheckedMember } from "./checker.js";
import { LogDisk } from "./log-disk.js";
import type { DiskBehavior, FaultPoint } from "./simulated-wal.js";
import { MemberProcess } from "./process.js";
import type { World } from "./world.js";

/** A disk at its best. */
export const healthyDisk = { writeMs: 0.1, syncMs: 0.5, flushMs: 100, hungUntil: 0, failNext: false } as const;
/** 2026, in ms since 1970. */
const wallStartMs = 1_780_000_000_000;
const restartMs = 500;
/** Between a member's removal and its stop, as the server's. */
const removedDelayMs = 1000;

/** What a process takes for time. */
class MemberClock {
  /** How fast it runs. */
  rate = 1;
  /** Added to the wall clock; may be negative. */
  wallOffsetMs = 0;
  #value = 0;
  #readAt = 0;

  /** Milliseconds that never go back. */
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
  readonly clock = new MemberClock();
  readonly behavior: DiskBehavior & { flushMs: number } = { ...healthyDisk };
  disk = new LogDisk();
  backend = this.#newBackend();
  /** Snapshots of other members that are whole on its disk, by path. */
  readonly snapshots = new Map<string, MemoryBackend>();
  /** Its first entries are durable. */
  bootstrapped = false;
  process: MemberProcess | null = null;
  /** It has refused to start, as its disk is damaged, and stays away. */
  stoppedOnCorruption = false;
  /** What of its database is not what was written; null: nothing. */
  storeCorruption: string | null = null;
  /** It was removed from the cluster, and has stopped for good. */
  removed = false;
  /** It comes to a cluster that is there: its log begins with what others send. */
  readonly joins: boolean;
  /** How long apply's turns wait. */
  applyTurnMs = 0.05;
  /** It crashes when it comes to this point so many times more. */
  pendingCrash: { readonly point: FaultPoint; count: number; readonly downMs: number } | null = null;
  #stopping = false;

  constructor(world: World, name: string, identity: MemberIdentity, joins = false) {
    this.joins = joins;
    this.world = world;
    this.name = name;
    this.identity = identity;
  }

  get id(): bigint {
    return this.identity.memberId;
  }
  get appliedIndex(): number {
    return this.process?.knownAppliedIndex ?? 0;
  }
  /** It runs, as far as others can see. */
  get up(): boolean {
    return this.process !== null && this.process.core !== null;
  }

  start(): void {
    if (this.process !== null || this.stoppedOnCorruption || this.removed) return;
    this.process = new MemberProcess(this);
  }

  /** It is removed: by its own log, or by what another member says to it. It stops, if it has not crashed before. */
  onRemoved(): void {
    const { process } = this;
    if (process === null) return;
    this.world.trace?.note(this, "removed");
    this.world.timeline.after(removedDelayMs, () => {
      if (this.process !== process) return;
      process.kill();
      this.process = null;
      this.#crashDisk();
      this.#crashBackend();
      this.removed = true;
    });
  }

  /** An operator starts it although it was removed. */
  rejoin(): void {
    this.removed = false;
    this.start();
  }

  /** A new data folder. */
  wipe(): void {
    this.disk = new LogDisk();
    this.backend = this.#newBackend();
    this.storeCorruption = null;
  }

  /** A bit of its database turns over while it is down. */
  flipBitOfStore(place: number): void {
    const corruption = this.backend.flipBit(place);
    if (corruption !== null) this.world.faultCounts.note("database bit flipped");
    this.storeCorruption = corruption ?? this.storeCorruption;
  }

  #newBackend(): MemoryBackend {
    const openSnapshot = (file: string): MemoryBackend => {
      const found = this.snapshots.get(file);
      return found ?? this.world.fail("every snapshot mark has its snapshot file", `${this.name} has no ${file}`);
    };
    return new MemoryBackend({ flushAtOnce: false, openSnapshot });
  }

  started(): void {
    this.world.trace?.note(this, "start");
  }

  /** The process ends, and what was not synced may be lost. */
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
    const fate = this.disk.crash(this.world.diskRandom);
    if (fate === "lost" || fate === "torn") this.world.faultCounts.note(`unsynced write ${fate}`);
  }

  /** What a start will find; where it begins is read here already. */
  #crashBackend(): void {
    try {
      this.backend = this.backend.crashed();
    } catch (error) {
      if (!(error instanceof StoreCorruptError) || this.storeCorruption === null) throw error;
      this.#noteCorruptionDetected("database");
    }
  }

  /** Crashes, and is started again. */
  restartAfter(downMs: number): void {
    this.crash();
    this.world.timeline.after(downMs, () => this.start());
  }

  /** The process has ended itself because it must not go on; whoever watches over it starts it again. */
  exit(reason: string): void {
    this.world.trace?.note(this, "exit", reason);
    this.restartAfter(restartMs);
  }

  /** Ends in order, then starts again. */
  stop(downMs: number): void {
    const { process } = this;
    if (process === null || this.#stopping) return;
    if (process.core === null) {
      this.restartAfter(downMs);
      return;
    }
    this.#stopping = true;
    process.stop(() => {
      if (this.process !== process) return;
      this.#stopping = false;
      process.kill();
      this.process = null;
      this.world.trace?.note(this, "stop");
      this.#crashBackend();
      this.world.timeline.after(downMs, () => this.start());
    });
  }

  faultPoint(point: FaultPoint): void {
    const { pendingCrash } = this;
    if (pendingCrash === null || pendingCrash.point !== point || --pendingCrash.count > 0) return;
    this.pendingCrash = null;
    this.world.faultCounts.noteCrash(point);
    this.restartAfter(pendingCrash.downMs);
  }

  /** Its log was read and found good. */
  recovered(): void {
    if (this.disk.isCorrupt) this.world.fail("corruption is detected", `${this.name} starts from a corrupt WAL`);
  }

  /** It has read all its records. Of the small buckets some may be read later, or written anew before. */
  storeRead(): void {
    if (this.storeCorruption?.startsWith("revision ") === true)
      this.world.fail("corruption is detected", `${this.name} starts from a corrupt database: ${this.storeCorruption}`);
  }

  /** As the server checks at start: the store holds what the log has let go, and no more than the log. */
  verifyWalMatchesBackend(log: ReplayedLog, consistentIndex: number): void {
    if (consistentIndex > log.lastIndex || consistentIndex < log.mark.index) {
      const detail = `WAL from ${log.mark.index} to ${log.lastIndex}, backend at ${consistentIndex}`;
      this.world.fail("WAL matches backend", `${this.name}: ${detail}`);
    }
  }

  /** Something in `process` threw. */
  processFailed(process: MemberProcess, error: unknown): void {
    // It was killed while it was failing.
    if (this.process !== process) return;
    const isInjectedCorruption =
      (error instanceof WalCorruptError && this.disk.isCorrupt) ||
      (error instanceof StoreCorruptError && this.storeCorruption !== null);
    if (isInjectedCorruption) this.stopOnCorruption(process, error instanceof WalCorruptError ? "log" : "database");
    else this.world.failed(error, this.name);
  }

  /** Its disk is damaged: it ends, and does not come back. */
  stopOnCorruption(process: MemberProcess, component: "log" | "database" = "database"): void {
    process.kill();
    this.process = null;
    this.#noteCorruptionDetected(component);
  }

  #noteCorruptionDetected(component: "log" | "database"): void {
    this.stoppedOnCorruption = true;
    this.world.faultCounts.note(`damaged ${component} refused`);
    this.world.trace?.note(this, "refuse");
    this.world.refusals++;
  }
}
