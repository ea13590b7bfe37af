/** Tests `LeaseClock` on a manual clock: expiry order, renewals, leadership changes, and spreading at promotion. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import { LeaseClock, Renewal } from "./index.js";

class ClockHarness {
  now = 1_000;
  readonly clock: LeaseClock;

  constructor(checkpointIntervalMs = Infinity) {
    this.clock = new LeaseClock(() => this.now, 1, checkpointIntervalMs);
  }

  expired(max = Infinity): number[] {
    const ids: number[] = [];
    this.clock.takeExpired(max, (low) => void ids.push(low));
    return ids;
  }
  /** Returns the remaining time rounded to milliseconds, because the clock offsets timestamps by microseconds. */
  remaining(low: number, high = 0): number {
    return Math.round(this.clock.remainingMs(low, high));
  }
  listed(): number[] {
    const { ids, ends } = this.clock.all();
    return [...ends.keys()].sort((a, b) => ends[a]! - ends[b]!).map((at) => ids[2 * at]!);
  }
}

test("leases expire in order, and not early", () => {
  const time = new ClockHarness();
  time.clock.promote(0);
  for (const ttl of [5, 3, 9, 3]) time.clock.granted(ttl * 10 + time.clock.count, 0, ttl, 0);
  assert.deepEqual(time.listed(), [31, 33, 50, 92]);
  time.now += 2999;
  assert.deepEqual(time.expired(), []);
  time.now += 2;
  assert.deepEqual(time.expired(), [31, 33]);
  time.now += 10_000;
  assert.deepEqual(new Set(time.expired()), new Set([31, 33, 50, 92]), "unapplied revokes are retried");
});

test("a renewal restarts the TTL, and a revoked lease is unknown", () => {
  const time = new ClockHarness();
  time.clock.promote(0);
  time.clock.granted(1, 7, 10, 0);
  time.now += 9_000;
  assert.equal(time.remaining(1, 7), 1000);
  assert.equal(time.clock.renew(1, 7), Renewal.Renewed);
  assert.equal(time.remaining(1, 7), 10_000);
  assert.equal(time.clock.renewedCount, 1);
  assert.equal(time.clock.renew(1, 8), Renewal.Unknown);
  assert.equal(time.clock.revoked(1, 7), false);
  assert.equal(time.clock.renew(1, 7), Renewal.Unknown);
  assert.ok(Number.isNaN(time.clock.remainingMs(1, 7)));
  time.now += 1e6;
  assert.deepEqual(time.expired(), []);
});

test("renews an overdue lease, but not one whose revoke is in flight", () => {
  const time = new ClockHarness();
  time.clock.promote(0);
  time.clock.granted(1, 0, 2, 0);
  time.now += 5_000;
  assert.equal(time.clock.renew(1, 0), Renewal.Renewed);
  time.now += 5_000;
  assert.deepEqual(time.expired(), [1]);
  assert.equal(time.clock.renew(1, 0), Renewal.Ending);
  assert.equal(time.clock.revoked(1, 0), true);
});

test("limits the number of revokes in flight, but always allows retries", () => {
  const time = new ClockHarness();
  time.clock.promote(0);
  for (let i = 1; i <= 10; i++) time.clock.granted(i, 0, 2, 0);
  time.now += 2_001;
  assert.deepEqual(time.expired(4), [1, 2, 3, 4]);
  assert.deepEqual(time.expired(4), []);
  time.clock.revoked(2, 0);
  assert.deepEqual(time.expired(4), [5]);
  time.now += 2_999;
  assert.deepEqual(time.expired(4), []);
  time.now += 1;
  assert.deepEqual(new Set(time.expired(4)), new Set([1, 3, 4, 5]));
});

test("no lease expires on a non-leader, and a new leader restarts each with its full TTL plus the extension", () => {
  const time = new ClockHarness();
  time.clock.granted(1, 0, 10, 0);
  time.clock.granted(2, 0, 10, 4);
  time.now += 100_000;
  assert.deepEqual(time.expired(), []);
  assert.equal(time.clock.renew(1, 0), Renewal.Ending);
  assert.equal(time.remaining(1, 0), Infinity);
  time.clock.promote(1000);
  assert.equal(time.remaining(1, 0), 11_000);
  assert.equal(time.remaining(2, 0), 5_000, "the checkpointed remaining TTL");
  time.now += 5_001;
  assert.deepEqual(time.expired(), [2]);
  time.clock.demote();
  time.now += 100_000;
  assert.deepEqual(time.expired(), []);
  time.clock.promote(0);
  assert.equal(time.clock.revokingCount, 0);
  assert.equal(time.remaining(2, 0), 4_000);
});

