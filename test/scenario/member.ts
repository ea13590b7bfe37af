/** A `RaftNode` with a host that records its outputs. Nothing is written, sent or applied until the test says so. */
import assert from "node:assert/strict";
import { EntryBatch, EntryType } from "../../src/platform/base/index.js";
import type { HardState } from "../../src/proto/index.js";
import {
  RaftNode,
  type Acknowledgment,
  type EntriesRead,
  type MemberProgress,
  type Message,
  type Outcome,
  type RaftPorts,
  type RaftSettings,
  type Snapshot,
} from "../../src/raft/index.js";
import { applyChange } from "./changes.js";
import type { Disk, Write } from "./disk.js";
import { message, noBytes, proposal, split, textOf, type Fields, type Kind } from "./messages.js";
import type { Safety } from "./safety.js";

export class Member implements RaftPorts {
  readonly id: bigint;
  readonly disk: Disk;
  node: RaftNode;
  isUp = true;

  /** Messages that have left this member and have not arrived. */
  readonly outbox: Message[] = [];
  /** The snapshot messages whose outcome Raft still expects. */
  readonly transfers = new Set<Message>();
  /** WAL writes in flight, each with the acknowledgments that the host has agreed to send after it. */
  readonly writes: (Write & { readonly acknowledgments: Acknowledgment[] })[] = [];
  /** Reads from the WAL that are in flight. */
  readonly walReads: EntriesRead[] = [];
  /** Entries and snapshots that wait for the state machine. */
  readonly applying: (EntryBatch | Snapshot)[] = [];
  /** The data of the normal entries that were applied. */
  readonly values: string[] = [];
  /** The index of each confirmed read, in the order of confirmation. */
  readonly reads = new Map<string, number>();
  snapshotsInstalled = 0;

  /** While one of these is set, `work` completes no write, applies nothing, or completes no read. */
  isWalStalled = false;
  isApplyStalled = false;
  isReadStalled = false;
  hasDiskSpace = true;
  /** Whether the host wants to receive and apply entries ahead of the WAL. */
  isAheadOfWal = false;
  /** Whether the host accepts Raft's offers to send an acknowledgment. */
  sendsAcknowledgments = false;
  /** The members whose connection has no room. */
  readonly congested = new Set<bigint>();

  readonly #settings: RaftSettings;
  readonly #safety: Safety;
  /** The states of the state machine since the saved one. */
  #states: Snapshot[];
  #lastWrite = 0;

  constructor(settings: RaftSettings, disk: Disk, safety: Safety) {
    this.id = settings.id;
    this.disk = disk;
    this.#settings = settings;
    this.#safety = safety;
    this.#states = [disk.state];
    this.node = new RaftNode(settings, this, disk.recover());
  }

  // Raft's ports.

