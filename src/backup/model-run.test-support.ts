/**
 * One seeded run of the backup model: writes, leader changes, wiped members, restores, clock jumps and store faults.
 * The oracle knows each cluster's true log and which files are intact, and shares no logic with the code under test.
 */
import assert from "node:assert/strict";
import { SeededPrng } from "../platform/base/index.js";
import { BackupError } from "./backup-error.js";
import type { BackupFileProblem } from "./backup-job.js";
import {
  MemoryStore,
  ModelClock,
  ModelCluster,
  restore,
  snapshotOf,
  withDigest,
  type Restored,
  type StoreCall,
} from "./model-cluster.test-support.js";
import type { RestoreTarget } from "./restore.js";

const steps = 250;
const settings = { intervalMs: 40_000, retentionMs: 120_000 };
const clustersMax = 3;

/** Runs one seed. Throws an AssertionError that names the violated invariant. */
export async function runModel(seed: number): Promise<ModelCounts> {
  const run = new ModelRun(seed);
  await run.begin();
  for (let step = 0; step < steps; step++) await run.step();
  await run.heal();
  return run.counts;
}

/** Counts of what a run exercised. */
interface ModelCounts {
  restored: number;
  rejected: number;
  deleted: number;
  conflicts: number;
}

/**
 * Returns whether a problem report names files, rather than only missing Raft entries. Entries can also be missing
 * without any lost file, if a leader stopped before it recorded that it had skipped them while the store was
 * unreachable.
 */
const isAboutFiles = ({ details }: BackupFileProblem): boolean =>
  details.some((detail) => !detail.startsWith("entries"));

const directoryOf = (name: string): string => name.slice(0, name.indexOf("/"));

/** Returns the first and last index in a file's name. A snapshot has first = 0. */
function indexesOf(name: string): readonly [number, number] {
  const [, a, b] = /\/0*(\d+)-0*(\d+)-/.exec(name)!;
  return name.endsWith(".log") ? [Number(a), Number(b)] : [0, Number(a)];
}

class ModelRun {
  readonly counts: ModelCounts = { restored: 0, rejected: 0, deleted: 0, conflicts: 0 };
  readonly #prng: SeededPrng;
  readonly #clock = new ModelClock();
  /** The backup location, accessed without injected faults. */
  readonly #disk = new MemoryStore();
  readonly #corrupt = new Set<string>();
  /**
   * By backup directory: the cluster that last wrote to it, and the last Raft index that its head file records as
   * stored.
   */
  readonly #writers = new Map<string, ModelCluster>();
  readonly #confirmed = new Map<string, number>();
  /** By backup job and Raft index: how often an entry was stored in a log file. */
  readonly #uploads = new Map<object, Map<number, number>>();
  /** Intervals of the wall clock, including its jumps, and the length of each cluster's log during each interval. */
  readonly #timeline: { fromMs: number; toMs: number; lengths: Map<ModelCluster, number> }[] = [];
  readonly #running: ModelCluster[] = [];
  readonly #copies: ModelCluster[] = [];
  /**
   * The first violated invariant. The mock store's hooks record it here, because the backup job would catch an
   * exception.
   */
  #violation: string | null = null;
  #storeMode: "calm" | "lossy" | "down" | "no-delete" = "calm";
  /** Each seed enables some kinds of fault only, so that the others do not mask them. */
  readonly #enabled: { readonly corruption: boolean; readonly foreignClusters: boolean; readonly jumps: boolean };

  constructor(seed: number) {
    this.#prng = new SeededPrng(seed);
    this.#enabled = { corruption: this.#chance(50), foreignClusters: this.#chance(60), jumps: this.#chance(50) };
  }

  #chance(percent: number): boolean {
    return this.#prng.below(100) < percent;
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items.length === 0 ? undefined : items[this.#prng.below(items.length)];
  }

  async begin(): Promise<void> {
    this.#running.push(this.#newCluster((store) => new ModelCluster(this.#clock, store, settings)).start());
    for (let i = 0; i < 4; i++) await this.#pollAll(5000);
  }

