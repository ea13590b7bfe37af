/**
 * Compares leases between a real etcd and etcd-ts. Random grants, puts, deletes, revokes and queries with client-chosen
 * lease IDs must get the same responses. Both servers are occasionally killed and restarted on their data. Remaining
 * TTLs are compared with a tolerance. SEED=<n> replays a run.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  base64,
  chooseSeed,
  etcdBinaries,
  hangMs,
  isJsonList,
  Prng,
  until,
  type Json,
  type JsonObject,
} from "../support/index.js";
import { ServerPair, type RpcResult, type Side } from "./server-pair.js";

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" ? cache.reason : false;
const seed = chooseSeed();
/**
 * Maximum difference in remaining TTL, in seconds. On a busy machine the two servers process a grant at different
 * times.
 */
const ttlToleranceSeconds = hangMs / 1000;

/** Removes the Raft term, and sorts the attached keys, which may be returned in any order. */
const comparable = (message: JsonObject): JsonObject => {
  const { header, keys, ...rest } = message;
  const { raft_term: _, ...headerRest } = (header ?? {}) as JsonObject;
  const sorted = isJsonList(keys) ? { keys: (keys as string[]).toSorted() } : {};
  return { header: headerRest, ...rest, ...sorted };
};

const start = (): Promise<ServerPair> => ServerPair.start({ etcd: cache, seed, comparable });

/** Calls LeaseTimeToLive on both servers and asserts that the responses are equal, allowing a tolerance for the TTL. */
const timeToLive = async (both: ServerPair, request: JsonObject): Promise<RpcResult> => {
  const [etcd, ours] = await both.callEach("Lease", "LeaseTimeToLive", request);
  const [left, ourLeft] = [etcd, ours].map(({ messages }) => Number(messages[0]?.["TTL"]));
  assert.ok(
    Math.abs(left! - ourLeft!) <= ttlToleranceSeconds,
    both.failureMessage(`${left} s left on etcd, ${ourLeft} s on etcd-ts`),
  );
  assert.equal(left === -1, ourLeft === -1);
  const withoutTtl = ({ messages, ...rest }: RpcResult): unknown => ({
    ...rest,
    messages: [{ ...messages[0], TTL: "0" }],
  });
  assert.deepEqual(
    withoutTtl(ours),
    withoutTtl(etcd),
    both.failureMessage(`LeaseTimeToLive ${JSON.stringify(request)}`),
  );
  return etcd;
};

const ids = ["1", "2", "3", "7587862094604697347", "9223372036854775807", "-1", "-9223372036854775808", "4294967296"];

/** TTLs that are long and far apart, so that no lease expires and the expiry order is unambiguous. */
const ttls = ["3000", "4000", "5000", "6000", "9000000000", "9000000001", "9223372036854775807"];

const runRandomSteps = async (both: ServerPair, prng: Prng, steps: number): Promise<void> => {
  const pick = <T>(list: readonly T[]): T => list[prng.below(list.length)]!;
  // Some keys are long.
  const key = (): string => base64(`k${prng.below(12)}`.padEnd(prng.below(8) === 0 ? 1500 : 0, "x"));
  const lease = (): string => (prng.below(4) === 0 ? "0" : pick(ids));
  const put = (): JsonObject => ({ key: key(), value: base64(`v${prng.below(99)}`), lease: lease() });
  let restarted = false;
  for (let step = 0; step < steps; step++) {
    const roll = prng.below(100);
    if (step === Math.floor(steps / 3) || step === Math.floor((2 * steps) / 3)) {
      await Promise.all(both.sides.map((side) => side.restart()));
      restarted = true;
    } else if (roll < 20) await both.call("Lease", "LeaseGrant", { ID: pick(ids), TTL: pick(ttls) });
    else if (roll < 40) await both.call("KV", "Put", put());
    else if (roll < 45) {
      const keeping = { key: key(), value: base64("w"), ignore_lease: true };
      const { value: _, ...valueless } = put();
      await both.call("KV", "Put", prng.below(2) === 0 ? keeping : { ...valueless, ignore_value: true });
    } else if (roll < 52) {
      const ops = [{ request_put: put() }, { request_delete_range: { key: key() } }, { request_range: { key: key() } }];
      const compare = [{ key: key(), target: 4, result: prng.below(4), lease: pick(ids) }];
      await both.call("KV", "Txn", { compare, success: [pick(ops)], failure: [{ request_put: put() }] });
    } else if (roll < 57) await both.call("KV", "DeleteRange", { key: key(), range_end: base64("k3") });
    else if (roll < 65) await both.call("Lease", "LeaseRevoke", { ID: pick(ids) });
    else if (roll < 75) {
      // etcd-ts may renew several leases at the same instant, which leaves their order undefined. So send several only
      // after a restart, when the order is no longer compared.
      const requests = Array.from({ length: restarted ? 1 + prng.below(6) : 1 }, () => ({ ID: lease() }));
      await both.call("Lease", "LeaseKeepAlive", ...requests);
    } else if (roll < 88) await timeToLive(both, { ID: lease(), keys: prng.below(2) === 0 });
    else if (roll < 94) await both.call("KV", "Range", { key: base64("k"), range_end: base64("l") });
    else {
      const [etcd, ours] = await both.callEach("Lease", "LeaseLeases", {});
      const listed = ({ messages }: RpcResult): Json[] => (messages[0]?.["leases"] ?? []) as Json[];
      const order = (list: Json[]): Json[] =>
        restarted ? list.toSorted((a, b) => (text(a) < text(b) ? -1 : 1)) : list;
      assert.deepEqual(order(listed(ours)), order(listed(etcd)), both.failureMessage(`step ${step}`));
      assert.deepEqual(ours.messages[0]?.["header"], etcd.messages[0]?.["header"]);
    }
  }
  await both.call("Maintenance", "HashKV", {});
};

