/**
 * Checks that no message from a peer can crash a member. A malformed message must be rejected and change nothing, and a
 * well-formed but false one must fail no assertion, then or later. A failure here would let a peer kill the process.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType, SeededPrng, silentLogger, type Prng } from "../../src/platform/base/index.js";
import { emptyConfState, type ConfState } from "../../src/proto/index.js";
import { encodeReadContext, type Message, type Snapshot } from "../../src/raft/index.js";
import { change } from "./changes.js";
import { inRole, roles, started } from "./cluster.js";
import type { Member } from "./member.js";
import { entriesOf, kinds, message, noBytes, proposal, type Kind, type MessageOf } from "./messages.js";

const malformedNumbers = [-1, 0.5, Number.NaN, Infinity, 2 ** 52, 2 ** 53];
const conf = (fields: Partial<ConfState>): ConfState => ({ ...emptyConfState, voters: [1n, 2n, 3n], ...fields });
const entryOf = (type: number, data: Uint8Array): EntryBatch =>
  new EntryBatch({
    term: 0,
    firstIndex: 0,
    types: Uint8Array.of(type),
    ends: Uint32Array.of(data.length),
    bytes: data,
  });

/** Returns messages of one kind and a later term, each of which has one malformed field. */
function malformed(kind: Kind): Message[] {
  const valid = message(kind, { from: 2n, to: 1n, term: 5 });
  const variants: object[] = [{ to: 2n }, { to: 0n }, { from: 0n }];
  if ("term" in valid) variants.push({ from: 1n }, { term: 0 });
  for (const [name, value] of Object.entries(valid))
    if (typeof value === "number") variants.push(...malformedNumbers.map((number) => ({ [name]: number })));
  if (valid.kind === "append") {
    const entries = [entriesOf(2, 1), entriesOf(1, 0), entriesOf(1, 6), entriesOf(1, 2, 1), entriesOf(1, 0.5)];
    entries.push([...entriesOf(1, 1), ...entriesOf(3, 1)]);
    variants.push(...entries.map((each) => ({ entries: each })), { prevIndex: 1, prevTerm: 6 });
  }
  if (valid.kind === "proposal") {
    const entries = [
      entryOf(EntryType.ConfChange, Uint8Array.of(0xff)),
      entryOf(EntryType.ConfChangeV2, noBytes),
      entryOf(3, noBytes),
    ];
    variants.push({ entries: [] }, ...entries.map((each) => ({ entries: [proposal("a"), each] })));
  }
  if (valid.kind === "snapshot") {
    const members = [
      { voters: [] },
      { voters: [1n, 1n] },
      { voters: [0n, 1n] },
      { learners: [1n] },
      { votersOutgoing: [2n, 2n] },
    ];
    const fields = [
      { index: 0 },
      { term: 6 },
      ...malformedNumbers.flatMap((number) => [{ index: number }, { term: number }]),
      ...members.map((each) => ({ confState: conf(each) })),
    ];
    variants.push(...fields.map((each) => ({ snapshot: { ...valid.snapshot, ...each } })));
  }
  return variants.map((variant) => ({ ...valid, ...variant }));
}

function stateOf({ standing, terms, node }: Member): unknown {
  return [standing, terms, node.vote, node.commitIndex, node.confState, node.progress()];
}

test("in every role, a message with a malformed field is rejected with a warning and changes nothing", () => {
  for (const role of roles) {
    const warnings: string[] = [];
    const one = inRole(role, { logger: { ...silentLogger, warn: (text) => warnings.push(text) } });
    const before = stateOf(one);
    for (const m of kinds.flatMap(malformed)) {
      warnings.length = 0;
      const actual = [one.node.receive(m), warnings, one.take(), one.writes, stateOf(one), m];
      assert.deepEqual(actual, ["invalid", ["rejected an invalid message"], [], [], before, m]);
    }
  }
});

test("a leader rejects an acknowledgment beyond its Raft log", () => {
  const one = inRole("leader");
  const before = stateOf(one);
  assert.deepEqual(
    [one.receive(2n, "acknowledgment", { index: 2 }), one.drain(), stateOf(one)],
    ["invalid", [], before],
  );
});

