import assert from "node:assert/strict";
import { test } from "node:test";
import { ceilingOf, costsOf } from "./ceiling.js";

const thread = (pid: number, id: number, name: string, us: number): Parameters<typeof costsOf>[0]["threads"][0] => ({
  pid,
  id,
  name,
  cpuNs: us * 1e6,
});

test("the busiest thread or the busiest member limits the estimate", () => {
  const leader = [thread(1, 1, "etcd", 4), thread(1, 2, "apply", 3), thread(1, 3, "etcd", 1), thread(1, 4, "etcd", 2)];
  const follower = [thread(5, 5, "etcd", 1), thread(5, 6, "apply", 5), thread(5, 7, "node", 6)];
  const costs = costsOf({ threads: [...leader, ...follower], completed: 1000 });
  assert.deepEqual(Object.fromEntries(costs.threads), { main: 4, apply: 5, "libuv pool": 3 });
  assert.deepEqual(
    [1, 8, 32].map((cores) => ceilingOf(costs, cores)),
    [1e6 / 12, 200_000, 200_000],
  );
});
