/**
 * Tests that the in-memory Raft log and the WAL files stay bounded however long a leader runs: with followers that keep
 * up, with one that lags, and with one that is permanently down.
 */
import assert from "node:assert/strict";
import { readdirSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import { message, ofKind } from "../../peer/messages.test-support.js";
import { lastIndexOf } from "../../raft/index.js";
import { Wal } from "../../storage/wal/index.js";
import { MemberHarness } from "../member/member-harness.test-support.js";
import type { RaftLoop } from "./raft-loop.js";
import { makeRaftLoop } from "./make-raft-loop.js";
import { RequestIdGenerator } from "../requests/request-id.js";
import { Waiters } from "../requests/waiters.js";

const snapshotCount = 200;
const catchupEntries = 50;
const entryBytes = 1000;
const batchEntries = 20;
const rounds = 500;
const segmentBytes = 64 << 10;

/** The leader of a three-member cluster, on a real WAL. The test controls the followers' responses. */
class Leader extends MemberHarness {
  readonly #dir: string;
  readonly loop: RaftLoop;
  #wake: () => void = () => {};
  #failure: Error | null = null;

  static async start(t: TestContext): Promise<Leader> {
    const tempDir = createTemporaryDir();
    let leader: Leader | null = null;
    const dir = join(tempDir, "wal");
    const onDurable = (token: number): void => leader?.durable(token);
    const onFatal = (error: Error): void => leader?.walFailed(error);
    const wal = await Wal.create({ dir, segmentBytes, unsafeNoFsync: true, onDurable, onFatal }, new Uint8Array(8));
    t.after(async () => {
      await wal.close();
      rmSync(tempDir, { recursive: true, force: true });
    });
    leader = new Leader(dir, wal);
    const { batches, hardState } = leader.state.log;
    wal.append({ batches, hardState, token: 0 });
    await leader.#becomeLeader();
    return leader;
  }

  private constructor(dir: string, wal: Wal) {
    super(3, { wal, flags: [`--snapshot-count=${snapshotCount}`, `--snapshot-catchup-entries=${catchupEntries}`] });
    this.#dir = dir;
    const listener = { leaderChanged: () => {}, readConfirmed: () => {}, committedIn: () => {} };
    const parts = { waiters: new Waiters(), ids: new RequestIdGenerator(1n, 1), listener };
    this.loop = makeRaftLoop(this.dependencies, this.state, parts);
  }

  async #becomeLeader(): Promise<void> {
    this.loop.node.campaign();
    for (const isPreVote of [true, false]) {
      this.loop.pump();
      await this.waitUntilDurable();
      for (const from of [2n, 3n]) this.loop.node.receive(message("voteResponse", { from, isPreVote }));
      this.loop.pump();
    }
    await this.waitUntilDurable();
    assert.equal(this.loop.node.role, "leader");
  }

  walFailed(error: Error): void {
    this.#failure = error;
    this.#wake();
  }

  durable(token: number): void {
    this.loop.durable(token);
    this.#wake();
  }

  /** Resolves when all WAL writes are durable. */
  async waitUntilDurable(): Promise<void> {
    // Without a tick, the WAL would not report writes that Raft is not waiting for.
    this.loop.tick();
    this.loop.pump();
    while (this.loop.writes.inFlight > 0) {
      await new Promise<void>((resolve) => (this.#wake = resolve));
      if (this.#failure !== null) throw this.#failure;
    }
  }

  /** Lets `from` acknowledge what it was sent. */
  acknowledge(from: bigint): void {
    const { node } = this.loop;
    for (let n = 0; ; n++) {
      assert.ok(n < 1000, "appends never stop");
      const appends = ofKind("append", this.sent).filter(({ to }) => to === from);
      this.sent.splice(0, Infinity, ...this.sent.filter(({ to }) => to !== from));
      if (appends.length === 0) return;
      for (const append of appends) node.receive(message("acknowledgment", { from, index: lastIndexOf(append) }));
      this.loop.pump();
    }
  }

  propose(): void {
    const ends = Uint32Array.from({ length: batchEntries }, (_, i) => (i + 1) * entryBytes);
    const bytes = new Uint8Array(batchEntries * entryBytes);
    const types = new Uint8Array(batchEntries).fill(EntryType.Normal);
    assert.equal(this.loop.node.propose(new EntryBatch({ term: 0, firstIndex: 0, types, ends, bytes })), "ok");
    this.loop.pump();
  }

  /** Reports all committed entries as applied and flushed. */
  applied(): void {
    this.applyAll();
    this.loop.applied();
  }

  get entriesInMemory(): number {
    return this.loop.lastIndex - this.loop.node.log.prevIndex;
  }

  get bytesOnDisk(): number {
    // Another thread removes and renames segments concurrently.
    const sizeOf = (name: string): number => statSync(join(this.#dir, name), { throwIfNoEntry: false })?.size ?? 0;
    return readdirSync(this.#dir).reduce((sum, name) => sum + sizeOf(name), 0);
  }

  /** Waits until the WAL's background thread has removed enough segments. */
  async shrinksTo(bytes: number): Promise<void> {
    const deadline = performance.now() + 300_000;
    while (this.bytesOnDisk > bytes) {
      assert.ok(performance.now() < deadline, `${this.bytesOnDisk} bytes on disk, more than ${bytes}`);
      await new Promise((resolve) => setTimeout(resolve, 2));
    }
  }
}

/**
 * Upper bound on entries in memory: those until the next truncation, the catch-up entries retained, and what one round
 * adds. A truncation during a snapshot transfer retains what the receiver needs, and only the next one drops it.
 */
const entriesMax = 2 * snapshotCount + catchupEntries + 2 * batchEntries;
/**
 * Upper bound on WAL size: segments for that many entries, plus the active one, spares, and one that the last snapshot
 * mark just missed.
 */
const bytesMax = entriesMax * (entryBytes + 100) + 5 * segmentBytes;

const followers: readonly [string, (leader: Leader, round: number) => void][] = [
  ["keep up", (leader) => [2n, 3n].forEach((id) => leader.acknowledge(id))],
  [
    "lag",
    (leader, round) => {
      leader.acknowledge(2n);
      if (round % 40 === 39) leader.acknowledge(3n);
    },
  ],
  ["keep up, except for one that is down", (leader) => leader.acknowledge(2n)],
];
for (const [behavior, respond] of followers) {
  test(`the Raft log and WAL stay bounded while the followers ${behavior}`, async (t) => {
    const leader = await Leader.start(t);
    let entries = 0;
    for (let round = 0; round < rounds; round++) {
      leader.propose();
      await leader.waitUntilDurable();
      respond(leader, round);
      leader.applied();
      entries = Math.max(entries, leader.entriesInMemory);
      await leader.shrinksTo(bytesMax);
    }
    const { node } = leader.loop;
    assert.ok(node.commitIndex > rounds * batchEntries);
    assert.equal(node.appliedIndex, node.commitIndex);
    assert.ok(entries <= entriesMax, `${entries} entries in memory, more than ${entriesMax}`);
    assert.ok(entries > snapshotCount, "the Raft log is not truncated in every round");
    assert.ok(bytesMax * 10 < rounds * batchEntries * entryBytes, "the test wrote at least ten times the bound");
  });
}
