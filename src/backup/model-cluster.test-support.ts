/** An in-memory store and a model of a cluster, on which the real backup job and restore run in simulated time. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { setImmediate as settle } from "node:timers/promises";
import { EntryBatch, EntryType } from "../platform/base/index.js";
import {
  BoltFile,
  runToCompletion,
  PageOutput,
  sizeBuckets,
  writeBuckets,
  type BucketSource,
} from "../storage/bolt/index.js";
import { Bucket, metaKey, revisionKey } from "../storage/backend/index.js";
import {
  BackupJob,
  type BackupFileProblem,
  type BackupSource,
  type BackupState,
  type SnapshotStream,
} from "./backup-job.js";
import type { BackupStore } from "./backup-store.js";
import { historyIdBytes } from "./catalog.js";
import { readHistories } from "./read-histories.js";
import type { Point } from "./head.js";
import { lastRequestIn, Lineage, noRequest, type EntryDigest, type Segment } from "./lineage.js";
import { encodeBatches, type EntriesPart } from "./log-file.js";
import { restoreState, type RestoreTarget, type StateBuilder } from "./restore.js";
import { currentHistory } from "./superseding.js";

export type StoreCall = "list" | "read" | "write" | "remove";

export class MemoryStore implements BackupStore {
  readonly files: Map<string, Uint8Array>;
  /**
   * Hooks around each call. An error thrown by `before` prevents the call. An error thrown by `after` simulates a lost
   * response.
   */
  before: (call: StoreCall, name: string) => void = () => {};
  after: (call: StoreCall, name: string) => void = () => {};

  constructor(files = new Map<string, Uint8Array>()) {
    this.files = files;
  }

  async list(): Promise<string[]> {
    this.before("list", "");
    return [...this.files.keys()].toSorted();
  }

  async *read(name: string): AsyncGenerator<Uint8Array, void> {
    this.before("read", name);
    const bytes = this.files.get(name);
    if (bytes === undefined) throw new Error(`${name} does not exist`);
    yield bytes;
  }

  async write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const received: Uint8Array[] = [];
    for await (const chunk of chunks) received.push(chunk);
    this.before("write", name);
    this.files.set(name, Buffer.concat(received));
    this.after("write", name);
  }

  async remove(name: string): Promise<void> {
    this.before("remove", name);
    this.files.delete(name);
    this.after("remove", name);
  }

  /** Returns the sorted names that end in `suffix`. */
  named(suffix: string): string[] {
    return [...this.files.keys()].filter((name) => name.endsWith(suffix)).toSorted();
  }

  flipByte(name: string, at = 20): void {
    const bytes = Buffer.from(this.files.get(name)!);
    bytes[at % bytes.length]! ^= 1;
    this.files.set(name, bytes);
  }
}

/** Simulated clocks, and a source of unique IDs. */
export class ModelClock {
  monotonicMs = 0;
  wallMs = Date.UTC(2026, 11, 20, 12);
  #ids = 0;

  advance(milliseconds: number): void {
    this.monotonicMs += milliseconds;
    this.wallMs += milliseconds;
  }

