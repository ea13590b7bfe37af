import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import {
  GatewayPool,
  gatewayThreadsMax,
  type PooledThread,
  reviewIntervalMs,
  type ThreadState,
} from "./gateway-pool.js";

class FakeThread implements PooledThread {
  state: ThreadState = "stopped";
  isInspected = false;
  clients = 0;
  utilization = 0;
  polls = 0;
  starts = 0;
  canStart = true;

  pollUtilization(): number {
    this.polls++;
    return this.utilization;
  }
  async open(): Promise<void> {
    if (this.state === "stopped") this.starts++;
    if (!this.canStart) throw new Error("EAGAIN");
    this.state = "open";
  }
  drain(): void {
    this.state = "draining";
  }
  async stop(): Promise<void> {
    this.state = "stopped";
  }
}

/** Returns a pool whose first thread is busy, but gets little CPU time. `statesAfter` advances the time. */
function busyPool(t: TestContext) {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const first = Object.assign(new FakeThread(), { utilization: 0.1, clients: 100 });
  const threads = [new FakeThread(), new FakeThread(), new FakeThread()] as const;
  const pool = new GatewayPool(first, threads, silentLogger);
  const statesAfter = async (ms: number): Promise<string> => {
    for (let i = 0; i < ms / reviewIntervalMs; i++) {
      if (first.utilization > 0) pool.wake();
      t.mock.timers.tick(reviewIntervalMs);
      await Promise.resolve();
    }
    return threads.map(({ state }) => state).join(" ");
  };
  return { pool, first, threads, statesAfter };
}

test("grows with the load, and ends a thread once the load has passed and its clients have left", async (t) => {
  const { first, threads, statesAfter } = busyPool(t);
  assert.equal(await statesAfter(1000), "open stopped stopped");
  Object.assign(threads[0], { utilization: 1, clients: 1 });
  assert.equal(await statesAfter(1000), "open open open");
  first.utilization = threads[0].utilization = 0;
  assert.equal(await statesAfter(9000), "open open open");
  assert.equal(await statesAfter(60_000), "draining stopped stopped");
  first.utilization = 0.1;
  assert.equal(await statesAfter(1000), "open stopped stopped");
  assert.equal(threads[0].starts, 1);
  first.utilization = threads[0].clients = 0;
  threads[0].isInspected = true;
  assert.equal(await statesAfter(11_000), "draining stopped stopped");
  threads[0].isInspected = false;
  assert.equal(await statesAfter(1000), "stopped stopped stopped");
  first.polls = 0;
  await statesAfter(1000);
  assert.equal(first.polls, 0, "an idle pool has no timer");
});

test("starts no thread that would have no client", async (t) => {
  const { first, statesAfter } = busyPool(t);
  first.clients = 1;
  assert.equal(await statesAfter(1000), "stopped stopped stopped");
});

test("waits a minute after a thread has failed to start, and starts none once it is closed", async (t) => {
  const { pool, threads, statesAfter } = busyPool(t);
  threads[0].canStart = false;
  await statesAfter(59_000);
  assert.equal(threads[0].starts, 1);
  threads[0].canStart = true;
  assert.equal(await statesAfter(2000), "open stopped stopped");
  await pool.close();
  assert.equal(await statesAfter(1000), "stopped stopped stopped");
});

test("the number of further threads follows the cores, and respects the limits of the process", () => {
  const large = { cores: 16, descriptors: Infinity, memoryBytes: Infinity, addressSpaceBytes: Infinity };
  assert.deepEqual(
    [1, 2, 3, 4, 8, 16, 64].map((cores) => gatewayThreadsMax({ ...large, cores })),
    [0, 0, 0, 1, 3, 7, 7],
  );
  assert.equal(gatewayThreadsMax({ ...large, descriptors: 1024 }), 0);
  assert.equal(gatewayThreadsMax({ ...large, memoryBytes: 1 << 30 }), 1);
  assert.equal(gatewayThreadsMax({ ...large, addressSpaceBytes: 2 ** 32 }), 0);
});
