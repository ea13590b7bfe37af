/** Tests the real worker with LMDB and the addon's mailboxes: ready, apply, progress, stop and restart. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { Worker } from "node:worker_threads";
import { EntryBatch, EntryType, acquireThread } from "../platform/base/index.js";
import { temporaryDirOf } from "../platform/base/temporary-dir.test-support.js";
import { formatMember } from "../state/membership/index.js";
import { Mailbox, mailboxPrefixBytes } from "../platform/native/index.js";
import { encodeRaftConfChange, encodeInternalRaftRequest } from "../proto/index.js";
import type { ApplyInit, FromApply, ToApply } from "./messages/control.js";
import { ApplyMessageWriter, emptyProgress, progressMessageBytes, readProgress } from "./messages/messages.js";
import { memberId, methods } from "./harness.test-support.js";

type Ready = Extract<FromApply, { type: "ready" }>;

/** A minimal stand-in for the main thread. */
class FakeMainThread {
  readonly toApply = new Mailbox(1 << 20);
  readonly toMain = new Mailbox(1 << 16);
  readonly progress = emptyProgress();
  readonly worker: Worker;
  readonly #writer = new ApplyMessageWriter();
  readonly #messages: FromApply[] = [];
  #changed: () => void = () => {};

  constructor(backendPath: string) {
    const task: ApplyInit = {
      backendPath,
      memberId,
      clusterId: 5n,
      methods,
      toApply: this.toApply.handle,
      toMain: this.toMain.handle,
      quotaBackendBytes: 0,
      backendBatchLimit: 10_000,
      backendBatchIntervalMs: 100,
      snapshotDir: "",
      maxLearners: 1,
      warningApplyDurationMs: 100,
      logLevel: "info",
    };
    this.toMain.onWake(() => this.#receive());
    const { worker, start } = acquireThread("apply/apply.worker.js", "apply");
    this.worker = worker;
    start(task);
    this.worker.on("message", (message: FromApply) => {
      this.#messages.push(message);
      this.#changed();
    });
  }

  /** Waits for the first message of the given type, and removes it from the queue. */
  async message<T extends FromApply["type"]>(type: T): Promise<Extract<FromApply, { type: T }>> {
    await this.until(() => this.#messages.some((message) => message.type === type || message.type === "fatal"));
    const found = this.#messages.find((message) => message.type === type);
    assert.ok(found, `no ${type}: ${JSON.stringify(this.#messages.filter((message) => message.type === "fatal"))}`);
    this.#messages.splice(this.#messages.indexOf(found), 1);
    return found as Extract<FromApply, { type: T }>;
  }

  async until(reached: () => boolean): Promise<void> {
    while (!reached()) await new Promise<void>((resolve) => (this.#changed = resolve));
  }

  send(batch: EntryBatch): void {
    this.#writer.entries(batch, new Uint32Array(batch.count), 0, 3);
    assert.ok(this.toApply.send(this.#writer.bytes, this.#writer.length));
  }

  post(message: ToApply): void {
    this.worker.postMessage(message);
  }

  async stop(): Promise<void> {
    const exited = once(this.worker, "exit");
    this.post({ type: "stop" });
    await this.message("stopped");
    await exited;
    this.close();
  }

  close(): void {
    this.toApply.close();
    this.toMain.close();
  }

  #receive(): void {
    const into = new Uint8Array(1 << 17);
    for (let length = this.toMain.receive(into); length > 0; length = this.toMain.receive(into)) {
      for (let at = 0; at < length; at += mailboxPrefixBytes + progressMessageBytes) {
        readProgress(new DataView(into.buffer), at + mailboxPrefixBytes, this.progress);
      }
    }
    this.#changed();
  }
}

function put(index: number, key: string): EntryBatch {
  const data = encodeInternalRaftRequest({ put: { key: Buffer.from(key) }, header: { ID: 1n } });
  return EntryBatch.single({ term: 3, index, type: EntryType.Normal, data });
}

test("the worker applies entries, reports progress, stops, and restarts from its files", async (t) => {
  const directory = temporaryDirOf(t);
  const backendPath = join(directory, "db");
  const main = new FakeMainThread(backendPath);
  const fresh: Ready = await main.message("ready");
  assert.equal(fresh.consistentIndex, 0);
  assert.equal(fresh.revision, 1);
  assert.equal(fresh.confState, null);
  const member = { id: memberId, name: "n", peerURLs: ["http://p"], clientURLs: [], isLearner: false };
  const data = encodeRaftConfChange({ type: 0, nodeId: memberId, context: formatMember(member) });
  main.send(EntryBatch.single({ term: 3, index: 1, type: EntryType.ConfChange, data }));
  for (let index = 2; index <= 11; index++) main.send(put(index, `k${index}`));
  await main.until(() => main.progress.appliedIndex === 11);
  assert.equal(main.progress.revision, 11);
  assert.deepEqual((await main.message("confChange")).members, [member]);
  assert.equal((await main.message("log")).message, "added member");
  await main.until(() => main.progress.flushedIndex === 11);
  main.post({ type: "metrics", id: 4 });
  const { id, text } = await main.message("metrics");
  assert.equal(id, 4);
  assert.match(text, /^etcd_mvcc_put_total 10$/m);
  main.send(put(12, "last"));
  await main.stop();

  const restarted = new FakeMainThread(backendPath);
  const ready = await restarted.message("ready");
  assert.equal(ready.consistentIndex, 12);
  assert.equal(ready.term, 3);
  assert.equal(ready.revision, 12);
  assert.deepEqual(ready.confState?.voters, [memberId]);
  assert.deepEqual(ready.members, [member]);
  await restarted.stop();
});

test("reports a fatal error for an entry that cannot be applied", async (t) => {
  const directory = temporaryDirOf(t);
  const main = new FakeMainThread(join(directory, "db"));
  await main.message("ready");
  // Appends an empty message as the unknown field 1500.
  const data = Buffer.concat([encodeInternalRaftRequest({ header: { ID: 1n } }), Buffer.of(0xe2, 0x5d, 0)]);
  main.send(EntryBatch.single({ term: 3, index: 1, type: EntryType.Normal, data }));
  const fatal = await main.message("fatal");
  assert.match(fatal.message, /entry 1 \(unknown request\): request field 1500 is not implemented/);
  assert.equal(fatal.kill, false);
  const exited = once(main.worker, "exit");
  await main.worker.terminate();
  await exited;
  main.close();
});

test("reports a fatal error if the backend cannot be opened", async (t) => {
  const directory = temporaryDirOf(t);
  writeFileSync(join(directory, "file"), "");
  const main = new FakeMainThread(join(directory, "file", "db"));
  const fatal = await main.message("fatal");
  assert.notEqual(fatal.message, "");
  await main.worker.terminate();
  main.close();
});
