/**
 * Runs one real `RaftNode` on a model of its WAL and apply thread. Writes complete in order. The database is flushed
 * only by a compaction, so a restart applies all later entries again.
 */
import assert from "node:assert/strict";
import { EntryBatch, EntryType, silentLogger } from "../../src/platform/base/index.js";
import { emptyConfState } from "../../src/proto/index.js";
import { none, type Message, type RaftNode, type RaftPorts } from "../../src/raft/index.js";
import { durabilityViolation } from "../simulation/message-durability.js";
import {
  baseIndex,
  changeProposal,
  compacted,
  isConfChange,
  singleEntries,
  termAt,
  termsOf,
  withApplied,
  withEntries,
  type Change,
  type Disk,
  type Machine,
} from "./disk.js";
import type { Fact } from "./history.js";

export interface ClusterConfig {
  readonly RaftNode: typeof RaftNode;
  readonly voters: readonly bigint[];
  readonly learners: readonly bigint[];
  readonly preVote: boolean;
  /** If false, a member may rely on state that is not durable, and only the consequences are violations. */
  readonly checksDurability: boolean;
}

export type Input =
  | { readonly kind: "receive"; readonly message: Message }
  /** The oldest pending WAL write completes, or the oldest pending configuration change is applied. */
  | { readonly kind: "sync" | "apply" }
  /** The member loses power, and restarts without its pending writes. */
  | { readonly kind: "crash" }
  /** Time passes: until a member campaigns, until a follower's leader lease ends, or for one tick of a leader. */
  | { readonly kind: "timeout" | "leaseEnd" | "leaderTick" }
  /** The member is idle, and so sends and writes its commit index. */
  | { readonly kind: "idle" }
  /** The member is told, truly or not, that its leader has exited. */
  | { readonly kind: "leaderExited" }
  /** The member flushes its database, and drops the applied entries from its Raft log and its WAL. */
  | { readonly kind: "compact" }
  /** The member is told, truly or not, how its oldest snapshot transfer has ended. */
  | { readonly kind: "snapshotDelivered" | "snapshotFailed" }
  /** `label` is a byte that distinguishes the request from all others. */
  | { readonly kind: "propose" | "read"; readonly label: number }
  | { readonly kind: "transfer" | "unreachable"; readonly to: bigint }
  | { readonly kind: "confChange"; readonly change: Change | "leave" };

export interface Output {
  readonly messages: Message[];
  readonly facts: Fact[];
}

interface Write {
  readonly number: number;
  /** The contents of the disk after the write. */
  disk: Disk;
  readonly isSnapshot: boolean;
  readonly acknowledgments: Message[];
}

/** The smallest valid value, so that few states differ only in elapsed time. */
const electionTicks = 2;
const campaignTicksMax = 20;

const votersOf = ({ confState }: Machine): Set<bigint> => new Set([...confState.voters, ...confState.votersOutgoing]);

export class Host {
  readonly #id: bigint;
  readonly #config: ClusterConfig;
  #node!: RaftNode;
  #disk: Disk;
  #writes: Write[] = [];
  #machine!: Machine;
  /** The entries and snapshots that wait for the apply thread. The first one is a configuration change. */
  #applies: (EntryBatch | Machine)[] = [];
  /** Covers the entries before the Raft log in memory. */
  #base!: Machine;
  #transfers: { readonly to: bigint; readonly term: number; readonly index: number }[] = [];
  /** The last term and commit index that were reported as facts. */
  #reported = { leaderTerm: 0, commit: baseIndex };
  #output: Output = { messages: [], facts: [] };

  constructor(id: bigint, config: ClusterConfig) {
    this.#id = id;
    this.#config = config;
    const confState = { ...emptyConfState, voters: config.voters, learners: config.learners };
    const snapshot = { index: baseIndex, term: 1, confState, data: new Uint8Array() };
    this.#disk = { hardState: { term: 1, vote: none, commit: baseIndex }, snapshot, entries: [] };
    this.#start();
  }