test("a previous leader's grant that is applied after promotion gets the rest of the extension", () => {
  const time = new ClockHarness();
  time.clock.promote(1000);
  time.now += 300;
  time.clock.granted(1, 0, 10, 0, true);
  assert.equal(time.remaining(1, 0), 10_700);
  time.now += 1000;
  time.clock.granted(2, 0, 10, 0, true);
  assert.equal(time.remaining(2, 0), 10_000, "the previous leader has stepped down");
});

test("a renewal ends the grace period of a promotion, and keeps the extension", () => {
  const time = new ClockHarness();
  time.clock.granted(1, 0, 10, 0);
  time.clock.promote(1000, 2000);
  assert.equal(time.remaining(1, 0), 13_000);
  time.clock.renew(1, 0);
  assert.equal(time.remaining(1, 0), 11_000);
});

test("a previous leader's grant or checkpoint that is applied after promotion gets the grace period", () => {
  const time = new ClockHarness();
  time.clock.promote(1000, 2000);
  time.clock.granted(1, 0, 10, 0, true);
  assert.equal(time.remaining(1, 0), 13_000);
  time.clock.checkpointed(1, 0, 5, true);
  assert.equal(time.remaining(1, 0), 8000);
});

test("a renewal on a new leader does not undercut what the previous leader may still promise", () => {
  const time = new ClockHarness();
  time.clock.granted(1, 0, 10, 0);
  time.clock.promote(1000);
  time.clock.granted(2, 0, 10, 0);
  time.now += 400;
  assert.equal(time.clock.renew(1, 0), Renewal.Renewed);
  assert.equal(time.remaining(1, 0), 10_600);
  assert.equal(time.clock.renew(2, 0), Renewal.Renewed);
  assert.equal(time.remaining(2, 0), 10_000, "the previous leader does not know this lease");
  time.now += 700;
  assert.equal(time.clock.renew(1, 0), Renewal.Renewed);
  assert.equal(time.remaining(1, 0), 10_000, "the previous leader has stepped down");
});

test("a new leader spreads the expiry of many leases to about 750 per second", () => {
  const time = new ClockHarness();
  for (let i = 1; i <= 5000; i++) time.clock.granted(i, 0, 10, 0);
  time.clock.promote(1000);
  const perSecond: number[] = [];
  time.now += 11_000;
  for (let second = 0; time.clock.count > 0 && second < 20; second++, time.now += 1000) {
    const ids = time.expired();
    perSecond.push(ids.length);
    for (const id of ids) time.clock.revoked(id, 0);
  }
  assert.equal(
    perSecond.reduce((sum, n) => sum + n, 0),
    5000,
  );
  assert.ok(Math.max(...perSecond) <= 1600, `${perSecond}`);
  assert.ok(perSecond.filter((n) => n > 0).length >= 7, `${perSecond}`);
});

test("spreading keeps the order of expiry, and postpones a lease only as far as the rate requires", () => {
  const time = new ClockHarness();
  // The second crowd is due while the first is still expiring. The leases with other TTLs are far from both.
  const ttls = [60, 5, ...Array.from({ length: 4500 }, (_, i) => (i % 3 === 0 ? 11 : 10))];
  for (const [i, ttl] of ttls.entries()) time.clock.granted(i + 1, 0, ttl, 0);
  time.clock.promote(1000);
  const order = time.listed();
  const [orderedTtls, ends] = [order.map((id) => ttls[id - 1]!), order.map((id) => time.remaining(id))];
  assert.deepEqual(
    orderedTtls,
    ttls.toSorted((a, b) => a - b),
  );
  assert.ok(
    ends.every((end, i) => end >= 1000 + 1000 * orderedTtls[i]!),
    "no lease expires early",
  );
  assert.ok(
    ends.slice(750).every((end, i) => end - ends[i]! >= 999),
    "at most 750 leases expire in a second",
  );
  assert.deepEqual([ends[0], ends[1], ends.at(-1)], [6000, 11_000, 61_000]);
  assert.ok(ends.at(-2)! <= 11_000 + (1000 * 4500) / 750, `${ends.at(-2)}`);
  time.now += 61_001;
  assert.deepEqual(time.expired(), order);
});

