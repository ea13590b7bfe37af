import assert from "node:assert/strict";
import { once } from "node:events";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { MessagePort } from "node:worker_threads";
import { test, type TestContext } from "node:test";
import type { BackupState } from "../../backup/index.js";
import { EntryBatch, EntryType, silentLogger, type Logger } from "../../platform/base/index.js";
import { OutgoingSnapshot, type BackupInit, type BackupRequest, type ToBackup } from "../../jobs/index.js";
import { Registry } from "../../platform/metrics/index.js";
import type { SnapshotState } from "../../storage/snap/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import { emptyProgress } from "../../apply/index.js";
import { ReplayedLog } from "../bootstrap/bootstrap.js";
import { Backups } from "./backups.js";

const noon = Date.UTC(2026, 11, 20, 12);

type Options = ConstructorParameters<typeof Backups>[0];

const fakeRaft = (isLeader: boolean) => ({
  isLeader,
  leader: 6n,
  term: 3,
  commitIndex: 0,
  node: { log: { termAt: () => 3 } },
});

function startBackups(raft: ReturnType<typeof fakeRaft>, options: Pick<Options, "jobs"> & Partial<Options>): Backups {
  const backups = new Backups(
    {
      config: { backupTo: "/nowhere", backupInterval: 3_600_000, backupRetention: 7_200_000 },
      environment: {},
      backlogDir: "/nowhere",
      memberId: 1n,
      clusterId: 2n,
      snapshots: { openFile: () => Promise.reject(new Error("unexpected snapshot request")) },
      progress: { ...emptyProgress(), dbSizeInUse: 30 * 2 ** 30 },
      history: { segments: [] },
      registry: new Registry(),
      logger: silentLogger,
      ...options,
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
  return backups;
}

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
  const raft = fakeRaft(false);
  const backups = startBackups(raft, { jobs, registry, logger });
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
  await reportState({ restorableMs: null, snapshotMs: null, failure: "no space", conflict: null, gaps: [] });
  advanceSeconds(5);
  assert.equal(late(), "1");
  await reportState({ restorableMs: Date.now(), snapshotMs: Date.now(), failure: null, conflict: null, gaps: [] });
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
    await reportState({ restorableMs: Date.now(), snapshotMs, failure: null, conflict: null, gaps: [] });
    advanceSeconds(1);
    assert.equal(late(), expected);
  }
  raft.isLeader = false;
  advanceSeconds(1);
  assert.equal(late(), "0");
  exitJob();
  await backups.stop();
});

/** A leader whose backup jobs are played by the test, and whose snapshots open when the test says so. */
class Leader {
  /** For each requested snapshot, the function that opens it. */
  readonly opens: (() => void)[] = [];
  /** The positions in `opens` of the snapshots that have been canceled. */
  readonly canceled: number[] = [];
  readonly #t: TestContext;
  #job!: { readonly port: MessagePort; readonly exit: () => void };

  constructor(t: TestContext) {
    this.#t = t;
    t.mock.timers.enable({ apis: ["setInterval"] });
    const backups = startBackups(fakeRaft(true), {
      jobs: { backup: (_, port) => new Promise((exit) => (this.#job = { port, exit })) },
      snapshots: { openFile: (_, onPinned) => this.#openFile(onPinned!) },
    });
    const entry = { types: Uint8Array.of(EntryType.Normal), ends: Uint32Array.of(1), bytes: Uint8Array.of(1) };
    backups.committed(new EntryBatch({ term: 3, firstIndex: 1, ...entry }));
    t.mock.timers.tick(1000);
    t.after(() => this.#job.exit());
  }

  #openFile(onPinned: (index: number) => void): Promise<OutgoingSnapshot> {
    onPinned(1);
    const position = this.opens.length;
    const file = new OutgoingSnapshot({ index: 1, revision: 2 } as SnapshotState, () => this.canceled.push(position));
    return new Promise((resolve) => this.opens.push(() => resolve(file)));
  }

  send(id: number, request: BackupRequest): void {
    this.#job.port.postMessage({ type: "request", id, request });
  }

  /** Waits until the earlier requests have been received. Requests are handled in order. */
  async roundTrip(): Promise<void> {
    this.send(0, { type: "lineage" });
    assert.equal(await this.nextResponseId(), 0);
  }

  async nextResponseId(): Promise<number> {
    const [response] = (await once(this.#job.port, "message")) as [Exclude<ToBackup, { type: "stop" }>];
    return response.id;
  }

  async replaceJob(): Promise<void> {
    this.#job.exit();
    await once(
      this.#job.port.on("message", () => {}),
      "close",
    );
    this.#t.mock.timers.tick(1000);
  }
}

test("a snapshot that opens after its job has exited is canceled, and does not reach the next job", async (t) => {
  const leader = new Leader(t);
  leader.send(1, { type: "snapshot" });
  await leader.roundTrip();
  await leader.replaceJob();
  leader.opens[0]!();
  await nextTurn();
  await leader.roundTrip();
  assert.deepEqual(leader.canceled, [0]);
});

test("an unread snapshot is canceled when its job requests another, or exits", async (t) => {
  const leader = new Leader(t);
  for (const position of [0, 1]) {
    leader.send(1, { type: "snapshot" });
    await leader.roundTrip();
    assert.deepEqual(leader.canceled, position === 0 ? [] : [0]);
    leader.opens[position]!();
    assert.equal(await leader.nextResponseId(), 1);
  }
  await leader.replaceJob();
  assert.deepEqual(leader.canceled, [0, 1]);
});
