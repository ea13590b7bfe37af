import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { silentLogger } from "../../platform/base/index.js";
import { ErrTimeout, type EtcdError } from "../../proto/errors/index.js";
import { SnapshotFreshness, snapshotFreshnessRequest } from "../../proto/index.js";
import type { EtcdServer } from "../../server/index.js";
import { SnapshotCatchUp } from "./snapshot-catch-up.js";

/** Prepares a snapshot on a member that has a quorum, and whose wait for the read index ends later with `outcome`. */
async function prepare(outcome: EtcdError | null, steps: string[]): Promise<SnapshotFreshness> {
  const linearizable = async (done: (error: EtcdError | null) => void): Promise<void> => {
    await setImmediate();
    steps.push("waited");
    done(outcome);
  };
  const core = {
    withdrawal: { health: { state: "serving" } },
    requests: { reads: { confirm: (done: (hasQuorum: boolean) => void) => done(true) } },
    cluster: { barriers: { linearizable } },
  };
  // A member that is in service needs no other parts.
  const catchUp = new SnapshotCatchUp({ core } as unknown as EtcdServer, snapshotFreshnessRequest, silentLogger);
  return catchUp.prepare(async () => void steps.push("flushed"));
}

test("a member flushes its database for a snapshot only once it has applied every acknowledged write", async () => {
  const steps: string[] = [];
  assert.equal(await prepare(null, steps), SnapshotFreshness.Current);
  assert.deepEqual(steps, ["waited", "flushed"]);
  await assert.rejects(prepare(new ErrTimeout(), []), /has not caught up with the cluster/);
});