  /** IDs descend, so that nothing can rely on their order. */
  nextId(): string {
    return (0xffffffff - this.#ids++).toString(16);
  }
}

/** The state machine: a revision, and a hash of all requests that were applied. */
export interface ModelState {
  readonly index: number;
  readonly revision: number;
  readonly hash: string;
}

function applied({ index, revision, hash }: ModelState, data: Uint8Array): ModelState {
  const isPut = data[0] === "p".charCodeAt(0);
  const next = data.length === 0 ? hash : createHash("md5").update(hash).update(data).digest("hex");
  return { index: index + 1, revision: revision + (isPut ? 1 : 0), hash: next };
}

function bucketOf(name: string, entries: readonly (readonly [Uint8Array, Uint8Array])[]): BucketSource {
  const open: BucketSource["open"] = () => {
    const rest = [...entries];
    const cursor = { key: entries[0]![0], value: entries[0]![1], valueLength: 0, close: () => {} };
    const next = (): boolean => {
      const [key, value] = rest.shift() ?? [];
      if (key !== undefined) Object.assign(cursor, { key, value, valueLength: value!.length });
      return key !== undefined;
    };
    return Object.assign(cursor, { next });
  };
  return { name: Buffer.from(name), open };
}

const uint64 = (value: number): Uint8Array => Buffer.from(value.toString(16).padStart(16, "0"), "hex");

/**
 * Returns a bbolt file whose last key-value record holds `state` as JSON. `records` filler records of 1 MiB each
 * precede it.
 */
export function snapshotOf(state: ModelState, term: number, records = 0): Uint8Array {
  const filler = Array.from({ length: records }, (_, i) => [revisionKey(1, i), new Uint8Array(1 << 20)] as const);
  const buckets = [
    bucketOf(Bucket.Key, [...filler, [revisionKey(state.revision, records), Buffer.from(JSON.stringify(state))]]),
    bucketOf(Bucket.Meta, [
      [metaKey.consistentIndex, uint64(state.index)],
      [metaKey.term, uint64(term)],
    ]),
  ];
  const output = new PageOutput();
  runToCompletion(writeBuckets(buckets, runToCompletion(sizeBuckets(buckets)), output));
  return output.bytes.subarray(0, output.length);
}

export const withDigest = (bytes: Uint8Array): Uint8Array =>
  Buffer.concat([bytes, createHash("sha256").update(bytes).digest()]);

interface ModelEntry {
  readonly batch: EntryBatch;
  readonly state: ModelState;
  readonly timeMs: number;
  readonly monotonicMs: number;
}

/** One member's view of the Raft log. */
interface ModelMember {
  lineage: Lineage;
  /** Index of the first Raft entry that the member did not receive in a snapshot. */
  appliedFrom: number;
  /** Index of the oldest Raft entry that the member still buffers for the backup job. */
  bufferedFrom: number;
}

interface ModelSettings {
  readonly intervalMs: number;
  readonly retentionMs: number;
}

const noState: BackupState = { restorableMs: null, snapshotMs: null, failure: null, conflict: null, gaps: [] };

/** Three members with one committed log. The leader runs a backup job. */
export class ModelCluster implements BackupSource {
  readonly clock: ModelClock;
  readonly settings: ModelSettings;
  readonly store: MemoryStore;
  id = "cdf818194e3a8c32";
  /** Entry i is at position i - 1. */
  log: ModelEntry[] = [];
  members: ModelMember[] = [0, 1, 2].map(() => ({ lineage: new Lineage(), appliedFrom: 1, bufferedFrom: 1 }));
  leader = 0;
  term = 1;
  job!: BackupJob;
  state = noState;
  readonly failures: string[] = [];
  readonly fileProblems: BackupFileProblem[] = [];

  /** Bootstraps a cluster; `elect` starts it. `initial` is the state of a snapshot that it was restored from. */
  constructor(clock: ModelClock, store: MemoryStore, settings: ModelSettings, initial?: ModelState) {
    this.clock = clock;
    this.store = store;
    this.settings = settings;
    this.#append(EntryType.ConfChange, "add members", { revision: 1, hash: "", ...initial, index: 0 });
  }

  get last(): ModelState {
    return this.log.at(-1)!.state;
  }

  #append(type: EntryType, text: string, before = this.last): void {
    const data = Buffer.from(text);
    const batch = EntryBatch.single({ term: this.term, index: this.log.length + 1, type, data });
    const { wallMs: timeMs, monotonicMs } = this.clock;
    this.log.push({ batch, state: applied(before, data), timeMs, monotonicMs });
    for (const { lineage } of this.members) lineage.add(batch);
  }

  put(count = 1, padding = 0): void {
    for (let i = 0; i < count; i++) this.#append(EntryType.Normal, `put ${this.clock.nextId()}`.padEnd(padding));
  }

  /** Commits a request that leaves the revision as it is. */
  grantLease(): void {
    this.#append(EntryType.Normal, `lease ${this.clock.nextId()}`);
  }

  /** Starts a new Raft term and a new backup job. The previous job is abandoned, as by kill -9. */
  elect(leader = 0, checksSnapshot = false): this {
    this.leader = leader;
    this.term++;
    this.#append(EntryType.Normal, "");
    const { clock } = this;
    this.state = noState;
    this.job = new BackupJob({
      ...this.settings,
      store: this.store,
      source: this,
      cluster: this.id,
      onState: (state) => {
        this.state = state;
        if (state.failure !== null) this.failures.push(state.failure);
      },
      onFileProblem: (problem) => this.fileProblems.push(problem),
      onSnapshotChecked: checksSnapshot ? () => {} : undefined,
      randomId: () => clock.nextId().padStart(2 * historyIdBytes, "0"),
      wallMs: () => clock.wallMs,
      monotonicMs: () => clock.monotonicMs,
      sleep: () => this.sleep(),
    });
    return this;
  }

  /** Elects a leader and commits a request, as members do when they publish their attributes. */
  start(): this {
    this.elect(0, true).grantLease();
    return this;
  }

  async sleep(): Promise<void> {}

  /**
   * Simulates an overflow of the buffers from which the backup job reads Raft entries: all members drop their buffered
   * entries, except the newest.
   */
  overflow(): void {
    for (const member of this.members) member.bufferedFrom = this.log.length;
  }

