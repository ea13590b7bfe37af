import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { CommitMonitor } from "./commit-monitor.js";

const backendStall = "backend commits are not completing";

class Rig {
  readonly raft = { commitIndex: 10, isInstalling: false, allDurable: true, durableToken: 1 };
  readonly progress = { flushedIndex: 10 };
  readonly monitor: CommitMonitor;
  changes = 0;

  constructor(backendBatchInterval = 100) {
    const config = { heartbeatInterval: 100, electionTimeout: 1000, backendBatchInterval };
    const { raft, progress } = this;
    const stateChanged = (): void => void this.changes++;
    this.monitor = new CommitMonitor({ config, raft, progress, logger: silentLogger, stateChanged });
  }

  /** Advances time, and returns the stall. */
  after(seconds: number): string | undefined {
    for (let i = 0; i < seconds * 10; i++) this.monitor.tick();
    return this.monitor.stall;
  }
}

test("reports a backend that stops committing, until it commits again", () => {
  const rig = new Rig();
  rig.raft.commitIndex++;
  assert.equal(rig.after(7), undefined);
  assert.equal(rig.after(1), backendStall);
  rig.monitor.defragmenting(true);
  assert.equal(rig.after(1), backendStall);
  rig.progress.flushedIndex++;
  assert.equal(rig.after(0.1), undefined);
  assert.equal(rig.changes, 2);
});

test("does not report an idle backend, its first write after a pause, or one that lags but advances", () => {
  const rig = new Rig();
  rig.after(3600);
  rig.raft.commitIndex = 1000;
  for (let i = 0; i < 100; i++, rig.progress.flushedIndex++) rig.after(6);
  assert.equal(rig.changes, 0);
});

test("allows for --backend-batch-interval", () => {
  const rig = new Rig(30_000);
  rig.raft.commitIndex++;
  assert.deepEqual([rig.after(36), rig.after(2)], [undefined, backendStall]);
});

test("allows a defragmentation to pause commits, but not indefinitely", () => {
  const rig = new Rig();
  rig.monitor.defragmenting(true);
  rig.raft.commitIndex++;
  rig.after(50);
  rig.monitor.defragmenting(false);
  rig.after(1);
  rig.progress.flushedIndex++;
  rig.after(1);
  assert.equal(rig.changes, 0);
  rig.raft.commitIndex++;
  assert.equal(rig.after(8), backendStall);

  const hung = new Rig();
  hung.monitor.defragmenting(true);
  hung.raft.commitIndex++;
  assert.equal(hung.after(70), backendStall);
});

test("allows a snapshot installation to take minutes, but not forever", () => {
  const rig = new Rig();
  Object.assign(rig.raft, { commitIndex: 5000, isInstalling: true });
  assert.deepEqual([rig.after(600), rig.after(10)], [undefined, backendStall]);
});

test("reports a stalled WAL, which keeps entries from ever reaching the backend", () => {
  const rig = new Rig();
  rig.raft.allDurable = false;
  for (let i = 0; i < 10; i++, rig.raft.durableToken++) assert.equal(rig.after(6), undefined);
  assert.equal(rig.after(8), "WAL writes are not completing");
});
