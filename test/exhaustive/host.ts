/**
 * Runs one real `RawNode` on a model of its WAL and apply thread. It follows the rules of `RaftLoop`: writes complete
 * in order, and the commit index is written only together with entries or a vote. The database is never flushed, so a
 * restart applies the whole Raft log again.
 */
import assert from "node:assert/strict";
import { EntryBatch, EntryType } from "../../src/platform/base/index.js";
import { emptyConfState, type ConfChangeType, type HardState } from "../../src/proto/index.js";
import { ConfChangeTransition, none, Role, type Message, type RawNode } from "../../src/raft/index.js";
import { raftProtocolOptions } from "../../src/server/index.js";
import { durabilityViolation } from "../simulation/message-durability.js";
import type { Fact } from "./history.js";

export interface ClusterConfig {
  readonly RawNode: typeof RawNode;
  readonly voters: readonly bigint[];
  readonly learners: readonly bigint[];
  readonly preVote: boolean;
  /** If false, a message may leave before its state is durable, and only the consequences are violations. */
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
  /** The member is told, truly or not, that its leader has exited. */
  | { readonly kind: "leaderExited" }
  /** `label` is a byte that distinguishes the request from all others. */
  | { readonly kind: "propose" | "read"; readonly label: number }
  | { readonly kind: "transfer"; readonly to: bigint }
  | { readonly kind: "confChange"; readonly type: ConfChangeType; readonly nodeId: bigint };

export interface Output {
  readonly messages: Message[];
  readonly facts: Fact[];
}

/** The Raft log starts after this entry, which has term 1. */
export const baseIndex = 1;
/** The smallest valid value, so that few states differ only in elapsed time. */
const electionTicks = 2;
const campaignTicksMax = 20;

interface Disk {
  readonly hardState: HardState;
  /** One batch per entry. */
  readonly entries: readonly EntryBatch[];
}

const entryAt = ({ entries }: Disk, index: number): EntryBatch | undefined => entries[index - baseIndex - 1];
const termAt = (disk: Disk, index: number): number => (index === baseIndex ? 1 : (entryAt(disk, index)?.term ?? 0));
const singleEntries = (batches: readonly EntryBatch[]): EntryBatch[] =>
  batches.flatMap((batch) =>
    Array.from(batch.types, (_, i) => batch.slice(batch.firstIndex + i, batch.firstIndex + i)),
  );
const isConfChange = ({ types }: EntryBatch): boolean => types[0] !== EntryType.Normal;

export class Host {
  readonly #id: bigint;
  readonly #config: ClusterConfig;
  #node: RawNode;
  #disk: Disk = { hardState: { term: 1, vote: none, commit: baseIndex }, entries: [] };
  /** Pending writes, each with the contents of the disk after it. */
  #writes: { readonly disk: Disk; readonly responses: Message[] }[] = [];
  #applies: Message[] = [];
  #output: Output = { messages: [], facts: [] };

  constructor(id: bigint, config: ClusterConfig) {
    this.#id = id;
    this.#config = config;
    this.#node = this.#start();
  }

  /** Everything that determines the member's future behavior. */
  get state(): unknown {
    return [this.#node, this.#disk, this.#writes, this.#applies];
  }

  /** The terms of the durable entries after `baseIndex`. */
  get durableTerms(): number[] {
    return this.#disk.entries.map(({ term }) => term);
  }

  #start(): RawNode {
    const { voters, learners, preVote } = this.#config;
    const confState = { ...emptyConfState, voters, learners };
    return new this.#config.RawNode({
      ...raftProtocolOptions(preVote),
      id: this.#id,
      electionTicks,
      // One entry per append, so that followers can hold any prefix of the leader's Raft log.
      maxSizePerMessage: 1,
      maxApplyingSize: 1 << 20,
      maxInflightMessages: 512,
      maxUncommittedSize: 1 << 20,
      // The search decides when a member times out.
      prng: { below: () => 0, uint32: () => 0 },
      snapshot: () => null,
      initialState: { ...this.#disk, confState, prevIndex: baseIndex, prevTerm: 1, applied: baseIndex },
    });
  }