  /** Everything that determines the member's future behavior. */
  get state(): unknown {
    return [this.#node, this.#disk, this.#writes, this.#machine, this.#applies, this.#transfers];
  }

  /** The terms of the durable entries after `baseIndex`. */
  get durableTerms(): number[] {
    return termsOf(this.#disk);
  }

  /** The commit index after a power loss. */
  get durableCommit(): number {
    return Math.max(this.#disk.hardState.commit, this.#disk.snapshot.index);
  }

  /** The terms of the entries after `baseIndex` in the Raft log, including the compacted ones. */
  get #terms(): number[] {
    const { log } = this.#node;
    const terms = [...this.#base.data];
    for (let index = log.prevIndex + 1; index <= log.lastIndex; index++) terms.push(log.termAt(index));
    return terms;
  }

  #start(): void {
    const { hardState, snapshot, entries } = this.#disk;
    const { index, term, confState } = snapshot;
    [this.#writes, this.#applies, this.#transfers] = [[], [], []];
    this.#machine = this.#base = snapshot;
    const settings = {
      id: this.#id,
      electionTicks,
      preVote: this.#config.preVote,
      // One entry per append, so that followers can hold any prefix of the leader's Raft log.
      appendBytesMax: 1,
      windowAppendsMax: 512,
      windowBytesMax: 1 << 20,
      applyingBytesMax: 1 << 20,
      unappliedBytesMax: 1 << 20,
      catchUpBytesMax: Infinity,
      catchUpGraceTicks: 0,
      // The search decides when a member times out.
      prng: { below: () => 0, uint32: () => 0 },
      logger: silentLogger,
    };
    const recovered = { hardState, prevIndex: index, prevTerm: term, entries, appliedIndex: index, confState };
    this.#node = new this.#config.RaftNode(settings, this.#ports(), recovered);
  }

  #ports(): RaftPorts {
    return {
      write: (hardState, batches) => {
        const added = singleEntries(batches);
        const disk = withEntries(this.#writes.at(-1)?.disk ?? this.#disk, hardState, added);
        for (const { firstIndex: index, term, bytes } of added) {
          const contents = `[${bytes.join()}] after term ${termAt(termsOf(disk), index - 1)}`;
          this.#output.facts.push({ kind: "appended", position: `${index} of term ${term}`, contents });
        }
        return this.#write(disk, false);
      },
      writeSnapshot: (hardState, snapshot) => this.#write({ hardState, snapshot, entries: [] }, true),
      send: (message) => this.#send(message),
      sendWhenDurable: (acknowledgment, write) => {
        // The real host may accept or decline, so half of the members do each.
        if (this.#id % 2n === 0n) return false;
        this.#writes.find(({ number }) => number === write)!.acknowledgments.push(acknowledgment);
        return true;
      },
      hasRoom: () => true,
      sendSnapshot: (to, term) => {
        const snapshot = this.#canFlush ? this.#machine : this.#disk.snapshot;
        this.#transfers.push({ to, term, index: snapshot.index });
        this.#send({ kind: "snapshot", from: this.#id, to, term, snapshot });
      },
      readEntries: () => assert.fail("unexpected read"),
      canKeepEntries: () => false,
      wantsEntriesAhead: () => true,
      readConfirmed: (context, index) =>
        void this.#output.facts.push({ kind: "readConfirmed", label: context[0]!, entries: index - baseIndex }),
    };
  }

  /**
   * Processes an input and all the work that results, except for pending writes and configuration changes. If the input
   * `isGrouped` with the next one, that work waits until then.
   */
  handle(input: Input, isGrouped: boolean): Output {
    this.#output = { messages: [], facts: [] };
    this.#dispatch(input);
    this.#report();
    if (!isGrouped) this.#flush();
    if (this.#config.checksDurability) this.#checkDurable(this.#node.durableIndex);
    return this.#output;
  }

  #dispatch(input: Input): void {
    const node = this.#node;
    switch (input.kind) {
      case "receive":
        return this.#receive(input.message);
      case "sync":
        return this.#sync();
      case "apply":
        return this.#applyNext();
      case "crash":
        return this.#start();
      case "timeout":
        return this.#timeOut();
      case "leaseEnd":
        for (let i = 0; node.role === "follower" && node.leader !== none && i < electionTicks; i++) node.tick();
        return;
      case "leaderTick":
        if (node.role === "leader") node.tick();
        return;
      case "idle":
        this.#flush();
        node.sendCommit();
        return node.saveCommit();
      case "leaderExited":
        return node.leaderExited();
      case "compact":
        return this.#compact();
      case "snapshotDelivered":
      case "snapshotFailed": {
        const ended = this.#transfers.shift();
        if (ended === undefined) return;
        return node.snapshotEnded(ended.to, ended.term, input.kind === "snapshotFailed" ? null : ended.index);
      }
      case "propose":
        node.propose(
          EntryBatch.single({ term: 0, index: 0, type: EntryType.Normal, data: Uint8Array.of(input.label) }),
        );
        return;
      case "read":
        if (node.leader !== none) this.#output.facts.push({ kind: "readStarted", label: input.label });
        return node.read(Uint8Array.of(input.label));
      case "transfer":
        return node.transferLeadership(input.to);
      case "unreachable":
        return node.unreachable(input.to);
      case "confChange":
        node.propose(changeProposal(input.change));
    }
  }

  #receive(message: Message): void {
    const outcome = this.#node.receive(message);
    if (outcome === "invalid") throw new Error(`valid messages: member ${this.#id} rejects a ${message.kind}`);
    if (outcome === "logLost") throw new Error(`acknowledged entries stay: member ${this.#id} has lost some`);
    if (message.kind === "snapshot" && this.#node.log.prevIndex !== this.#base.index) this.#base = message.snapshot;
  }

  #timeOut(): void {
    const node = this.#node;
    const { term } = node;
    const isWaiting = (): boolean => node.role !== "leader" && node.term === term && this.#output.messages.length === 0;
    for (let i = 0; isWaiting() && i < campaignTicksMax; i++) node.tick();
  }

  #flush(): void {
    const node = this.#node;
    for (let isBusy = true; isBusy;) {
      node.flush();
      this.#report();
      const { index } = this.#machine;
      this.#take(false);
      this.#take(true);
      // Raft's safety does not depend on when normal entries are applied.
      const isChange = (work: EntryBatch | Machine): boolean => work instanceof EntryBatch && isConfChange(work);
      while (this.#applies.length > 0 && !isChange(this.#applies[0]!)) this.#applyNext();
      isBusy = this.#machine.index !== index;
    }
    this.#checkConfiguration();
  }

  /** Reports an election and a change of the commit index. */
  #report(): void {
    const { role, term, commitIndex: commit, confState } = this.#node;
    const { facts } = this.#output;
    const leaderTerm = role === "leader" ? term : 0;
    if (leaderTerm > this.#reported.leaderTerm) facts.push({ kind: "elected", term, entryTerms: this.#terms });
    if (commit !== this.#reported.commit) {
      const voterSets = [confState.voters, confState.votersOutgoing].filter((voters) => voters.length > 0);
      facts.push({ kind: "committed", term, entryTerms: this.#terms.slice(0, commit - baseIndex), voterSets });
    }
    this.#reported = { leaderTerm, commit };
  }

  #write(disk: Disk, isSnapshot: boolean): number {
    // The numbers start again whenever no write is in flight, so that equal states have equal numbers.
    const number = (this.#writes.at(-1)?.number ?? 0) + 1;
    this.#writes.push({ number, disk, isSnapshot, acknowledgments: [] });
    return number;
  }

  #sync(): void {
    const write = this.#writes.shift();
    if (write === undefined) return;
    this.#disk = write.disk;
    if (write.isSnapshot) this.#applies.push(write.disk.snapshot);
    for (const acknowledgment of write.acknowledgments) this.#send(acknowledgment);
    this.#node.durable(write.number);
  }

  #take(isAheadOfWal: boolean): void {
    for (const entry of singleEntries(this.#node.takeCommitted(isAheadOfWal))) {
      if (entry.firstIndex > this.#node.commitIndex) throw new Error("only committed entries are applied");
      if (this.#config.checksDurability && (!isAheadOfWal || isConfChange(entry))) this.#checkDurable(entry.firstIndex);
      this.#applies.push(entry);
    }
  }

  #applyNext(): void {
    const work = this.#applies.shift();
    if (work === undefined) return;
    const isEntry = work instanceof EntryBatch;
    if (!isEntry && work.index <= this.#machine.index) throw new Error("apply in order: a snapshot undoes entries");
    const hadPeers = votersOf(this.#machine).size > 1;
    this.#machine = isEntry ? withApplied(this.#machine, work) : work;
    const { index, confState } = this.#machine;
    if (this.#config.checksDurability && isEntry && hadPeers && votersOf(this.#machine).size === 1)
      this.#output.facts.push({ kind: "leftAlone", voter: confState.voters[0]!, index });
    if (isEntry && isConfChange(work)) this.#node.confChangeApplied(index, confState);
    else this.#node.applied(index);
  }

  /** Whether the database may be flushed: it is ahead of the stored snapshot, but not of the WAL. */
  get #canFlush(): boolean {
    return this.#machine.index > this.#disk.snapshot.index && this.#machine.index <= this.#node.durableIndex;
  }

  #compact(): void {
    if (!this.#canFlush) return;
    const machine = this.#machine;
    this.#node.compact(machine.index);
    if (machine.index > this.#base.index) this.#base = machine;
    this.#disk = compacted(this.#disk, machine);
    for (const write of this.#writes) write.disk = compacted(write.disk, machine);
  }

  #send(message: Message): void {
    if (this.#config.checksDurability) this.#checkDurability(message);
    this.#output.messages.push(message);
  }

  /** Checks that Raft uses the configuration of the state machine, or of a snapshot that will replace it. */
  #checkConfiguration(): void {
    const [actual, expected] = [this.#node, this.#base.index > this.#machine.index ? this.#base : this.#machine].map(
      ({ confState }) => [confState.voters, confState.votersOutgoing, confState.learners].join(" / "),
    );
    if (actual !== expected) throw new Error(`configuration: member ${this.#id} uses ${actual} instead of ${expected}`);
  }

  #checkDurable(index: number): void {
    const term = termAt(this.durableTerms, index);
    if (term === 0 || term !== termAt(this.#terms, index))
      throw new Error(`durability: member ${this.#id} relies on entry ${index}`);
  }

  #checkDurability(message: Message): void {
    const terms = this.durableTerms;
    const hasHeld = (index: number, term: number): boolean => termAt(terms, index) === term;
    const violation = durabilityViolation(message, {
      id: this.#id,
      disk: { hardState: this.#disk.hardState, lastIndex: baseIndex + terms.length, hasHeld },
      // Within a term, a follower keeps the entries that it has accepted from the leader.
      leaderEntryTerm: (term, index) => (term === this.#node.term ? termAt(this.#terms, index) : undefined),
    });
    if (violation !== null) throw new Error(`durability: member ${this.#id} ${violation}`);
  }
}
