import assert from "node:assert/strict";
import { once } from "node:events";
import type { MessagePort } from "node:worker_threads";
import { test } from "node:test";
import type { BackupState } from "../../backup/index.js";
import { silentLogger, type Logger } from "../../platform/base/index.js";
import type { BackupInit } from "../../jobs/index.js";
import { Registry } from "../../platform/metrics/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import { emptyProgress } from "../../apply/index.js";
import { ReplayedLog } from "../bootstrap/bootstrap.js";
import { Backups } from "./backups.js";

const noon = Date.UTC(2026, 11, 20, 12);

test("reports a lagging backup as late, and logs that only once", async (t) => {
  t.mock.timers.enable({ apis: ["Date", "setInterval"], now: noon });
  const advanceSeconds = (seconds: number): void => {
    for (let i = 0; i < seconds; i++) t.mock.timers.tick(1000);
  };
  const lines: string[] = [];
  const logged: Logger["warn"] = (message, fields) => {
    assert.notEqual(fields?.["error"], "");
    lines.push(message);
  };
  const logger: Logger = { ...silentLogger, info: logged, warn: logged };
  const registry = new Registry();
  const started: MessagePort[] = [];
  t.after(() => started[0]?.close());
  let exitJob: () => void = () => {};
  const jobs = {
    backup: (_: BackupInit, port: MessagePort): Promise<void> => {
      started.push(port);
      return new Promise((resolve) => (exitJob = resolve));
    },
  };
  const raft = { isLeader: false, leader: 6n, term: 3, commitIndex: 0, node: { log: { termAt: () => 3 } } };
  const backups = new Backups(
    {
      config: { backupTo: "/nowhere", backupInterval: 3_600_000, backupRetention: 7_200_000 },
      environment: {},
      memberId: 1n,
      clusterId: 2n,
      jobs,
      snapshots: { openFile: () => Promise.reject(new Error("unexpected snapshot request")) },
      progress: { ...emptyProgress(), dbSizeInUse: 30 * 2 ** 30 },
      history: { segments: [] },
      registry,
      logger,
    },
    // `Backups` reads no other part of the opened storage.
    {
      log: new ReplayedLog(),
      ready: { consistentIndex: 0, revision: 1 },
    } as never,
  );
  backups.start({ raft: raft as unknown as RaftLoop, requests: { proposeInternal: () => assert.fail() } }, (id, done) =>
    done(id !== 7n),
  );
  const late = (): string => /^etcd_backup_late (\d)$/m.exec(registry.text())![1]!;
  const reportState = async (state: BackupState): Promise<void> => {
    started[0]!.postMessage({ type: "state", state });
    // Messages are handled in order, so the response to this request shows that the state has been received.
    started[0]!.postMessage({ type: "request", id: 1, request: { type: "entries", index: 1 } });
    await once(started[0]!, "message");
  };
  advanceSeconds(120);
  assert.deepEqual([started.length, late()], [0, "0"]);
  raft.leader = 7n;
  advanceSeconds(120);
  assert.equal(late(), "1");
  raft.leader = 6n;
  raft.isLeader = true;
  advanceSeconds(60);
  assert.deepEqual([started.length, late()], [1, "0"]);
  await reportState({ restorableMs: null, snapshotMs: null, failure: "no space", conflict: null });
  advanceSeconds(5);
  assert.equal(late(), "1");
  await reportState({ restorableMs: Date.now(), snapshotMs: Date.now(), failure: null, conflict: null });
  advanceSeconds(1);
  assert.equal(late(), "0");
  assert.match(registry.text(), /^etcd_backup_restorable_timestamp_seconds 1\.797768305e\+09$/m);
  advanceSeconds(70);
  assert.equal(late(), "1");
  assert.deepEqual(lines, [
    "continuous backup is enabled",
    "the leader is not configured for backups; nothing is being backed up",
    "failed to back up; retrying",
    "the backup is late",
    "the backup has a snapshot",
    "the backup is up to date again",
    "the backup is late",
  ]);
  // The interval of an hour, half an hour, and another hour for storing 30 GiB.
  for (const [minutes, expected] of [
    [149, "0"],
    [151, "1"],
  ] as const) {
    const snapshotMs = Date.now() - minutes * 60_000;
    await reportState({ restorableMs: Date.now(), snapshotMs, failure: null, conflict: null });
    advanceSeconds(1);
    assert.equal(late(), expected);
  }
  raft.isLeader = false;
  advanceSeconds(1);
  assert.equal(late(), "0");
  exitJob();
  await backups.stop();
});