test("does not spread the expiry of fewer than 1,000 leases", () => {
  const time = new ClockHarness();
  for (let i = 1; i < 1000; i++) time.clock.granted(i, 0, 10, 0);
  time.clock.promote(0);
  time.now += 10_001;
  assert.equal(time.expired().length, 999);
});

/** Takes the due checkpoints and returns them as [lease ID, remaining TTL]. */
const checkpoints = (clock: LeaseClock, countMax = 1000): [number, number][] => {
  const due: [number, number][] = [];
  clock.takeCheckpoints(countMax, (low, _high, remainingTtl) => void due.push([low, remainingTtl]));
  return due;
};

test("checkpoints a lease once per interval while more than an interval remains", () => {
  const time = new ClockHarness(300_000);
  time.clock.granted(1, 0, 1000, 0);
  time.clock.promote(0);
  time.clock.granted(2, 0, 300, 0);
  time.clock.granted(3, 0, 301, 0);
  time.now += 299_999;
  assert.deepEqual(checkpoints(time.clock), []);
  time.now += 2;
  assert.deepEqual(checkpoints(time.clock), [
    [1, 700],
    [3, 1],
  ]);
  assert.equal(time.clock.checkpointsInFlight, 2);
  assert.deepEqual(checkpoints(time.clock), []);
  time.clock.checkpointed(1, 0, 700);
  time.clock.checkpointed(3, 0, 1);
  assert.equal(time.clock.checkpointsInFlight, 0);
  time.now += 300_001;
  assert.deepEqual(checkpoints(time.clock), [[1, 400]]);
  time.clock.checkpointed(1, 0, 400);
  time.now += 300_001;
  assert.deepEqual(checkpoints(time.clock), [[1, 100]]);
  time.clock.checkpointed(1, 0, 100);
  time.now += 300_001;
  assert.deepEqual(checkpoints(time.clock), [], "the lease has expired");
  assert.deepEqual(time.expired(), [2, 3, 1]);
});

test("retries a lost checkpoint, and postpones one for a lease with its full TTL by an interval", () => {
  const time = new ClockHarness(2000);
  time.clock.promote(0);
  time.clock.granted(1, 0, 100, 0);
  time.now += 2001;
  assert.deepEqual(checkpoints(time.clock), [[1, 98]]);
  time.now += 2001;
  assert.deepEqual(checkpoints(time.clock), [[1, 96]]);
  time.clock.granted(2, 0, 100, 0);
  time.now += 2001;
  assert.equal(time.clock.renew(2, 0), Renewal.Renewed);
  assert.deepEqual(checkpoints(time.clock), [[1, 94]]);
  time.now += 2001;
  assert.deepEqual(checkpoints(time.clock), [
    [2, 98],
    [1, 92],
  ]);
});

test("takes checkpoints in limited batches, and none on a non-leader or with the feature disabled", () => {
  const [time, off] = [new ClockHarness(10_000), new ClockHarness()];
  for (const { clock } of [time, off]) {
    for (let i = 1; i <= 2500; i++) clock.granted(i, 0, 100, 0);
    clock.promote(0);
  }
  time.now += 10_001;
  off.now += 10_000_000;
  assert.deepEqual(
    [1, 2, 3, 4].map(() => checkpoints(time.clock).length),
    [1000, 1000, 500, 0],
  );
  time.now += 10_001;
  time.clock.demote();
  assert.deepEqual(checkpoints(time.clock), []);
  assert.equal(time.clock.checkpointsInFlight, 0);
  assert.deepEqual(checkpoints(off.clock), []);
});

test("a renewal waits until an applied or in-flight checkpoint has been cleared", () => {
  const time = new ClockHarness(2000);
  time.clock.promote(0);
  time.clock.granted(1, 0, 100, 0);
  time.now += 2001;
  checkpoints(time.clock);
  assert.equal(time.clock.renew(1, 0), Renewal.Checkpointed, "the checkpoint may already be in the Raft log");
  assert.equal(time.clock.beginClear(1, 0), true);
  assert.equal(time.clock.beginClear(1, 0), false, "the clear is already pending");
  time.clock.checkpointed(1, 0, 98);
  assert.equal(time.clock.renew(1, 0), Renewal.Checkpointed);
  assert.equal(time.clock.beginClear(1, 0), false);
  time.now += 3000;
  const late: number[] = [];
  time.clock.takeLateClears(10, (low) => void late.push(low));
  time.clock.takeLateClears(10, (low) => void late.push(low));
  assert.deepEqual(late, [1], "a possibly lost clear is retried once every three seconds");
  time.clock.checkpointed(1, 0, 0);
  assert.equal(time.clock.renew(1, 0), Renewal.Renewed);
  assert.equal(time.remaining(1, 0), 100_000);
  time.now += 3000;
  time.clock.takeLateClears(10, () => assert.fail());
});

