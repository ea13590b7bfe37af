/** The keeper with a stand-in for apply: revokes on their way, held keepalives, leadership, pauses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { JudgedOp } from "../../apply/index.js";
import { ErrTimeout } from "../../proto/errors/index.js";
import { LeaseRig, other } from "./lease-rig.test-support.js";

test("proposes one revoke for an expired lease and counts it once applied", () => {
  const rig = new LeaseRig();
  rig.event(300, 2);
  rig.pass(1900);
  assert.equal(rig.proposed.length, 0);
  rig.pass(200);
  assert.deepEqual(
    rig.proposed.map((message) => [...message]),
    [[0x08, 0xac, 0x02]],
  );
  rig.pass(1000);
  assert.equal(rig.proposed.length, 1);
  rig.event(300, 0);
  assert.deepEqual([rig.keeper.expiredCount, rig.keeper.count], [1, 0]);
});

test("revokes 10,000 simultaneously expired leases as fast as they are applied, with at most 64 in flight", () => {
  const rig = new LeaseRig();
  for (let id = 1; id <= 10_000; id++) rig.event(id, 2);
  rig.pass(2200);
  let done = 0;
  let most = 0;
  while (done < rig.proposed.length) {
    most = Math.max(most, rig.proposed.length - done);
    const message = rig.proposed[done++]!;
    rig.event(message[1]! < 0x80 ? message[1]! : (message[1]! & 0x7f) | (message[2]! << 7), 0);
  }
  assert.equal(done, 10_000);
  assert.equal(rig.keeper.count, 0);
  assert.ok(most <= 64, `${most} revokes in flight`);
});

test("handles pending renewals before expiring leases after a pause", () => {
  const rig = new LeaseRig();
  rig.event(1, 2);
  rig.now += 60_000;
  rig.keeper.tick();
  assert.equal(rig.proposed.length, 0);
  assert.ok(rig.keeper.keepAlive(5, 1, 0));
  rig.pass(1900);
  assert.equal(rig.proposed.length, 0);
  rig.pass(300);
  assert.equal(rig.proposed.length, 1);
});

test("sends keepalive responses through the apply thread in stream order", () => {
  const rig = new LeaseRig();
  rig.event(1, 20);
  rig.event(2, 20);
  assert.ok(rig.keeper.keepAlive(5, 2, 0));
  assert.ok(rig.keeper.keepAlive(5, 1, 0));
  rig.keeper.endStream(5, 0, "");
  rig.flush();
  assert.deepEqual(
    rig.calls.map(({ op, minAppliedIndex, id }) => [op, minAppliedIndex, id]),
    [
      [JudgedOp.KeepAlive, 0, 2],
      [JudgedOp.KeepAlive, 0, 1],
      [JudgedOp.End, 0, 0],
    ],
  );
});

test("without FastLeaseKeepAlive, responses and the end of a stream wait for the commit index to be applied", () => {
  const rig = new LeaseRig({ renewsFast: false });
  rig.event(1, 20);
  rig.commit = 17;
  assert.ok(rig.keeper.keepAlive(5, 1, 0));
  rig.keeper.endStream(5, 0, "");
  rig.flush();
  assert.deepEqual(
    rig.calls.map(({ op, minAppliedIndex }) => [op, minAppliedIndex]),
    [
      [JudgedOp.KeepAlive, 17],
      [JudgedOp.End, 17],
    ],
  );
});

test("extends a lease applied after promotion only if a previous leader granted it", () => {
  const rig = new LeaseRig();
  const isEnded = (): boolean => rig.proposed.length > 0;
  rig.keeper.leadershipChanged(false);
  // The log holds a grant of the former leader's, not known to be committed yet.
  rig.last = 9;
  rig.lead();
  rig.event(1, 2);
  rig.pass(2900);
  assert.equal(isEnded(), false, "a partitioned previous leader may still renew it for an election timeout");
  rig.pass(200);
  assert.ok(isEnded());
  rig.proposed.length = 0;
  rig.event(1, 0);
  rig.keeper.leadershipChanged(false);
  rig.lead();
  rig.applied = 9;
  rig.event(2, 2);
  rig.pass(2100);
  assert.ok(isEnded());
});

test("reports an unknown lease as missing only after a barrier that started after the request", () => {
  const rig = new LeaseRig();
  let again: () => boolean = () => rig.keeper.keepAlive(5, 1, 0);
  const answers: boolean[] = [];
  rig.onLeasesChanged = () => void answers.push(again());
  // A former leader has granted it, and this one has not committed an entry of its own term yet.
  assert.equal(rig.keeper.keepAlive(5, 1, 0), false);
  assert.equal(rig.keeper.keepAlive(5, 1, 0), false);
  assert.equal(rig.keeper.keepAlive(6, 2, 0), false);
  assert.equal(rig.barriers.length, 1, "all waiting requests share one ReadIndex");
  rig.untold = () => rig.event(1, 20);
  rig.barriers[0]!(null);
  assert.deepEqual(answers, [true]);
  assert.deepEqual([rig.calls[0]!.id, rig.keeper.renewedCount], [1, 1]);
  // Asked when the first ReadIndex was under way already.
  again = () => rig.keeper.keepAlive(6, 2, 0);
  assert.equal(rig.barriers.length, 2);
  rig.barriers[1]!(new ErrTimeout());
  assert.deepEqual(answers, [true, false]);
  rig.barriers[2]!(null);
  assert.deepEqual(answers, [true, false, true]);
  assert.deepEqual([rig.calls[1]!.id, rig.calls[1]!.op], [2, JudgedOp.KeepAlive]);
  assert.equal(again(), false, "it may have been granted since");
  assert.equal(rig.barriers.length, 4);
});

test("LeaseTimeToLive uses a linearizable read for a lease that the leader does not know", () => {
  const rig = new LeaseRig();
  rig.event(1, 20);
  rig.timeToLive(6, 1, 0, true);
  rig.timeToLive(7, 2, 0, true);
  rig.flush();
  assert.deepEqual(
    rig.calls.map(({ callId, minAppliedIndex }) => [callId, minAppliedIndex]),
    [[6, 7]],
  );
  assert.deepEqual(
    rig.confirmedCalls.map(({ callId, op, id }) => [callId, op, id]),
    [[7, JudgedOp.TimeToLive, 2]],
  );
});

test("polls for unread lease events before treating a lease as unknown", () => {
  const rig = new LeaseRig();
  rig.untold = () => rig.event(3, 20);
  assert.ok(rig.keeper.keepAlive(5, 3, 0));
  rig.untold = () => rig.event(4, 20);
  rig.timeToLive(6, 4, 0, true);
  rig.flush();
  assert.equal(Math.round(rig.calls[1]!.number), 20_000);
});

test("a new leader reads all pending lease events when its catch-up barrier completes", () => {
  const rig = new LeaseRig();
  rig.event(1, 20);
  rig.keeper.leadershipChanged(true);
  assert.equal(rig.keeper.keepAlive(5, 1, 0), false);
  let isRead = false;
  rig.untold = () => (isRead = true);
  rig.barriers.at(-1)!(null);
  assert.ok(isRead);
});

test("a keepalive for a lease that is being revoked waits for the revoke", () => {
  const rig = new LeaseRig();
  rig.event(1, 2);
  rig.pass(2200);
  let ended = 0;
  rig.onLeasesChanged = () => {
    ended++;
    rig.keeper.keepAlive(5, 1, 0);
  };
  assert.equal(rig.keeper.keepAlive(5, 1, 0), false);
  rig.event(1, 0);
  assert.deepEqual([ended, rig.calls.length], [1, 0]);
  rig.barriers[0]!(null);
  assert.deepEqual([ended, rig.calls.length], [2, 1]);
});

test("a non-leader expires no leases, and its calls wait for a leader until they time out", () => {
  const rig = new LeaseRig();
  rig.event(1, 2);
  rig.leads = false;
  rig.keeper.leadershipChanged(false);
  rig.pass(10_000);
  assert.equal(rig.proposed.length, 0);
  assert.equal(rig.keeper.keepAlive(5, 1, 0), false);
  rig.timeToLive(6, 1, 0, false);
  rig.pass(5000);
  rig.timeToLive(7, 1, 0, false);
  rig.pass(3000);
  assert.deepEqual(rig.failed, [{ callId: 6, text: "etcdserver: no leader" }]);
  rig.leads = true;
  rig.lead();
  rig.leaderCalls.tick();
  rig.flush();
  assert.deepEqual(
    rig.calls.map(({ callId, number }) => [callId, Math.round(number)]),
    [[7, 3000]],
  );
  rig.pass(2900);
  assert.equal(rig.proposed.length, 0);
  rig.pass(300);
  assert.equal(rig.proposed.length, 1);
});

test("a follower forwards renewals and TTL requests to the leader, and retries until it responds", () => {
  const rig = new LeaseRig();
  rig.leads = false;
  rig.leader = other;
  rig.keeper.leadershipChanged(false);
  const answers: unknown[] = [];
  const note = (answer: unknown): void => void answers.push(answer);
  rig.keeper.renewAtLeader(5, 1, note);
  const { open } = rig.others;
  assert.deepEqual(open[0]!.question, { topic: "renewLease", id: 0x1_0000_0005n });
  open.pop()!.answer(null);
  rig.pass(100);
  open[0]!.answer({ value: 20 });
  open.pop()!.answer({ value: 30 });
  assert.deepEqual(answers, [{ ttl: 20 }]);
  rig.keeper.renewed(3, 5, 1, 20);
  rig.timeToLive(6, 5, 1, true);
  open.pop()!.answer({ value: { ttl: 7, grantedTtl: 20, keys: [Buffer.from("k")] } });
  rig.timeToLive(7, 5, 1, true);
  open.pop()!.answer({ value: null });
  assert.deepEqual(
    rig.calls.map(({ callId, op, minAppliedIndex }) => [callId, op, minAppliedIndex]),
    [
      [3, JudgedOp.Head, 0],
      [6, JudgedOp.Head, 0],
      [7, JudgedOp.Head, 0],
    ],
  );
  // Nobody answers: etcd's limit of a request. This member leads meanwhile: the call is its own.
  rig.keeper.renewAtLeader(5, 1, (answer) => note(typeof answer === "object" && "error" in answer ? "late" : answer));
  rig.pass(7000);
  rig.keeper.renewAtLeader(5, 1, note);
  open.at(-1)!.answer(null);
  rig.leads = true;
  rig.pass(100);
  assert.deepEqual(answers.slice(1), ["late", "here"]);
});

test("a leader that was paused renews nothing until a quorum confirms its leadership", () => {
  const rig = new LeaseRig();
  rig.event(1, 20);
  assert.ok(rig.keeper.keepAlive(5, 1, 0));
  rig.now += 5000;
  rig.isCutOff = true;
  rig.confirmations.length = 0;
  let again = 0;
  rig.onLeasesChanged = () => again++;
  assert.equal(rig.keeper.keepAlive(5, 1, 0), false);
  assert.equal(rig.keeper.keepAlive(5, 1, 0), false);
  assert.equal(rig.confirmations.length, 1, "all waiting renewals share one confirmation");
  rig.confirmations[0]!(true);
  assert.equal(again, 1);
  assert.ok(rig.keeper.keepAlive(5, 1, 0));
});

test("a partitioned leader renews for half an election timeout after requesting its last successful confirmation", () => {
  const rig = new LeaseRig();
  rig.event(1, 20);
  const renews = (): boolean => rig.keeper.keepAlive(5, 1, 0);
  assert.ok(renews());
  rig.isCutOff = true;
  // The question's answer comes late: what counts is when it was asked.
  rig.pass(300);
  assert.ok(renews());
  rig.pass(100);
  rig.confirmations[1]!(true);
  rig.pass(400);
  assert.ok(renews());
  rig.pass(100);
  assert.equal(renews(), false);
  assert.equal(rig.confirmations.length, 3, "requested once, ahead of need");
  // Nobody has answered in time: asked again, as the renewal still waits.
  let again = 0;
  rig.onLeasesChanged = () => {
    again++;
    assert.equal(renews(), false);
  };
  rig.confirmations[2]!(false);
  assert.deepEqual([again, rig.confirmations.length], [1, 4]);
  // Another member was asked by then, which says what it knows, and not that this one leads.
  rig.leads = false;
  rig.confirmations[3]!(true);
  rig.leads = true;
  assert.equal(renews(), false);
});

/** A LEASES event's TTL that says: a checkpoint. */