  async step(): Promise<void> {
    const cluster = this.#pick(this.#running)!;
    const draw = this.#prng.below(100);
    if (draw < 50) cluster.put(1 + this.#prng.below(4));
    else if (draw < 55) cluster.grantLease();
    else if (draw < 61) cluster.elect(this.#prng.below(3));
    else if (draw < 62) cluster.replace((cluster.leader + 1) % 3);
    else if (draw < 63) cluster.catchUp((cluster.leader + 1) % 3);
    else if (draw < 65) cluster.overflow();
    else if (draw < 71) this.#storeMode = this.#pick(["calm", "calm", "calm", "lossy", "down", "no-delete"] as const)!;
    else if (draw < 74 && this.#enabled.jumps) this.#jumpClock();
    else if (draw >= 74 && draw < 79 && this.#enabled.corruption) this.#corruptFile();
    else if (draw >= 79 && draw < 82) this.#copies.push(this.#newCluster((store) => cluster.copy(store)));
    else if (draw >= 82 && draw < 85 && this.#enabled.foreignClusters) await this.#startForeignCluster();
    else await this.#checkRestores();
    await this.#pollAll(200 + this.#prng.below(6000));
  }

  /** Ends all faults. Every cluster must then either have a current backup or report a conflict. */
  async heal(): Promise<void> {
    this.#storeMode = "calm";
    for (let i = 0; i < 12; i++) await this.#pollAll(i < 2 ? 30 * 60_000 : 15_000);
    for (const cluster of this.#running) {
      const own = [...this.#writers].findLast(([name, writer]) => writer === cluster && this.#directories().has(name));
      const { conflict } = cluster.state;
      if (conflict !== null) this.counts.conflicts++;
      const hasOthers = [...this.#directories()].some((name) => this.#writers.get(name) !== cluster);
      const isHealthy = !this.#enabled.corruption && !this.#enabled.foreignClusters;
      if (isHealthy)
        assert.deepEqual(
          cluster.fileProblems.filter(isAboutFiles),
          [],
          "file problems are reported although no fault was injected",
        );
      assert.ok(!hasOthers || conflict !== null || own !== undefined, "a conflict is not reported");
      if (!this.#enabled.foreignClusters)
        assert.ok(conflict?.isBlocked !== true, "the only cluster is blocked from writing its backup");
      if (conflict?.isBlocked === true) continue;
      const { state } = await restore(this.#disk, {}, own![0]);
      assert.deepEqual(state, cluster.last, "the backup does not catch up");
    }
  }

  #directories(): Set<string> {
    return new Set([...this.#disk.files.keys()].map(directoryOf));
  }

  async #pollAll(milliseconds: number): Promise<void> {
    this.#recordTime(milliseconds);
    this.#clock.advance(milliseconds);
    for (const cluster of this.#running) await cluster.poll(0);
    assert.equal(this.#violation, null, this.#violation ?? "");
  }

  #recordTime(milliseconds: number): void {
    const lengths = new Map(this.#running.map((cluster) => [cluster, cluster.log.length]));
    this.#timeline.push({ fromMs: this.#clock.wallMs, toMs: this.#clock.wallMs + milliseconds, lengths });
  }

  #jumpClock(): void {
    const milliseconds = this.#pick([20_000, 200_000, 365 * 86_400_000])! * (this.#chance(50) ? 1 : -1);
    this.#recordTime(milliseconds);
    this.#clock.wallMs += milliseconds;
  }

  /** Deletes, truncates, corrupts or replaces a file; often the newest of its kind. */
  #corruptFile(): void {
    const names = this.#disk.named(this.#pick([".db", ".db", ".log", ".log", ".log", ".json"])!);
    const name = this.#chance(40) ? names.at(-1) : this.#pick(names);
    if (name === undefined || this.#corrupt.has(name)) return;
    const bytes = this.#disk.files.get(name)!;
    const kind = this.#prng.below(4);
    if (kind < 2) this.#disk.files.delete(name);
    else if (name.endsWith(".db") && this.#chance(50)) this.#replaceSnapshot(name);
    else if (kind === 2) this.#disk.flipByte(name, this.#prng.below(bytes.length - 1));
    else {
      // If possible, truncate a log file at a batch boundary, which no checksum detects.
      const firstBatchBytes = 8 + Buffer.from(bytes).readUInt32LE(0);
      const hasSeveralEntries = name.endsWith(".log") && indexesOf(name)[0] < indexesOf(name)[1];
      this.#disk.files.set(name, bytes.subarray(0, hasSeveralEntries ? firstBatchBytes : 10));
    }
    if (kind >= 2) this.#corrupt.add(name);
    if (name.endsWith(".json")) this.#confirmed.delete(directoryOf(name));
  }

  /** Replaces a snapshot with a valid one of another state, of any cluster. */
  #replaceSnapshot(name: string): void {
    const [, index] = indexesOf(name);
    const { state, batch } = this.#pick(this.#pick(this.#running)!.log.filter((_, i) => i + 1 !== index))!;
    this.#disk.files.set(name, withDigest(snapshotOf(state, batch.term)));
  }

  /** Starts a cluster with the same flags: empty, restored, from an older copy, or an unrelated one. */
  async #startForeignCluster(): Promise<void> {
    const kind = this.#prng.below(4);
    const initial = kind === 1 ? (await this.#tryRestore({}, undefined))?.state : undefined;
    const copy = kind === 2 ? this.#copies.splice(this.#prng.below(this.#copies.length + 1), 1)[0] : undefined;
    const cluster = copy ?? this.#newCluster((store) => new ModelCluster(this.#clock, store, settings, initial));
    if (kind === 3) cluster.id = this.#clock.nextId();
    if (this.#running.length >= clustersMax || this.#chance(25))
      this.#running.splice(this.#prng.below(this.#running.length), 1);
    this.#running.push(cluster.start());
    // The new cluster's Raft log may be far ahead by the time it first lists the backup location.
    if (this.#chance(50)) cluster.put(400);
  }

  #newCluster(create: (store: MemoryStore) => ModelCluster): ModelCluster {
    const store = new MemoryStore(this.#disk.files);
    const cluster = create(store);
    store.before = (call, name) => this.#beforeCall(cluster, call, name);
    store.after = (call, name) => this.#afterCall(cluster, call, name);
    return cluster;
  }

  #beforeCall(cluster: ModelCluster, call: StoreCall, name: string): void {
    const storeMode = this.#storeMode;
    if (storeMode === "down" || (storeMode === "lossy" && this.#chance(10))) throw new Error("connection refused");
    if (storeMode === "no-delete" && call === "remove") throw new Error("access denied");
    if (call === "write" || call === "remove") this.#checkOwnership(cluster, directoryOf(name));
    if (call === "remove") this.#checkRetention(cluster, name);
  }

  #afterCall(cluster: ModelCluster, call: StoreCall, name: string): void {
    const directory = directoryOf(name);
    this.#corrupt.delete(name);
    // The map is kept in the order of the last change.
    this.#writers.delete(directory);
    this.#writers.set(directory, cluster);
    if (call === "remove") this.counts.deleted++;
    else if (name.endsWith(".json")) this.#confirmed.set(directory, this.#lastListed(directory));
    else if (name.endsWith(".log")) this.#countUpload(cluster, name);
    if (this.#storeMode === "lossy" && this.#chance(20)) throw new Error("the response was lost");
  }

  #filesIn(directory: string): string[] {
    return [...this.#disk.files.keys()].filter((name) => directoryOf(name) === directory && !name.endsWith(".json"));
  }

  #lastListed(directory: string): number {
    return Math.max(0, ...this.#filesIn(directory).map((name) => indexesOf(name)[1]));
  }

  /** A cluster may change another's directory only if everything in it is part of its own log. */
  #checkOwnership(cluster: ModelCluster, directory: string): void {
    const writer = this.#writers.get(directory) ?? cluster;
    if (writer === cluster) return;
    const last = this.#lastListed(directory);
    if (last > 0 && writer.log[last - 1]?.state.hash !== cluster.log[last - 1]?.state.hash)
      this.#violation ??= "a cluster changed the backup of another history";
  }

  /**
   * Returns the Raft indexes of the states that can be restored from the intact files of a directory, ignoring the file
   * named `without`.
   */
  #restorable(directory: string, without = ""): Set<number> {
    const files = this.#filesIn(directory).filter((name) => name !== without && !this.#corrupt.has(name));
    const spans = files.map(indexesOf);
    const states = new Set(spans.filter(([first]) => first === 0).map(([, index]) => index));
    for (const index of states)
      if (spans.some(([first, last]) => first > 0 && first <= index + 1 && index < last)) states.add(index + 1);
    return states;
  }

  #checkRetention(cluster: ModelCluster, name: string): void {
    const windowMs = this.#clock.monotonicMs - settings.retentionMs;
    const oldestInWindow = cluster.log.findLastIndex(({ monotonicMs }) => monotonicMs < windowMs) + 1;
    const directories = [...this.#directories()].filter((each) => this.#writers.get(each) === cluster);
    const after = [...new Set([directoryOf(name), ...directories])].map((each) => this.#restorable(each, name));
    for (const index of this.#restorable(directoryOf(name)))
      if (index >= oldestInWindow && !after.some((states) => states.has(index)))
        this.#violation ??= "retention removed a restorable state inside the window";
  }

  /** An entry is uploaded once, and once more in a merged file. Only a lost response justifies another upload. */
  #countUpload(cluster: ModelCluster, name: string): void {
    if (this.#storeMode === "lossy" || this.#enabled.corruption) return;
    const uploads = this.#uploads.get(cluster.job) ?? new Map<number, number>();
    this.#uploads.set(cluster.job, uploads);
    const [first] = indexesOf(name);
    uploads.set(first, (uploads.get(first) ?? 0) + 1);
    if (uploads.get(first)! > 2) this.#violation ??= "entries are uploaded more than twice";
  }

  async #tryRestore(target: RestoreTarget, directory: string | undefined): Promise<Restored | null> {
    try {
      const restored = await restore(this.#disk, target, directory);
      this.counts.restored++;
      return restored;
    } catch (error) {
      if (!(error instanceof BackupError)) throw error;
      this.counts.rejected++;
      return null;
    }
  }

  async #checkRestores(): Promise<void> {
    const directory = this.#pick([...this.#directories()]);
    if (directory === undefined) return;
    const source = this.#writers.get(directory)!;
    await this.#checkNewest(directory, source);
    await this.#checkRevision(directory, source);
    await this.#checkTime(directory, source);
    const unnamed = await this.#tryRestore({}, undefined);
    if (unnamed === null) return;
    const { log } = this.#writers.get(unnamed.history)!;
    for (const other of this.#directories()) {
      const last = this.#lastListed(other);
      const isPrefix = this.#writers.get(other)!.log[last - 1]?.state.hash === log[last - 1]?.state.hash;
      assert.ok(isPrefix, "one history hides another");
    }
  }

  /** Restores, and checks that the result is a state of the source and is reported truthfully. */
  async #restoreExact(target: RestoreTarget, directory: string): Promise<Restored | null> {
    const restored = await this.#tryRestore(target, directory);
    if (restored === null) return null;
    const { state, point, history } = restored;
    assert.deepEqual(
      state,
      this.#writers.get(history)!.log[state.index - 1]?.state,
      "a restore differs from the source",
    );
    assert.deepEqual([point.index, point.revision], [state.index, state.revision], "a restore misreports its state");
    return restored;
  }

  async #checkNewest(directory: string, source: ModelCluster): Promise<void> {
    const newest = Math.max(this.#lastListed(directory), this.#confirmed.get(directory) ?? 0);
    const state = (await this.#restoreExact({}, directory))?.state ?? null;
    assert.ok(state === null || state.index >= newest, "a restore of the newest state returned an older one");
    const head = `${directory}/0-head.json`;
    const hasHead = this.#disk.files.has(head) && !this.#corrupt.has(head);
    const isComplete = hasHead && this.#directories().size === 1 && this.#restorable(directory).has(source.log.length);
    assert.ok(state !== null || !isComplete, "a restore failed although intact files lead to the state");
  }

  async #checkRevision(directory: string, source: ModelCluster): Promise<void> {
    const revision = Math.max(1, source.last.revision + 1 - this.#prng.below(80));
    const state = (await this.#restoreExact({ revision }, directory))?.state ?? null;
    assert.equal(state?.revision ?? revision, revision, "a restore returned another revision");
    const isRestorable = [...this.#restorable(directory)].some((i) => source.log[i - 1]!.state.revision === revision);
    assert.ok(state !== null || !isRestorable, "a restore failed although intact files lead to the state");
  }

  async #checkTime(directory: string, writer: ModelCluster): Promise<void> {
    const timeMs = this.#pick(writer.log.slice(-80))!.timeMs + this.#prng.below(3000);
    const restored = await this.#restoreExact({ timeMs }, directory);
    if (restored === null) return;
    const { state, history } = restored;
    // A copy of the writer may have merged the directory into its own history, and continued it.
    const source = this.#writers.get(history)!;
    const [last, next] = [source.log[state.index - 1]!, source.log[state.index]];
    const wasCurrent = this.#timeline.some(
      ({ fromMs, toMs, lengths }) =>
        Math.min(fromMs, toMs) <= timeMs && timeMs <= Math.max(fromMs, toMs) && lengths.get(source) === state.index,
    );
    const isBetween = last.timeMs <= timeMs && timeMs <= (next?.timeMs ?? Infinity);
    assert.ok(wasCurrent || isBetween, "a restore returned the state of another time");
    if (this.#enabled.corruption) return;
    const later = [...this.#restorable(directory)].filter((index) => index > state.index);
    const isAmbiguous = later.some((index) => source.log[index - 1]!.timeMs < timeMs);
    assert.ok(!isAmbiguous, "a restore omitted a write from before its time");
  }
}