test("a leader's Raft log is not changed by a second leader of its term", () => {
  const one = inRole("leader");
  one.propose("own");
  one.drain();
  one.receive(2n, "append", { prevIndex: 2, prevTerm: 1, entries: entriesOf(3, 1), commit: 3 });
  one.receive(2n, "heartbeat", { commit: 2 });
  one.receive(2n, "snapshot", { snapshot: { index: 9, term: 1, confState: conf({}), data: noBytes } });
  assert.deepEqual([one.terms, one.node.commitIndex], [[1, 1], 1]);
});

/** Sends member 1 messages whose values are mostly close to its state, and runs its host in between. */
class Fuzzer {
  readonly member: Member;
  readonly #prng: Prng;

  constructor(seed: number) {
    this.#prng = new SeededPrng(seed);
    const limits = { appendBytesMax: 100, windowAppendsMax: 3, applyingBytesMax: 50, unappliedBytesMax: 500 };
    const role = roles[seed % 5];
    this.member =
      role === undefined ? started({ voters: [1n], seed }).one : inRole(role, { ...limits, learners: [4n], seed });
    this.member.sendsAcknowledgments = this.#oneIn(2);
    // The first made-up message ends the checks that assume truthful peers.
    this.member.receive(2n, "readRequest");
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#prng.below(items.length)]!;
  }