  /** Processes an input and all the work that results, except for pending writes and configuration changes. */
  handle(input: Input): Output {
    this.#output = { messages: [], facts: [] };
    this.#dispatch(input);
    this.#node.setAppliesAhead(true);
    while (this.#node.hasReady()) this.#processReady();
    if (this.#config.checksDurability) this.#checkCommitLimit();
    return this.#output;
  }

  #dispatch(input: Input): void {
    const node = this.#node;
    switch (input.kind) {
      case "receive":
        return assert.doesNotMatch(node.step(input.message), /invalidMessage|localMessage|commitBeyondLog/);
      case "sync":
        return this.#sync();
      case "apply":
        return this.#applyNext();
      case "crash":
        this.#writes = [];
        this.#applies = [];
        this.#node = this.#start();
        return;
      case "timeout":
        for (let i = 0; node.role !== Role.Leader && i < campaignTicksMax && !node.hasReady(); i++) node.tick();
        return;
      case "leaseEnd":
        for (let i = 0; node.role === Role.Follower && node.lead !== none && i < electionTicks; i++) node.tick();
        return;
      case "leaderTick":
        if (node.role === Role.Leader) node.tick();
        return;
      case "leaderExited":
        return node.leaderExited();
      case "propose":
        node.propose(
          EntryBatch.single({ term: 0, index: 0, type: EntryType.Normal, data: Uint8Array.of(input.label) }),
        );
        return;
      case "read":
        if (node.lead !== none) this.#output.facts.push({ kind: "readStarted", label: input.label });
        return node.readIndex(Uint8Array.of(input.label));
      case "transfer":
        return node.transferLeader(input.to);
      case "confChange":
        // Fields 2 and 3 of raftpb.ConfChange.
        node.proposeConfChange(EntryType.ConfChange, Uint8Array.of(0x10, input.type, 0x18, Number(input.nodeId)));
    }
  }

  #processReady(): void {
    const node = this.#node;
    const { facts } = this.#output;
    const { softState, hardState, messages, append, apply, readStates, mustSync } = node.ready();
    const termsUpTo = (last: number): number[] =>
      Array.from({ length: last - baseIndex }, (_, i) => node.termOf(baseIndex + 1 + i));
    const { term } = node;
    if (softState?.role === Role.Leader) facts.push({ kind: "elected", term, entryTerms: termsUpTo(node.lastIndex) });
    if (hardState !== null)
      facts.push({ kind: "committed", term, entryTerms: termsUpTo(hardState.commit), voters: node.confState.voters });
    for (const { index, context } of readStates)
      facts.push({ kind: "readConfirmed", label: context[0]!, entries: index - baseIndex });
    for (const message of messages) this.#route(message);
    if (append !== null) this.#append(append, mustSync);
    if (apply === null) return;
    // Raft's safety does not depend on when normal entries are applied.
    if (this.#applies.push(apply) === 1 && !singleEntries(apply.entries).some(isConfChange)) this.#applyNext();
  }

  #append(append: Message, mustSync: boolean): void {
    if (mustSync) this.#write(singleEntries(append.entries));
    const pending = this.#writes.at(-1);
    if (pending !== undefined) pending.responses.push(...append.responses);
    else for (const response of append.responses) this.#route(response);
  }

  #write(added: readonly EntryBatch[]): void {
    const { entries } = this.#writes.at(-1)?.disk ?? this.#disk;
    const kept = entries.filter(({ firstIndex }) => firstIndex < (added[0]?.firstIndex ?? Infinity));
    const disk = { hardState: this.#node.hardState, entries: [...kept, ...added] };
    this.#writes.push({ disk, responses: [] });
    for (const { firstIndex: index, term, bytes } of added) {
      const contents = `[${bytes.join()}] after term ${termAt(disk, index - 1)}`;
      this.#output.facts.push({ kind: "appended", position: `${index} of term ${term}`, contents });
    }
  }

  #sync(): void {
    const write = this.#writes.shift();
    if (write === undefined) return;
    this.#disk = write.disk;
    for (const response of write.responses) this.#route(response);
  }

  #applyNext(): void {
    const apply = this.#applies.shift();
    if (apply === undefined) return;
    for (const { bytes, firstIndex } of singleEntries(apply.entries).filter(isConfChange)) {
      // `#dispatch` encoded the type.
      const changes = [{ type: bytes[1] as ConfChangeType, nodeId: BigInt(bytes[3]!) }];
      this.#node.applyConfChange({ transition: ConfChangeTransition.Auto, changes }, firstIndex);
    }
    for (const response of apply.responses) this.#route(response);
  }

  #route(message: Message): void {
    if (message.to === this.#id) return void this.#node.stepStorageResponse(message);
    if (this.#config.checksDurability) this.#checkDurability(message);
    this.#output.messages.push(message);
  }

  /** Checks that the disk has the entries that the database may commit, and the active configuration. */
  #checkCommitLimit(): void {
    const { stableIndex, confIndex } = this.#node;
    for (const index of [stableIndex, confIndex])
      if (termAt(this.#disk, index) !== this.#node.termOf(index))
        throw new Error(`durability: member ${this.#id} relies on entry ${index}`);
  }

  #checkDurability(message: Message): void {
    const [node, disk] = [this.#node, this.#disk];
    const hasHeld = (index: number, term: number): boolean => termAt(disk, index) === term;
    const violation = durabilityViolation(message, {
      id: this.#id,
      disk: { hardState: disk.hardState, lastIndex: baseIndex + disk.entries.length, hasHeld },
      // Within a term, a follower keeps the entries that it has accepted from the leader.
      leaderEntryTerm: (term, index) => (term === node.term ? node.termOf(index) : undefined),
    });
    if (violation !== null) throw new Error(`durability: member ${this.#id} ${violation}`);
  }
}
