/** Tests that Defragment calls run one at a time, with compaction paused, and that each gets a response. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SerialQueue, silentLogger, type Logger } from "../../platform/base/index.js";
import { Registry } from "../../platform/metrics/index.js";
import { MemoryBackend } from "../../storage/backend/index.js";
import type { FromApply } from "../messages/control.js";
import { defragmentAtStart, Defragmenter, type DefragmentOptions } from "./defragmenter.js";
import { ApplyMetrics } from "../requests/metrics.js";

/** A backend whose defragmentations finish when the test completes them. */
class SlowBackend extends MemoryBackend {
  readonly running: { end: () => void; fail: (error: Error) => void }[] = [];
  started = 0;

  override sizes(): { total: number; inUse: number; inUseOnDisk: number; packed: number } {
    return { total: 10_000, inUse: 4000, inUseOnDisk: 4000, packed: 0 };
  }

  override defragment(): Promise<void> {
    this.started++;
    return new Promise((end, fail) => this.running.push({ end, fail }));
  }
}

class Harness {
  readonly backend = new SlowBackend();
  readonly posts: string[] = [];
  readonly lines: string[] = [];
  readonly registry = new Registry();
  readonly metrics = new ApplyMetrics(this.registry);
  readonly rebuilds = new SerialQueue();
  /** Number of active holds on compaction. */
  holds = 0;
  readonly subject: Defragmenter;

  constructor() {
    this.subject = new Defragmenter({
      ...this.options(),
      compactor: {
        withoutCompaction: async <T>(work: () => Promise<T>): Promise<T> => {
          this.holds++;
          return work().finally(() => this.holds--);
        },
      },
      rebuilds: this.rebuilds,
      reportProgress: () => this.posts.push("progress"),
      post: (message: FromApply) => {
        if (message.type === "defragmented") this.posts.push(`${message.callId}: ${message.failure ?? "done"}`);
        else this.posts.push(message.type);
      },
    });
  }

  options(): DefragmentOptions {
    const note = (line: string): void => void this.lines.push(line);
    const logger: Logger = { ...silentLogger, info: note, warn: note };
    let time = 0;
    const clock = { now: () => (time += 250) };
    return { backend: this.backend, metrics: this.metrics, clock, logger, path: "/db" };
  }

  metric(name: string): string | undefined {
    return new RegExp(`^${name} (.*)$`, "m").exec(this.registry.text())?.[1];
  }
}

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

const seconds = "etcd_disk_backend_defrag_duration_seconds";
const inflight = "etcd_disk_defrag_inflight";

test("runs one at a time with compaction paused, reports a failure, and continues with the next call", async () => {
  const harness = new Harness();
  for (const callId of [1, 2]) assert.ok(harness.subject.enqueue(callId));
  await turn();
  assert.deepEqual([harness.backend.started, harness.holds, harness.metric(inflight)], [1, 1, "1"]);
  harness.backend.running[0]!.fail(new Error("no room"));
  await turn();
  assert.deepEqual([harness.backend.started, harness.holds, harness.metric(`${seconds}_count`)], [2, 1, "0"]);
  harness.backend.running[1]!.end();
  await turn();
  assert.deepEqual(harness.posts, ["defragmenting", "progress", "1: no room", "defragmenting", "progress", "2: done"]);
  assert.deepEqual([harness.holds, harness.metric(inflight)], [0, "0"]);
  assert.deepEqual([harness.metric(`${seconds}_count`), harness.metric(`${seconds}_sum`)], ["1", "0.25"]);
  assert.deepEqual(harness.lines, [
    ...["starting defragment", "defragmenting", "failed to defragment"],
    ...["starting defragment", "defragmenting", "finished defragmenting directory", "finished defragment"],
  ]);
  assert.ok(harness.subject.enqueue(3), "later calls are accepted too");
  await turn();
  assert.equal(harness.backend.started, 3);
});

test("queues 16 calls in addition to the running one, and rejects further calls", async () => {
  const harness = new Harness();
  const accepted = Array.from({ length: 18 }, (_, i) => harness.subject.enqueue(i + 1));
  assert.deepEqual(accepted, [...Array<boolean>(17).fill(true), false]);
});

test("does not start while a snapshot is being installed", async () => {
  const harness = new Harness();
  let installed = (): void => {};
  void harness.rebuilds.run(() => new Promise<void>((resolve) => (installed = resolve)));
  harness.subject.enqueue(1);
  await turn();
  assert.equal(harness.backend.started, 0);
  installed();
  await turn();
  assert.equal(harness.backend.started, 1);
});

test("defragments at startup only if that frees the threshold, and otherwise logs the sizes", async () => {
  const harness = new Harness();
  await defragmentAtStart(0, harness.options());
  assert.deepEqual(harness.lines, []);
  await defragmentAtStart(6001, harness.options());
  assert.deepEqual([harness.backend.started, harness.lines], [0, ["Skipping defragmentation"]]);
  const done = defragmentAtStart(6000, harness.options());
  harness.backend.running[0]!.end();
  await done;
  assert.deepEqual(harness.lines.slice(1), ["defragmenting", "finished defragmenting directory"]);
});