  #oneIn(count: number): boolean {
    return this.#prng.below(count) === 0;
  }

  #near(value: number): number {
    if (this.#oneIn(150)) return this.#pick([...malformedNumbers, 2 ** 52 - 1]);
    return this.#oneIn(10) ? this.#prng.below(3) : Math.max(0, value - 3 + this.#prng.below(7));
  }

  #index(): number {
    const { log, commitIndex } = this.member.node;
    const index = this.#pick([log.prevIndex, commitIndex, log.lastIndex, log.lastIndex]);
    return this.#oneIn(2) ? index : this.#near(index);
  }

  #termAt(index: number): number {
    const { log, term } = this.member.node;
    return this.#oneIn(4) || !Number.isInteger(index) ? this.#near(term) : Math.max(0, log.termAt(index));
  }

  #context(): Uint8Array {
    return this.#oneIn(4) ? new Uint8Array(this.#pick([0, 7, 16])).fill(255) : encodeReadContext(this.#prng.below(6));
  }

  #proposal(): EntryBatch {
    if (!this.#oneIn(4)) return proposal(...["a", "", "long".repeat(10)].slice(this.#prng.below(3)));
    if (this.#oneIn(3)) return entryOf(this.#prng.below(4), this.#context());
    return change(
      this.#pick(["add", "add", "learner", "remove", "replace", "joint", "leave"]),
      this.#pick([1n, 2n, 3n, 4n]),
    );
  }

  #entries(prevIndex: number, term: number): EntryBatch[] {
    let next = this.#oneIn(20) ? this.#near(prevIndex) : prevIndex + 1;
    return Array.from({ length: this.#prng.below(4) }, () => {
      const batch = this.#proposal().at(this.#oneIn(6) ? this.#near(term) : term, next);
      next += batch.count;
      return batch;
    });
  }

  #snapshot(term: number): Snapshot {
    const ids = (): bigint[] => [1n, 2n, 3n, 4n].filter(() => this.#oneIn(3));
    const members = {
      voters: ids(),
      learners: ids(),
      votersOutgoing: ids(),
      learnersNext: ids(),
      autoLeave: this.#oneIn(2),
    };
    const index = this.#near(this.#index() + 2);
    return { index, term: this.#near(term - 1), confState: conf(this.#oneIn(2) ? {} : members), data: noBytes };
  }

  message(): Message {
    const { node } = this.member;
    const term = this.#oneIn(8) ? this.#near(node.term) : Math.max(1, node.term + (this.#oneIn(12) ? 1 : 0));
    const index = this.#index();
    const indexTerm = this.#termAt(index);
    const flag = (): boolean => this.#oneIn(2);
    const context = (): Uint8Array | null => (this.#oneIn(3) ? null : this.#context());
    // The type makes this table list every kind, and every field that Raft reads.
    const fields: { [K in Kind]: () => Omit<MessageOf<K>, "kind" | "from" | "to" | "term"> } = {
      append: () => ({
        prevIndex: index,
        prevTerm: indexTerm,
        entries: this.#entries(index, term),
        commit: this.#index(),
      }),
      acknowledgment: () => ({ index, canCommitWait: flag() }),
      rejection: () => ({ prevIndex: this.#index(), hintIndex: index, hintTerm: indexTerm }),
      snapshot: () => ({ snapshot: this.#snapshot(term) }),
      heartbeat: () => ({ commit: index, context: context(), replicatedIndex: this.#index() }),
      heartbeatResponse: () => ({
        context: context(),
        receivedIndex: index,
        receivedTerm: indexTerm,
        hasGap: flag(),
        isBacklogged: flag(),
      }),
      voteRequest: () => ({ isPreVote: flag(), isTransfer: flag(), lastIndex: index, lastTerm: indexTerm }),
      voteResponse: () => ({ isPreVote: flag(), isGranted: !this.#oneIn(4) }),
      timeoutNow: () => ({}),
      transferRequest: () => ({}),
      proposal: () => ({ entries: Array.from({ length: this.#prng.below(3) }, () => this.#proposal()) }),
      readRequest: () => ({ context: this.#context(), readerTerm: term }),
      readResponse: () => ({ context: this.#context(), index }),
    };
    const kind = this.#pick(kinds);
    const from = this.#oneIn(8) ? BigInt(this.#prng.below(6)) : this.#pick([2n, 2n, 3n]);
    return message(kind, { from, to: 1n, term }, fields[kind]());
  }

  work(): void {
    const { member } = this;
    const { node } = member;
    if (this.#oneIn(3)) member.tick();
    if (this.#oneIn(8)) node.campaign();
    if (this.#oneIn(4)) member.read("r");
    if (this.#oneIn(4)) member.propose("a");
    if (this.#oneIn(20)) node.leaderExited();
    if (this.#oneIn(20)) node.unreachable(2n);
    if (this.#oneIn(20)) member.compact();
    if (this.#oneIn(10))
      node.snapshotEnded(this.#pick([2n, 3n]), node.term, this.#oneIn(2) ? null : member.disk.state.index);
    if (this.#oneIn(100)) member.restart();
    if (this.#oneIn(3)) return;
    member.isWalStalled = this.#oneIn(3);
    member.isApplyStalled = this.#oneIn(3);
    member.isAheadOfWal = this.#oneIn(3);
    member.drain();
    if (this.#oneIn(4)) member.node.sendCommit();
    if (this.#oneIn(4)) member.node.saveCommit();
  }
}

test("false messages of every kind fail no assertion in any role", () => {
  const accepted = new Map<string, number>();
  const outcomes = new Set<string>();
  for (let seed = 1; seed <= 500; seed++) {
    const fuzzer = new Fuzzer(seed);
    for (let i = 0; i < 150; i++) {
      const m = fuzzer.message();
      const key = `${m.kind} to a ${fuzzer.member.node.role}`;
      try {
        const outcome = fuzzer.member.node.receive(m);
        outcomes.add(outcome);
        if (outcome !== "invalid") accepted.set(key, (accepted.get(key) ?? 0) + 1);
        fuzzer.work();
      } catch (cause) {
        throw new Error(`seed ${seed}, message ${i}: ${key}`, { cause });
      }
    }
  }
  // Guards against a run that passes only because it reaches nothing.
  assert.equal(accepted.size, kinds.length * roles.length);
  for (const [key, count] of accepted) assert.ok(count >= 10, `${key}: ${count}`);
  for (const outcome of ["ok", "invalid", "logLost", "noLeader", "transferring", "changePending"])
    assert.ok(outcomes.has(outcome), outcome);
});