  write(hardState: HardState, entries: readonly EntryBatch[]): number {
    this.#safety.checkWrite(this, hardState.commit, entries);
    this.writes.push({ number: ++this.#lastWrite, hardState, entries, snapshot: null, acknowledgments: [] });
    return this.#lastWrite;
  }

  writeSnapshot(hardState: HardState, snapshot: Snapshot): number {
    this.writes.push({ number: ++this.#lastWrite, hardState, entries: [], snapshot, acknowledgments: [] });
    return this.#lastWrite;
  }

  send(m: Message): void {
    this.#safety.checkMessage(this, m);
    this.outbox.push(m);
  }

  sendWhenDurable(acknowledgment: Acknowledgment, write: number): boolean {
    if (!this.sendsAcknowledgments) return false;
    this.writes.find(({ number }) => number === write)!.acknowledgments.push(acknowledgment);
    return true;
  }

  hasRoom(id: bigint): boolean {
    return !this.congested.has(id);
  }

  sendSnapshot(to: bigint, term: number): void {
    const m = message("snapshot", { from: this.id, to, term }, { snapshot: this.#durableState() });
    this.transfers.add(m);
    this.send(m);
  }

  readEntries(read: EntriesRead): void {
    this.walReads.push(read);
  }

  canKeepEntries(): boolean {
    return this.hasDiskSpace;
  }

  wantsEntriesAhead(): boolean {
    return this.isAheadOfWal;
  }

  readConfirmed(context: Uint8Array, index: number): void {
    this.#safety.checkRead(textOf(context), index);
    this.reads.set(textOf(context), index);
  }

  // Inputs.

  propose(...values: string[]): Outcome {
    return this.node.propose(proposal(...values));
  }

  read(name: string): void {
    this.#safety.readBegins(name);
    this.node.read(Buffer.from(name));
  }

  tick(count = 1): void {
    for (let i = 0; i < count; i++) this.node.tick();
  }

  /** Receives a made-up message, by default in this member's term. It may be false, which ends the safety checks. */
  receive<K extends Kind>(from: bigint, kind: K, fields: Fields<K> = {}): Outcome {
    this.#safety.isEnabled = false;
    return this.node.receive(message(kind, { from, to: this.id, term: this.node.term }, fields));
  }

  /** Receives a made-up message that must be accepted, and returns what `drain` does. */
  respondTo<K extends Kind>(from: bigint, kind: K, fields: Fields<K> = {}): Message[] {
    assert.equal(this.receive(from, kind, fields), "ok");
    return this.drain();
  }

  // The host's steps.

  flush(): void {
    this.node.flush();
    this.#safety.checkState(this);
    this.applying.push(...split(this.node.takeCommitted(this.isAheadOfWal)));
  }

  completeWrite(): void {
    const write = this.writes.shift()!;
    this.disk.write(write);
    if (write.snapshot !== null) this.applying.push(write.snapshot);
    for (const acknowledgment of write.acknowledgments) this.send(acknowledgment);
    this.node.durable(write.number);
    this.#safety.checkState(this);
  }

  completeRead(): void {
    const read = this.walReads.shift()!;
    this.node.entriesRead(read, this.disk.read(read));
  }

  applyNext(): void {
    const next = this.applying.shift()!;
    if (next instanceof EntryBatch) this.#applyEntry(next);
    else this.#install(next);
    this.#safety.checkState(this);
  }

  #applyEntry(entry: EntryBatch): void {
    const { firstIndex: index, term } = entry;
    assert.equal(index, this.state.index + 1, "entries are applied in order");
    this.#safety.checkApplied(entry);
    const isChange = entry.types[0] !== EntryType.Normal;
    const confState = isChange ? applyChange(this.state.confState, entry) : this.state.confState;
    this.#states.push({ index, term, confState, data: noBytes });
    if (isChange) return this.node.confChangeApplied(index, confState);
    this.values.push(textOf(entry.bytes));
    this.node.applied(index);
  }

  #install(snapshot: Snapshot): void {
    this.#states = [snapshot];
    this.snapshotsInstalled += 1;
    this.node.applied(snapshot.index);
  }

  /** Flushes, writes and applies until nothing is left that is not stalled. */
  work(): void {
    for (;;) {
      this.flush();
      if (!this.isWalStalled && this.writes.length > 0) this.completeWrite();
      else if (!this.isApplyStalled && this.applying.length > 0) this.applyNext();
      else if (!this.isReadStalled && this.walReads.length > 0) this.completeRead();
      else return;
    }
  }

  /** Flushes, and takes the outbox. No write completes. */
  take(): Message[] {
    this.flush();
    return this.outbox.splice(0);
  }

  /** Works, and takes the outbox. */
  drain(): Message[] {
    this.work();
    return this.outbox.splice(0);
  }

  /** Saves the state machine, as far as the WAL has its entries. */
  save(): void {
    this.disk.state = this.#durableState();
    this.#states = this.#states.filter((state) => state === this.state || state.index >= this.disk.state.index);
  }

  #durableState(): Snapshot {
    const state = this.#states.findLast(({ index }) => index <= this.node.durableIndex);
    return state !== undefined && state.index > this.disk.state.index ? state : this.disk.state;
  }

  /** Saves the state machine, and drops the entries that it covers. */
  compact(): void {
    this.save();
    const { index } = this.disk.state;
    this.node.compact(index, Math.min(index, this.node.neededIndex));
    this.disk.compact(this.node.compactedIndex);
  }

  /** Loses the writes in flight, and everything that was applied since the last `save`. */
  crash(): void {
    this.isUp = false;
    this.writes.length = this.applying.length = this.walReads.length = 0;
    this.transfers.clear();
    this.#states = [this.disk.state];
  }

  restart(): void {
    this.crash();
    this.node = new RaftNode(this.#settings, this, this.disk.recover());
    this.isUp = true;
  }

  // State.

  get state(): Snapshot {
    return this.#states.at(-1)!;
  }

  /** The role, the term and the leader. */
  get standing(): [RaftNode["role"], number, bigint] {
    return [this.node.role, this.node.term, this.node.leader];
  }

  /** The term of each entry in the Raft log. */
  get terms(): number[] {
    const { log } = this.node;
    return Array.from({ length: log.lastIndex - log.prevIndex }, (_, i) => log.termAt(log.prevIndex + 1 + i));
  }

  progressOf(id: bigint): MemberProgress {
    return this.node.progress().find((each) => each.id === id)!;
  }
}