  /** A member catches up through a snapshot. `lineage` is what it knows of the earlier entries. */
  catchUp(member: number, lineage = this.members[member]!.lineage): void {
    this.members[member] = { lineage, appliedFrom: this.log.length + 1, bufferedFrom: this.log.length + 1 };
  }

  /** A member loses its disk, and rejoins through a snapshot. */
  replace(member: number): void {
    this.catchUp(member, new Lineage());
    this.grantLease();
  }

  /** Returns a stopped cluster that has copies of this one's data directories. */
  copy(store: MemoryStore): ModelCluster {
    const copy = new ModelCluster(this.clock, store, this.settings);
    copy.log = [...this.log];
    copy.term = this.term;
    copy.members = this.members.map((member) => ({ ...member, lineage: new Lineage(member.lineage.segments) }));
    return copy;
  }

  /** Advances the clock and polls once. A failure is recorded, as `BackupJob.run` would report it. */
  async poll(milliseconds = 5000): Promise<void> {
    this.clock.advance(milliseconds);
    await this.job.poll().catch((error: Error) => this.failures.push(error.message));
    await settle();
  }

  /**
   * Polls the backup job until a healthy store has everything, including any snapshot that the job needs to take and
   * the head file written after it.
   */
  async sync(): Promise<void> {
    for (let i = 0; i < 4; i++) await this.poll();
  }

  async entries(index: number): Promise<EntriesPart | null> {
    const firstIndex = Math.max(index, this.members[this.leader]!.bufferedFrom);
    const entries = this.log.slice(firstIndex - 1, firstIndex + 9);
    const last = entries.at(-1);
    if (last === undefined) return null;
    const { index: lastIndex, revision } = last.state;
    return { firstIndex, index: lastIndex, revision, timeMs: last.timeMs, bytes: encodeBatches(entries) };
  }

  async lastRequestAt(index: number): Promise<EntryDigest | null> {
    const { appliedFrom, bufferedFrom } = this.members[this.leader]!;
    if (index < bufferedFrom - 1) return null;
    return lastRequestIn(this.log.slice(appliedFrom - 1, index)) ?? (appliedFrom === 1 ? noRequest : null);
  }

  async proposeNoOp(): Promise<void> {
    this.#append(EntryType.Normal, `alarm ${this.clock.nextId()}`);
  }

  /** The model's buffer drops entries only when a test says so. */
  retainFrom(): void {}

  async lineage(): Promise<readonly Segment[]> {
    return this.members[this.leader]!.lineage.segments;
  }

  async snapshot(): Promise<SnapshotStream> {
    const { last } = this;
    const file = snapshotOf(last, this.log.at(-1)!.batch.term);
    async function* chunks(): AsyncGenerator<Uint8Array, void> {
      yield file;
    }
    const { wallMs: timeMs } = this.clock;
    const lastRequest = await this.lastRequestAt(last.index);
    assert.ok(lastRequest !== null, "a snapshot is opened before the member has applied a request");
    return { index: last.index, revision: last.revision, timeMs, lastRequest, chunks: chunks() };
  }
}

class ModelBuilder implements StateBuilder {
  state!: ModelState;

  async load(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const received: Uint8Array[] = [];
    for await (const chunk of chunks) received.push(chunk);
    const bytes = Buffer.concat(received);
    const file = new BoltFile({ size: bytes.length, read: (at, into) => void bytes.copy(into, 0, at) });
    const [record] = file.entries(file.bucket(Bucket.Key)!);
    this.state = JSON.parse(Buffer.from(record!.value).toString()) as ModelState;
  }

  async apply(batch: EntryBatch, revisionMax: number): Promise<number> {
    for (let index = batch.firstIndex; index <= batch.lastIndex && this.state.revision < revisionMax; index++)
      this.state = applied(this.state, batch.dataOf(index));
    return this.state.index;
  }

  async revision(): Promise<number> {
    return this.state.revision;
  }
}

export interface Restored {
  readonly state: ModelState;
  /** The state that the restore reports having restored. */
  readonly point: Point;
  readonly history: string;
  readonly unusable: readonly string[];
}

/** Restores as etcdutl does. */
export async function restore(store: BackupStore, target: RestoreTarget = {}, id?: string): Promise<Restored> {
  const history = currentHistory(await readHistories(store), { ...target, history: id });
  const builder = new ModelBuilder();
  const unusable: string[] = [];
  const point = await restoreState({ store, history, target, builder, onUnusable: (name) => unusable.push(name) });
  return { state: builder.state, point, history: history.id, unusable };
}
