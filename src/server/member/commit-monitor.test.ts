import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { CommitMonitor } from "./commit-monitor.js";

const backendStall = "backend commits are not completing";

class Harness {
  readonly raft = { commitIndex: 10, lastIndex: 10, isInstalling: false, writes: { inFlight: 0, durableToken: 1 } };
  readonly progress = { flushedIndex: 10 };
  readonly symptoms = { condition: { laggingFor: 1 } };
  readonly monitor: CommitMonitor;
  changes = 0;

  constructor(backendBatchInterval = 100) {
    const config = { heartbeatInterval: 100, electionTimeout: 1000, backendBatchInterval };
    const { raft, progress, symptoms } = this;
    const stateChanged = (): void => void this.changes++;
    this.monitor = new CommitMonitor({ config, raft, progress, symptoms, logger: silentLogger, stateChanged });
  }

  /** Advances time, and returns the stall. */
  after(seconds: number): string | undefined {
    for (let i = 0; i < seconds * 10; i++) this.monitor.tick();
    return this.monitor.stall;
  }
}

test("reports a backend that stops committing, until it commits again", () => {
  const harness = new Harness();
  harness.raft.commitIndex++;
  assert.equal(harness.after(7), undefined);
  assert.equal(harness.after(1), backendStall);
  harness.monitor.defragmenting(true);
  assert.equal(harness.after(1), backendStall);
  harness.progress.flushedIndex++;
  assert.equal(harness.after(0.1), undefined);
  assert.equal(harness.changes, 2);
});

test("does not report an idle backend, its first write after a pause, or one that lags but advances", () => {
  const harness = new Harness();
  harness.after(3600);
  harness.raft.commitIndex = 1000;
  for (let i = 0; i < 100; i++, harness.progress.flushedIndex++) harness.after(6);
  assert.equal(harness.changes, 0);
});

test("allows for --backend-batch-interval", () => {
  const harness = new Harness(30_000);
  harness.raft.commitIndex++;
  assert.deepEqual([harness.after(36), harness.after(2)], [undefined, backendStall]);
});

test("allows a defragmentation to pause commits, but not indefinitely", () => {
  const harness = new Harness();
  harness.monitor.defragmenting(true);
  harness.raft.commitIndex++;
  harness.after(50);
  harness.monitor.defragmenting(false);
  harness.after(1);
  harness.progress.flushedIndex++;
  harness.after(1);
  assert.equal(harness.changes, 0);
  harness.raft.commitIndex++;
  assert.equal(harness.after(8), backendStall);

  const hung = new Harness();
  hung.monitor.defragmenting(true);
  hung.raft.commitIndex++;
  assert.equal(hung.after(70), backendStall);
});

test("allows a snapshot installation to take minutes, but not forever", () => {
  const harness = new Harness();
  Object.assign(harness.raft, { commitIndex: 5000, isInstalling: true });
  assert.deepEqual([harness.after(600), harness.after(10)], [undefined, backendStall]);
});

test("reports a stalled WAL, which keeps entries from ever reaching the backend", () => {
  const harness = new Harness();
  harness.raft.writes.inFlight = 1;
  for (let i = 0; i < 10; i++, harness.raft.writes.durableToken++) assert.equal(harness.after(6), undefined);
  assert.equal(harness.after(8), "WAL writes are not completing");
});

test("does not report a stall while the member still applies writes from memory", () => {
  const harness = new Harness();
  harness.symptoms.condition.laggingFor = 0;
  harness.raft.writes.inFlight = 1;
  assert.equal(harness.after(60), undefined);
  harness.raft.lastIndex++;
  assert.equal(harness.after(2), "WAL writes are not completing");
  harness.raft.commitIndex++;
  assert.equal(harness.after(0.1), undefined);
});