const text = (value: Json): string => JSON.stringify(value);

test("random lease and key operations get the same responses, before and after restarts", { skip }, async () => {
  const both = await start();
  try {
    await runRandomSteps(both, new Prng(seed), 1500);
  } finally {
    await both.stop();
  }
});

test("an expired lease deletes its keys and no others", { skip }, async () => {
  const both = await start();
  try {
    const startMs = performance.now();
    // The second lease expires after two seconds, so its keys are put in a single txn.
    for (const [id, TTL] of [
      ["12", "600"],
      ["11", "-5"],
    ] as const) {
      await both.call("Lease", "LeaseGrant", { ID: id, TTL });
      const puts = [9, 8, 7, 6, 5].map((i) => ({ request_put: { key: base64(`${id}-${i}`), lease: id } }));
      await both.call("KV", "Txn", { success: puts });
    }
    await both.call("KV", "Put", { key: base64("11-7") });
    const waitForExpiry = async (side: Side): Promise<number> => {
      await until(async () => {
        const { messages } = await side.call("KV", "Range", { key: base64("11-9") });
        return Number(messages[0]?.["count"] ?? 0) === 0;
      }, "the lease to expire");
      return performance.now() - startMs;
    };
    const [etcd, ours] = await Promise.all(both.sides.map(waitForExpiry));
    // Check only the minimum TTL. How much later the lease expires depends on the machine.
    for (const ms of [etcd!, ours!]) assert.ok(ms >= 2000, `etcd: ${etcd} ms, ours: ${ours} ms`);
    const { messages } = await both.call("KV", "Range", { key: base64("1"), range_end: base64("2") });
    assert.equal(messages[0]?.["count"], "6");
    await both.call("Lease", "LeaseKeepAlive", { ID: "11" });
  } finally {
    await both.stop();
  }
});

test("NOSPACE and CORRUPT alarms reject grants, and CORRUPT also rejects revokes", { skip }, async () => {
  const both = await start();
  try {
    await both.call("Lease", "LeaseGrant", { ID: "5", TTL: "100" });
    await both.call("Lease", "LeaseGrant", { ID: "6", TTL: "100" });
    const member = "1";
    const alarm = (action: number, type: number): Promise<RpcResult> =>
      both.call("Maintenance", "Alarm", { action, memberID: member, alarm: type });
    await alarm(1, 1);
    await both.call("Lease", "LeaseGrant", { ID: "7", TTL: "100" });
    await both.call("Lease", "LeaseRevoke", { ID: "5" });
    await alarm(2, 1);
    await alarm(1, 2);
    await both.call("Lease", "LeaseGrant", { ID: "7", TTL: "100" });
    const { status, text: message } = await both.call("Lease", "LeaseRevoke", { ID: "6" });
    assert.deepEqual([status, message], [15, "etcdserver: corrupt cluster"]);
    await both.call("Lease", "LeaseKeepAlive", { ID: "6" }, { ID: "5" });
    await timeToLive(both, { ID: "6" });
    await alarm(2, 2);
    await both.call("Lease", "LeaseRevoke", { ID: "6" });
  } finally {
    await both.stop();
  }
});
