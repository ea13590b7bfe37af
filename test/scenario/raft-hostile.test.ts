/**
 * Checks that no message from a peer can crash a member. Malformed messages must be rejected with an error result, and
 * well-formed but false ones must have only the effects of an ordinary message. A failed assertion here would let a
 * peer kill the process remotely.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, SeededPrng, type EntryType, type Prng } from "../../src/platform/base/index.js";
import {
  localAppendThread,
  localApplyThread,
  MessageType,
  message,
  RawNode,
  type Message,
  type Snapshot,
} from "../../src/raft/index.js";
import { emptyConfState } from "../../src/proto/index.js";

const seeds = 200;
const messagesPerSeed = 400;
const allTypes = Object.values(MessageType);
/** Message types that peers send each other. All other types are local. */
const peerTypes = allTypes.filter((type) => ![0, 1, 10, 11, 12, 19, 20, 21, 22].includes(type));

class MessageFuzzer {
  readonly #prng: Prng;
  readonly node: RawNode;

  constructor(seed: number) {
    this.#prng = new SeededPrng(seed);
    this.node = new RawNode({
      id: 1n,
      electionTicks: 3,
      heartbeatTicks: 1,
      preVote: seed % 2 === 0,
      checkQuorum: seed % 3 === 0,
      maxSizePerMessage: 100,
      maxInflightMessages: 4,
      maxUncommittedSize: 1000,
      asyncStorageWrites: true,
      prng: this.#prng,
      initialState: {
        hardState: null,
        confState: { ...emptyConfState, voters: seed % 4 === 0 ? [1n] : [1n, 2n, 3n] },
        prevIndex: 0,
        prevTerm: 0,
        entries: [],
        applied: 0,
      },
      snapshot: () => this.#ownSnapshot(),
    });
  }

  #ownSnapshot(): Snapshot | null {
    const index = this.node.appliedIndex;
    const { confState } = this.node;
    return index === 0 ? null : { index, term: this.node.termOf(index), confState, data: new Uint8Array(0) };
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#prng.below(items.length)]!;
  }

  #oneIn(oneIn: number): boolean {
    return this.#prng.below(oneIn) === 0;
  }

  /** Returns a plausible index or term close to `near`, or occasionally an invalid one. */
  #numberNear(near: number): number {
    if (this.#oneIn(200)) return this.#pick([-1, 0.5, Number.NaN, Infinity, 2 ** 53, 2 ** 52 - 1, 2 ** 52]);
    return Math.max(0, near - 3 + this.#prng.below(7));
  }

  #id(): bigint {
    return this.#pick([0n, 1n, 2n, 2n, 2n, 2n, 2n, 2n, 3n, 3n, 3n, 3n, 4n, localAppendThread, localApplyThread]);
  }

  #entries(index: number, term: number): EntryBatch[] {
    const batches: EntryBatch[] = [];
    let next = this.#oneIn(6) ? this.#numberNear(index) : index + 1;
    for (let i = this.#prng.below(4); i > 0; i--) {
      const count = 1 + this.#prng.below(3);
      const bytes = Uint8Array.from({ length: count * 3 }, () => this.#prng.below(256));
      const entryTypes = Uint8Array.from({ length: count }, () => (this.#oneIn(4) ? this.#prng.below(4) : 0));
      const ends = Uint32Array.from({ length: count }, (_, at) => (at + 1) * 3);
      const entryTerm = this.#oneIn(6) ? this.#numberNear(term) : term;
      batches.push(new EntryBatch({ term: entryTerm, firstIndex: next, types: entryTypes, ends, bytes }));
      next += count;
    }
    return batches;
  }

  #snapshot(): Snapshot | null {
    if (this.#oneIn(3)) return null;
    const ids = (): bigint[] => Array.from({ length: this.#prng.below(4) }, () => BigInt(this.#prng.below(5)));
    const confState = this.#oneIn(2)
      ? { ...emptyConfState, voters: [1n, 2n, 3n] }
      : { voters: ids(), learners: ids(), votersOutgoing: ids(), learnersNext: ids(), autoLeave: this.#oneIn(2) };
    const index = this.#numberNear(this.node.lastIndex + 2);
    return { index, term: this.#numberNear(this.node.term), confState, data: new Uint8Array(0) };
  }

  message(): Message {
    const { node } = this;
    const index = this.#numberNear(node.lastIndex);
    const logTerm = this.#oneIn(3) ? this.#numberNear(node.term) : node.termOf(Number.isInteger(index) ? index : 0);
    const length = this.#pick([0, 7, 8, 16]);
    const near = this.#oneIn(20) ? this.#numberNear(2 ** 20) : this.#numberNear(node.term);
    return message({
      type: this.#oneIn(30)
        ? (this.#prng.below(40) as MessageType)
        : this.#pick(this.#oneIn(10) ? allTypes : peerTypes),
      to: this.#oneIn(20) ? this.#id() : 1n,
      from: this.#id(),
      term: this.#oneIn(2) ? node.term : this.#oneIn(8) ? 0 : near,
      index,
      logTerm,
      entries: this.#entries(index, logTerm),
      commit: this.#numberNear(node.commitIndex),
      snapshot: this.#snapshot(),
      reject: this.#oneIn(2),
      rejectHint: this.#numberNear(node.lastIndex),
      context: this.#oneIn(3) ? null : Uint8Array.from({ length }, (_, at) => (at === 0 ? this.#prng.below(4) : 0)),
    });
  }

  /** Does what a correct server does between messages: ticks, proposes and processes Ready. */
  work(): void {
    const { node } = this;
    if (this.#oneIn(2)) node.tick();
    if (this.#oneIn(10)) node.campaign();
    if (this.#oneIn(4)) node.readIndex(Uint8Array.of(1));
    if (this.#oneIn(4))
      node.propose(EntryBatch.single({ term: 0, index: 0, type: 0 as EntryType, data: Uint8Array.of(1) }));
    while (node.hasReady() && !this.#oneIn(4)) {
      const ready = node.ready();
      const responses = [...(ready.append?.responses ?? []), ...(ready.apply?.responses ?? [])];
      for (const m of responses) if (m.to === 1n) node.stepStorageResponse(m);
    }
  }
}

test(`${seeds} runs of ${messagesPerSeed} hostile messages trigger no assertion`, () => {
  const results = new Map<string, number>();
  const roles = new Set<number>();
  for (let seed = 1; seed <= seeds; seed++) {
    const fuzzer = new MessageFuzzer(seed);
    for (let i = 0; i < messagesPerSeed; i++) {
      const m = fuzzer.message();
      try {
        const result = fuzzer.node.step(m);
        results.set(result, (results.get(result) ?? 0) + 1);
        roles.add(fuzzer.node.role);
        fuzzer.work();
      } catch (error) {
        const stack = error instanceof Error ? error.stack : String(error);
        assert.fail(`seed ${seed}, message ${i}, type ${m.type} term ${m.term}: ${stack}`);
      }
    }
  }
  // Every kind of rejection occurred, and enough messages were accepted.
  for (const result of ["ok", "localMessage", "unknownPeer", "invalidMessage", "commitBeyondLog"]) {
    assert.ok((results.get(result) ?? 0) > 10, `${result}: ${JSON.stringify([...results])}`);
  }
  assert.equal(roles.size, 4);
});
