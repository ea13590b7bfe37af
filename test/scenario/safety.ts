/** Checks the invariants of docs/internals/raft.md across all members of a scenario, after each of their steps. */
import assert from "node:assert/strict";
import { EntryType, type EntryBatch } from "../../src/platform/base/index.js";
import type { Message } from "../../src/raft/index.js";
import { durabilityViolation } from "../simulation/message-durability.js";
import type { Member } from "./member.js";
import { split, textOf } from "./messages.js";

const contentOf = (entry: EntryBatch): string => `${entry.term} ${entry.types[0]} ${textOf(entry.bytes)}`;

/** Records the first value for a key, and fails on a different one. */
function expectSame<K, V>(known: Map<K, V>, key: K, value: V, what: string): void {
  if (!known.has(key)) known.set(key, value);
  else if (known.get(key) !== value) assert.fail(`${what} ${String(key)}: ${String(known.get(key))}, ${String(value)}`);
}

export class Safety {
  isEnabled = true;
  readonly #members: ReadonlyMap<bigint, Member>;
  readonly #leaders = new Map<number, bigint>();
  /** For each term, the terms in its leader's Raft log by index. */
  readonly #leaderLogs = new Map<number, number[]>();
  readonly #votes = new Map<string, bigint>();
  /** The content of each written entry and the term of its predecessor, by index and term. */
  readonly #entries = new Map<string, string>();
  readonly #changes: EntryBatch[] = [];
  /** By index: the term of each committed entry, and the term in which it was committed. */
  readonly #committed = [{ term: 0, inTerm: 0 }];
  /** The term of each commit index that a leader wrote before it adopted it. A restart may reveal it. */
  readonly #savedAhead = new Map<number, number>();
  readonly #applied = new Map<number, string>();
  /** The cluster's commit index at the start of each read. */
  readonly #reads = new Map<string, number>();

  constructor(members: ReadonlyMap<bigint, Member>) {
    this.#members = members;
  }

  get commitIndex(): number {
    return this.#committed.length - 1;
  }

  checkState(member: Member): void {
    if (!this.isEnabled) return;
    const { role, log, commitIndex, durableIndex, applyingIndex, appliedIndex } = member.node;
    assert.ok(appliedIndex <= applyingIndex && applyingIndex <= commitIndex, "applies an uncommitted entry");
    assert.ok(commitIndex <= log.lastIndex && durableIndex <= log.lastIndex, "a position is beyond the Raft log");
    if (durableIndex > log.prevIndex)
      assert.ok(member.disk.holds(durableIndex, log.termAt(durableIndex)), "the WAL lacks the durable entry");
    if (role === "leader") this.#checkLeader(member);
    if (commitIndex > this.commitIndex) {
      const savedTerm = role === "leader" ? undefined : this.#savedAhead.get(commitIndex);
      if (savedTerm === undefined) this.#checkCommit(member, commitIndex);
      this.#recordCommit(member, savedTerm ?? member.node.term);
    }
    assert.equal(log.termAt(commitIndex), this.#committed[commitIndex]!.term, "a committed entry has changed");
  }

  #checkLeader({ id, node: { term, log } }: Member): void {
    expectSame(this.#leaders, term, id, "two leaders in term");
    let terms = this.#leaderLogs.get(term);
    if (terms === undefined) {
      this.#leaderLogs.set(term, (terms = []));
      for (const [index, entry] of this.#committed.entries()) {
        if (index >= log.prevIndex && entry.inTerm < term)
          assert.equal(log.termAt(index), entry.term, "a new leader lacks a committed entry");
      }
    }
    for (let index = Math.max(terms.length, log.prevIndex); index <= log.lastIndex; index++)
      terms[index] = log.termAt(index);
  }

  #checkCommit({ node: { role, term, log, confState } }: Member, commitIndex: number): void {
    assert.equal(role, "leader", "only a leader commits");
    assert.equal(log.termAt(commitIndex), term, "commits an entry of an earlier term by counting");
    for (const voters of [confState.voters, confState.votersOutgoing]) {
      const holders = voters.filter((id) => this.#members.get(id)?.disk.hasHeld(commitIndex, term));
      assert.ok(voters.length === 0 || holders.length * 2 > voters.length, "commits without a durable quorum");
    }
  }

  #recordCommit({ node: { log, commitIndex } }: Member, inTerm: number): void {
    while (this.commitIndex < commitIndex) this.#committed.push({ term: log.termAt(this.commitIndex + 1), inTerm });
  }

  checkWrite(member: Member, commit: number, entries: readonly EntryBatch[]): void {
    if (!this.isEnabled) return;
    const { node } = member;
    if (commit > node.commitIndex && !this.#savedAhead.has(commit)) {
      this.#checkCommit(member, commit);
      this.#savedAhead.set(commit, node.term);
    }
    for (const entry of split(entries)) {
      const { firstIndex: index, term } = entry;
      const key = `${index}/${term}`;
      if (entry.types[0] !== EntryType.Normal && !this.#entries.has(key)) {
        const isUnapplied = (earlier: EntryBatch): boolean =>
          earlier.firstIndex > node.appliedIndex &&
          earlier.firstIndex < index &&
          node.log.termAt(earlier.firstIndex) === earlier.term;
        if (node.role === "leader") assert.ok(!this.#changes.some(isUnapplied), "a leader has two unapplied changes");
        this.#changes.push(entry);
      }
      // By induction, equal predecessors make the Raft logs equal up to this entry.
      expectSame(this.#entries, key, `${contentOf(entry)} after ${node.log.termAt(index - 1)}`, "Raft logs differ at");
    }
  }

  checkMessage({ id, disk }: Member, m: Message): void {
    if (!this.isEnabled) return;
    const leaderEntryTerm = (term: number, index: number): number | undefined => this.#leaderLogs.get(term)?.[index];
    assert.equal(durabilityViolation(m, { id, disk, leaderEntryTerm }), null);
    if (m.kind === "voteRequest" && !m.isPreVote) expectSame(this.#votes, `${id} in ${m.term}`, id, "two votes of");
    if (m.kind === "voteResponse" && !m.isPreVote && m.isGranted)
      expectSame(this.#votes, `${id} in ${m.term}`, m.to, "two votes of");
  }

  checkApplied(entry: EntryBatch): void {
    if (this.isEnabled) expectSame(this.#applied, entry.firstIndex, contentOf(entry), "two entries are applied at");
  }

  readBegins(name: string): void {
    this.#reads.set(name, this.commitIndex);
  }

  checkRead(name: string, index: number): void {
    if (!this.isEnabled) return;
    const indexMin = this.#reads.get(name);
    assert.ok(indexMin !== undefined, "confirms a read that was not requested");
    assert.ok(index >= indexMin, `stale read at ${index}: entry ${indexMin} was committed before it began`);
  }
}
