/** Tests auto-compaction on a manual clock against etcd's schedule. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger, type Logger } from "../../platform/base/index.js";
import type { AutoCompactionRule } from "../../platform/config/index.js";
import { ErrTooManyRequests, type EtcdError } from "../../proto/errors/index.js";
import { decodeCompactionRequest } from "../../proto/index.js";
import { AutoCompaction } from "./auto-compaction.js";

const minute = 60_000;
const hour = 60 * minute;

/** An `AutoCompaction` that is ticked every second while the revision grows by one per second. */
class Harness {
  readonly proposed: { atMs: number; revision: number }[] = [];
  readonly lines: string[] = [];
  /** Log messages together with their fields. */
  readonly linesWithFields: (readonly [message: string, fields: unknown])[] = [];
  now = 0;
  revision = 1;
  compactRevision = -1;
  isLeader = true;
  isCorrupt = false;
  applies = true;
  proposeError: EtcdError | null = null;
  readonly auto: AutoCompaction;

  constructor(rule: AutoCompactionRule) {
    const line = (message: string, fields?: unknown): void => {
      this.lines.push(message);
      this.linesWithFields.push([message, fields]);
    };
    const logger: Logger = { ...silentLogger, info: line, warn: line };
    const requests = { propose: (_field: number, message: Uint8Array) => this.#propose(message), flush: () => {} };
    this.auto = new AutoCompaction({ rule, timeoutMs: 7000, logger, requests });
    this.#tick();
  }

  #propose(message: Uint8Array): EtcdError | null {
    if (this.proposeError !== null) return this.proposeError;
    const { revision } = decodeCompactionRequest(message, 0, message.length);
    this.proposed.push({ atMs: this.now, revision: Number(revision) });
    if (this.applies) this.compactRevision = Number(revision);
    return null;
  }

  #tick(): void {
    this.auto.tick(this.now, this);
  }

  advance(ms: number): void {
    for (const end = this.now + ms; this.now < end;) {
      this.now += 1000;
      this.revision++;
      this.#tick();
    }
  }

  get times(): number[] {
    return this.proposed.map(({ atMs }) => atMs);
  }
}

// The target lags by one step more than the retention, which is 1.1 hours once the member has run that long.
test("periodic, 1h retention: compacts hourly to the revision of an hour ago, starting after the first hour", () => {
  const harness = new Harness({ mode: "periodic", retention: hour });
  harness.advance(hour - 1000);
  assert.deepEqual(harness.proposed, []);
  harness.advance(3 * hour);
  assert.deepEqual(harness.times, [hour, 2 * hour, 3 * hour]);
  assert.deepEqual(
    harness.proposed.map(({ revision }) => revision),
    [1, 3241, 6841],
  );
});

test("periodic, 24h retention: compacts hourly to the revision of a day ago, starting after the first day", () => {
  const harness = new Harness({ mode: "periodic", retention: 24 * hour });
  harness.advance(26 * hour + minute);
  assert.deepEqual(harness.times, [24 * hour, 25 * hour, 26 * hour]);
  assert.deepEqual(
    harness.proposed.map(({ revision }) => revision),
    [1, 3241, 6841],
  );
});

test("periodic, 5m retention: compacts every five minutes", () => {
  const harness = new Harness({ mode: "periodic", retention: 5 * minute });
  harness.advance(15 * minute);
  assert.deepEqual(harness.times, [5 * minute, 10 * minute, 15 * minute]);
});

test("does not compact on a follower, or twice to the same revision", () => {
  const harness = new Harness({ mode: "periodic", retention: 5 * minute });
  harness.isLeader = false;
  harness.advance(10 * minute);
  assert.deepEqual(harness.proposed, []);
  harness.isLeader = true;
  harness.advance(30_000);
  assert.deepEqual(harness.times, [10 * minute + 30_000]);
  // The revision stays the same for several retention periods.
  const idle = new Harness({ mode: "periodic", retention: 5 * minute });
  for (let i = 0; i < 900; i++) {
    idle.revision = 0;
    idle.advance(1000);
  }
  assert.equal(idle.proposed.length, 1);
});