test("no checkpoint is taken until a clear and its retry have been applied", () => {
  const time = new ClockHarness(2000);
  time.clock.promote(0);
  time.clock.granted(1, 0, 100, 90);
  time.clock.beginClear(1, 0);
  time.now += 3000;
  time.clock.takeLateClears(10, () => {});
  for (const expected of [0, 0, 1]) {
    assert.equal(checkpoints(time.clock).length, expected);
    time.clock.checkpointed(1, 0, 0);
    time.now += 2001;
  }
});

test("a new leader uses the checkpointed TTL, even if the checkpoint is applied after promotion", () => {
  const time = new ClockHarness();
  time.clock.granted(1, 0, 100, 30);
  time.clock.granted(2, 0, 100, 30);
  time.clock.granted(3, 0, 100, 0);
  time.clock.promote(1000);
  assert.equal(time.remaining(1, 0), 31_000);
  time.now += 500;
  time.clock.checkpointed(2, 0, 0, true);
  assert.equal(time.remaining(2, 0), 100_500, "a previous leader renewed it");
  time.clock.checkpointed(3, 0, 20, true);
  assert.equal(time.remaining(3, 0), 20_500);
  // Even with checkpoints disabled, a renewal restores the full TTL, both on the clock and in the Raft log.
  assert.equal(time.clock.renew(1, 0), Renewal.Checkpointed);
  assert.equal(time.clock.beginClear(1, 0), true);
  time.clock.checkpointed(1, 0, 0);
  assert.equal(time.clock.renew(1, 0), Renewal.Renewed);
  assert.equal(
    time.remaining(1, 0),
    100_500,
    "the extension is kept, because the client may still renew on the previous leader",
  );
});

test("checkpoints do not cancel a pending revoke, and a reused slot keeps no old state", () => {
  const time = new ClockHarness(2000);
  time.clock.promote(0);
  time.clock.granted(1, 0, 3, 0);
  time.now += 2001;
  assert.deepEqual(checkpoints(time.clock), [[1, 1]]);
  time.now += 1000;
  assert.deepEqual(time.expired(), [1]);
  time.clock.checkpointed(1, 0, 1);
  time.clock.checkpointed(1, 0, 0);
  assert.deepEqual(time.expired(), []);
  assert.equal(time.clock.renew(1, 0), Renewal.Ending);
  time.clock.revoked(1, 0);
  time.clock.granted(2, 0, 100, 0);
  assert.equal(time.clock.renew(2, 0), Renewal.Renewed);
});

test("random grants, renewals and revokes match a simple model", () => {
  const prng = new SeededPrng(chooseSeed(99));
  const below = (n: number): number => prng.uint32() % n;
  const time = new ClockHarness();
  time.clock.promote(0);
  const model = new Map<number, { ttl: number; due: number }>();
  for (let step = 0; step < 20_000; step++) {
    time.now += below(200);
    const id = 1 + below(300);
    const known = model.get(id);
    if (below(3) > 0) {
      const expired = time.expired();
      const expected = [...model].filter(([, { due }]) => due <= time.now).map(([key]) => key);
      assert.deepEqual(new Set(expired), new Set(expected));
      for (const key of expired) {
        assert.equal(time.clock.revoked(key, 0), true);
        model.delete(key);
      }
    } else if (known === undefined) {
      const ttl = 1 + below(60);
      time.clock.granted(id, 0, ttl, 0);
      model.set(id, { ttl, due: time.now + time.clock.remainingMs(id, 0) });
    } else if (below(2) === 0 && known.due > time.now) {
      assert.equal(time.clock.renew(id, 0), Renewal.Renewed);
      known.due = time.now + time.clock.remainingMs(id, 0);
    } else if (known.due > time.now) {
      time.clock.revoked(id, 0);
      model.delete(id);
    }
    if (step % 1000 !== 0) continue;
    const listed = time.listed();
    assert.equal(listed.length, model.size);
    for (let i = 1; i < listed.length; i++) {
      assert.ok(time.clock.remainingMs(listed[i - 1]!, 0) <= time.clock.remainingMs(listed[i]!, 0));
    }
  }
});
