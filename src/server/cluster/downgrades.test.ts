/**
 * Tests the order in which downgrade calls are validated and what completes them, with a fake Raft log and apply
 * thread.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger, type Logger } from "../../platform/base/index.js";
import { ErrTimeout, type EtcdError } from "../../proto/errors/index.js";
import { decodeDowngradeInfoSetRequest } from "../../proto/index.js";
import type { BarrierDone, Barriers } from "../requests/barriers.js";
import { ClusterView } from "./cluster-view.js";
import { Downgrades } from "./downgrades.js";

const [validate, enable, cancel] = [0, 1, 2];

class Harness {
  now = 0;
  readonly view: ClusterView;
  /** The response to each call, in order. */
  readonly responses: string[] = [];
  readonly proposed: string[] = [];
  readonly warnings: string[] = [];
  readonly #barriers: BarrierDone[] = [];
  readonly subject: Downgrades;

  constructor(clusterVersion: string | null = "3.7.0", targetVersion = "") {
    const downgrade = { enabled: targetVersion !== "", targetVersion };
    this.view = new ClusterView(1n, { members: [], removedMembers: [], clusterVersion, downgrade });
    const warn: Logger["warn"] = (message, fields) =>
      void this.warnings.push(`${message}: ${String(fields?.["error"])}`);
    this.subject = new Downgrades({
      view: this.view,
      barriers: { linearizable: (done: BarrierDone) => void this.#barriers.push(done) } as Barriers,
      timeoutMs: 7000,
      nowMs: () => this.now,
      logger: { ...silentLogger, warn },
      requests: {
        proposeInternal: (field, message) => {
          const { enabled, ver } = decodeDowngradeInfoSetRequest(message);
          this.proposed.push(`${field} ${enabled} ${ver}`);
        },
      },
    });
  }

  sendRequest(action: number, version = ""): void {
    this.subject.request(action, version, (result) =>
      this.responses.push("error" in result ? result.error.message : result.version),
    );
  }

  /** Completes the pending linearizable barriers, successfully or with an error. */
  passBarriers(error: EtcdError | null = null): void {
    for (const done of this.#barriers.splice(0)) done(error);
  }

  /** Makes one call on a member that is up to date, and returns the response. */
  call(action: number, version = ""): string | undefined {
    this.sendRequest(action, version);
    this.passBarriers();
    return this.responses.pop();
  }
}

const badFormat = "etcdserver: wrong downgrade target version format";
const badTarget = "etcdserver: invalid downgrade target version";
const inProcess = "etcdserver: cluster has a downgrade job in progress";
const timedOut = "etcdserver: request timed out";

test("validates the target's format, then the cluster version, then the allowed target, then a downgrade in progress", () => {
  const withoutVersion = new Harness(null);
  assert.equal(withoutVersion.call(validate, "3.x"), badFormat);
  assert.equal(withoutVersion.call(validate, "3.6"), "etcdserver: cluster version not found during downgrade");
  const harness = new Harness("3.7.0", "3.6.0");
  assert.equal(harness.call(validate, "3.5"), badTarget);
  assert.equal(harness.call(validate, "3.6"), inProcess);
  assert.equal(new Harness().call(validate, "3.6.9"), "3.7");
  assert.equal(new Harness().call(3, "3.6"), "etcdserver: unknown method");
});

test("validates nothing until the linearizable read completes", () => {
  const harness = new Harness();
  harness.sendRequest(validate, "3.6");
  harness.sendRequest(enable, "3.6");
  harness.sendRequest(cancel);
  assert.deepEqual(harness.responses, []);
  // A client of another member has enabled a downgrade in the meantime.
  harness.view.downgrade = { enabled: true, targetVersion: "3.6.0" };
  harness.passBarriers();
  assert.deepEqual(harness.responses, [inProcess, inProcess]);
  assert.deepEqual(harness.proposed, ["1302 false "]);
});

test("a timed-out linearizable read fails the call, except for a cancel, which succeeds and logs the error", () => {
  const harness = new Harness("3.7.0", "3.6.0");
  for (const [action, version] of [
    [validate, "3.6"],
    [enable, "3.6"],
    [cancel, ""],
  ] as const)
    harness.sendRequest(action, version);
  harness.passBarriers(new ErrTimeout());
  assert.deepEqual(harness.responses, [timedOut, timedOut, "3.7"]);
  assert.deepEqual(harness.proposed, []);
  assert.deepEqual(harness.warnings, [
    `reject downgrade request: ${timedOut}`,
    `failed to cancel downgrade: ${timedOut}`,
  ]);
});

test("logs a rejected enable and a cancel without a downgrade, but not a rejected validate", () => {
  const harness = new Harness();
  assert.equal(harness.call(validate, "3"), badFormat);
  assert.equal(harness.call(enable, "3"), badFormat);
  assert.equal(harness.call(enable, "3.5"), badTarget);
  assert.equal(harness.call(cancel), "3.7");
  assert.deepEqual(harness.warnings, [
    `reject downgrade request: ${badFormat}`,
    `reject downgrade request: ${badTarget}`,
    "failed to cancel downgrade: etcdserver: no inflight downgrade job",
  ]);
});

test("enable and cancel respond once applied, or time out", () => {
  const harness = new Harness();
  harness.sendRequest(enable, "3.6.2");
  harness.passBarriers();
  assert.deepEqual([harness.proposed, harness.responses], [["1302 true 3.6.0"], []]);
  harness.subject.applied({ enabled: false, targetVersion: "" });
  assert.deepEqual(harness.responses, [], "the end of another downgrade");
  harness.subject.applied({ enabled: true, targetVersion: "3.6.0" });
  assert.deepEqual(harness.responses, ["3.7"]);
  harness.view.downgrade = { enabled: true, targetVersion: "3.6.0" };
  harness.view.version = "3.6.0";
  harness.now = 1000;
  harness.sendRequest(cancel);
  harness.passBarriers();
  harness.now = 7999;
  harness.subject.tick();
  assert.equal(harness.responses.length, 1);
  harness.now = 8000;
  harness.subject.tick();
  assert.deepEqual(harness.responses, ["3.7", "3.6"]);
  assert.deepEqual(harness.warnings, [`failed to cancel downgrade: ${timedOut}`]);
  harness.subject.applied({ enabled: false, targetVersion: "" });
  assert.equal(harness.responses.length, 2, "no caller is waiting anymore");
});