test("retries a failed compaction at the next sampling time", () => {
  const harness = new Harness({ mode: "periodic", retention: 5 * minute });
  harness.proposeError = new ErrTooManyRequests();
  harness.advance(5 * minute);
  assert.equal(harness.lines.at(-1), "failed auto periodic compaction");
  harness.proposeError = null;
  harness.advance(30_000);
  assert.deepEqual(harness.times, [5 * minute + 30_000]);
  harness.applies = false;
  harness.advance(5 * minute + 7000);
  assert.equal(harness.lines.at(-1), "failed auto periodic compaction");
  harness.applies = true;
  harness.advance(30_000);
  assert.equal(harness.lines.at(-1), "completed auto periodic compaction");
});

test("revision mode: compacts every five minutes to the current revision minus the retention", () => {
  const harness = new Harness({ mode: "revision", retention: 500 });
  harness.advance(15 * minute);
  // At five minutes, the revision is still below the retention.
  assert.deepEqual(harness.proposed, [
    { atMs: 10 * minute, revision: 101 },
    { atMs: 15 * minute, revision: 401 },
  ]);
});

test("logs the same messages and fields as etcd", () => {
  const harness = new Harness({ mode: "periodic", retention: 90 * minute });
  harness.advance(90 * minute);
  const fields = { revision: 1, "compact-period": "1h30m0s" };
  assert.deepEqual(harness.linesWithFields, [
    ["starting auto periodic compaction", fields],
    ["completed auto periodic compaction", { ...fields, took: "0s" }],
  ]);
  const slow = new Harness({ mode: "periodic", retention: 5 * minute });
  slow.applies = false;
  slow.advance(5 * minute + 7000);
  const failure = { "retry-interval": "30s", error: "etcdserver: request timed out" };
  assert.deepEqual(slow.linesWithFields[1], [
    "failed auto periodic compaction",
    { revision: 1, "compact-period": "5m0s", ...failure },
  ]);
  const byRevision = new Harness({ mode: "revision", retention: 100 });
  byRevision.proposeError = new ErrTooManyRequests();
  byRevision.advance(5 * minute);
  const revisionFields = { revision: 201, "revision-compaction-retention": 100 };
  const failureFields = { ...revisionFields, "retry-interval": "5m0s", error: "etcdserver: too many requests" };
  assert.deepEqual(byRevision.linesWithFields, [
    ["starting auto revision compaction", revisionFields],
    ["failed auto revision compaction", failureFields],
  ]);
  byRevision.proposeError = null;
  byRevision.advance(5 * minute);
  assert.deepEqual(byRevision.linesWithFields.at(-1), [
    "completed auto revision compaction",
    { revision: 501, "revision-compaction-retention": 100, took: "0s" },
  ]);
});

test("logs a failure instead of proposing while the cluster is corrupt", () => {
  const harness = new Harness({ mode: "periodic", retention: 5 * minute });
  harness.isCorrupt = true;
  harness.advance(5 * minute);
  const failure = { "retry-interval": "30s", error: "etcdserver: corrupt cluster" };
  assert.deepEqual(harness.linesWithFields.at(-1), [
    "failed auto periodic compaction",
    { revision: 1, "compact-period": "5m0s", ...failure },
  ]);
  assert.deepEqual(harness.proposed, []);
  harness.isCorrupt = false;
  harness.advance(30_000);
  assert.deepEqual(harness.times, [5 * minute + 30_000]);
});

test("completes without proposing if the revision is already compacted", () => {
  const harness = new Harness({ mode: "revision", retention: 100 });
  harness.compactRevision = 250;
  harness.advance(5 * minute);
  assert.deepEqual(harness.proposed, []);
  assert.equal(harness.lines.at(-1), "completed auto revision compaction");
  harness.advance(5 * minute);
  assert.deepEqual(harness.proposed, [{ atMs: 10 * minute, revision: 501 }]);
});
