/** Tests `LeaseKeeper` with a fake apply thread: in-flight revokes, deferred keepalives, leadership and pauses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { InternalOp } from "../../apply/index.js";
import { ErrTimeout } from "../../proto/errors/index.js";
import { LeaseHarness, peer } from "./lease-harness.test-support.js";

test("proposes one revoke for an expired lease and counts it once applied", () => {
  const harness = new LeaseHarness();
  harness.event(300, 2);
  harness.advance(1900);
  assert.equal(harness.proposed.length, 0);
  harness.advance(200);
  assert.deepEqual(
    harness.proposed.map((message) => [...message]),
    [[0x08, 0xac, 0x02]],
  );
  harness.advance(1000);
  assert.equal(harness.proposed.length, 1);
  harness.event(300, 0);
  assert.deepEqual([harness.keeper.expiredCount, harness.keeper.count], [1, 0]);
});

test("revokes 10,000 simultaneously expired leases as fast as they are applied, with at most 64 in flight", () => {
  const harness = new LeaseHarness();
  for (let id = 1; id <= 10_000; id++) harness.event(id, 2);
  harness.advance(2200);
  let done = 0;
  let peakInFlight = 0;
  while (done < harness.proposed.length) {
    peakInFlight = Math.max(peakInFlight, harness.proposed.length - done);
    const message = harness.proposed[done++]!;
    harness.event(message[1]! < 0x80 ? message[1]! : (message[1]! & 0x7f) | (message[2]! << 7), 0);
  }
  assert.equal(done, 10_000);
  assert.equal(harness.keeper.count, 0);
  assert.ok(peakInFlight <= 64, `${peakInFlight} revokes in flight`);
});

test("handles pending renewals before expiring leases after a pause", () => {
  const harness = new LeaseHarness();
  harness.event(1, 2);
  harness.now += 60_000;
  harness.keeper.tick();
  assert.equal(harness.proposed.length, 0);
  assert.ok(harness.keeper.keepAlive(5, 1, 0));
  harness.advance(1900);
  assert.equal(harness.proposed.length, 0);
  harness.advance(300);
  assert.equal(harness.proposed.length, 1);
});

test("does not expire a lease while its renewal may be unread", () => {
  const harness = new LeaseHarness();
  const { unreadCalls } = harness.keeper;
  harness.event(1, 2);
  harness.event(2, 2);
  unreadCalls.paused(1000);
  harness.advance(10_000);
  unreadCalls.read(500);
  unreadCalls.paused(1000);
  unreadCalls.read(0);
  harness.advance(100);
  assert.deepEqual(harness.proposed, []);
  assert.ok(harness.keeper.keepAlive(5, 1, 0));
  harness.advance(100);
  assert.deepEqual(harness.proposed, [Uint8Array.of(0x08, 2)]);
});

test("a renewal that waits for its permission check delays expiry, but only for a limited time", () => {
  const harness = new LeaseHarness();
  harness.event(1, 2);
  harness.event(2, 2);
  harness.advance(1900);
  harness.keeper.unreadCalls.renewalHeld({});
  harness.advance(1500);
  assert.deepEqual(harness.proposed, []);
  assert.ok(harness.keeper.keepAlive(5, 1, 0));
  harness.advance(1000);
  assert.deepEqual(harness.proposed, [Uint8Array.of(0x08, 2)]);
});

test("overlapping permission checks delay expiry only by the duration of one", () => {
  const harness = new LeaseHarness();
  const { unreadCalls } = harness.keeper;
  harness.event(1, 2);
  let previous = {};
  for (let i = 0; i < 23; i++) {
    const call = {};
    unreadCalls.renewalHeld(call);
    unreadCalls.renewalReleased(previous);
    previous = call;
    harness.advance(100);
  }
  assert.deepEqual(harness.proposed, [Uint8Array.of(0x08, 1)]);
});

test("expires a lease under sustained load, once all calls that arrived before its end have been read", () => {
  const harness = new LeaseHarness();
  const { unreadCalls } = harness.keeper;
  const readSlowly = (ticks: number): void => {
    for (let i = 0; i < ticks; i++) {
      unreadCalls.read(100);
      unreadCalls.paused(1000);
      harness.advance(100);
    }
  };
  harness.event(1, 2);
  readSlowly(30);
  assert.equal(harness.proposed.length, 0);
  readSlowly(10);
  assert.equal(harness.proposed.length, 1);
});

test("responds to renewals in stream order, without the apply thread", () => {
  const harness = new LeaseHarness();
  harness.event(1, 20);
  harness.event(2, 20);
  assert.ok(harness.keeper.keepAlive(5, 2, 0));
  assert.ok(harness.keeper.keepAlive(5, 1, 0));
  harness.keeper.endStream(5, 0, "");
  harness.flush();
  assert.deepEqual(harness.calls, []);
  assert.deepEqual(harness.renewals, [
    "call 5: lease 2 for 20 s at revision 42",
    "call 5: lease 1 for 20 s at revision 42",
    "call 5: status 0",
  ]);
});

test("without FastLeaseKeepAlive, responses and the end of a stream wait for the commit index to be applied", () => {
  const harness = new LeaseHarness({ renewsFast: false });
  harness.event(1, 20);
  assert.ok(harness.keeper.keepAlive(5, 1, 0));
  harness.keeper.endStream(5, 0, "");
  assert.deepEqual(harness.renewals, []);
  for (const done of harness.barriers.splice(0)) done(null);
  assert.deepEqual(harness.renewals, ["call 5: lease 1 for 20 s at revision 42", "call 5: status 0"]);
});

test("without FastLeaseKeepAlive, a renewal reports a lease as gone if its revoke was already committed", () => {
  const harness = new LeaseHarness({ renewsFast: false });
  harness.event(1, 20);
  assert.ok(harness.keeper.keepAlive(5, 1, 0));
  harness.onNextPoll = () => harness.event(1, 0);
  harness.barriers.pop()!(null);
  assert.deepEqual(harness.renewals, ["call 5: lease 1 for 0 s at revision 42"]);
});

test("does not confirm a lease whose revoke the apply thread has already acknowledged", () => {
  const harness = new LeaseHarness();
  harness.event(1, 20);
  harness.onNextPoll = () => harness.event(1, 0);
  assert.equal(harness.keeper.keepAlive(5, 1, 0), false);
});

test("extends a lease applied after promotion only if a previous leader granted it", () => {
  const harness = new LeaseHarness();
  const isExpired = (): boolean => harness.proposed.length > 0;
  harness.keeper.leadershipChanged(false);
  // The Raft log has a grant by the previous leader that is not yet known to be committed.
  harness.last = 9;
  harness.becomeLeader();
  harness.event(1, 2);
  harness.advance(2900);
  assert.equal(isExpired(), false, "a partitioned previous leader may still renew it for an election timeout");
  harness.advance(200);
  assert.ok(isExpired());
  harness.proposed.length = 0;
  harness.event(1, 0);
  harness.keeper.leadershipChanged(false);
  harness.becomeLeader();
  harness.applied = 9;
  harness.event(2, 2);
  harness.advance(2100);
  assert.ok(isExpired());
});

test("reports an unknown lease as missing only after a barrier that started after the request", () => {
  const harness = new LeaseHarness();
  let retry: () => boolean = () => harness.keeper.keepAlive(5, 1, 0);
  const responses: boolean[] = [];
  harness.onLeasesChanged = () => void responses.push(retry());
  // A previous leader granted the lease, and this leader has not yet committed an entry in its own term.
  assert.equal(harness.keeper.keepAlive(5, 1, 0), false);
  assert.equal(harness.keeper.keepAlive(5, 1, 0), false);
  assert.equal(harness.keeper.keepAlive(6, 2, 0), false);
  assert.equal(harness.barriers.length, 1, "all waiting requests share one ReadIndex");
  harness.onNextPoll = () => harness.event(1, 20);
  harness.barriers[0]!(null);
  assert.deepEqual(responses, [true]);
  assert.deepEqual([harness.renewals, harness.keeper.renewedCount], [["call 5: lease 1 for 20 s at revision 42"], 1]);
  // This request arrived while the first ReadIndex was already in flight.
  retry = () => harness.keeper.keepAlive(6, 2, 0);
  assert.equal(harness.barriers.length, 2);
  harness.barriers[1]!(new ErrTimeout());
  assert.deepEqual(responses, [true, false]);
  harness.barriers[2]!(null);
  assert.deepEqual(responses, [true, false, true]);
  assert.equal(harness.renewals[1], "call 6: lease 2 for 0 s at revision 42");
  assert.equal(retry(), false, "it may have been granted since");
  assert.equal(harness.barriers.length, 4);
});

test("LeaseTimeToLive uses a linearizable read for a lease that the leader does not know", () => {
  const harness = new LeaseHarness();
  harness.event(1, 20);
  harness.timeToLive(6, 1, 0, true);
  harness.timeToLive(7, 2, 0, true);
  harness.flush();
  assert.deepEqual(
    harness.calls.map(({ callId, minAppliedIndex }) => [callId, minAppliedIndex]),
    [[6, 7]],
  );
  assert.deepEqual(
    harness.linearizableCalls.map(({ callId, op, id }) => [callId, op, id]),
    [[7, InternalOp.TimeToLive, 2]],
  );
});

test("polls for unread lease events before treating a lease as unknown", () => {
  const harness = new LeaseHarness();
  harness.onNextPoll = () => harness.event(3, 20);
  assert.ok(harness.keeper.keepAlive(5, 3, 0));
  harness.onNextPoll = () => harness.event(4, 20);
  harness.timeToLive(6, 4, 0, true);
  harness.flush();
  assert.equal(Math.round(harness.calls[0]!.number), 20_000);
});

test("a new leader reads all pending lease events when its catch-up barrier completes", () => {
  const harness = new LeaseHarness();
  harness.event(1, 20);
  harness.keeper.leadershipChanged(true);
  assert.equal(harness.keeper.keepAlive(5, 1, 0), false);
  let isRead = false;
  harness.onNextPoll = () => (isRead = true);
  harness.barriers.at(-1)!(null);
  assert.ok(isRead);
});

test("a keepalive for a lease that is being revoked waits for the revoke", () => {
  const harness = new LeaseHarness();
  harness.event(1, 2);
  harness.advance(2200);
  let notifications = 0;
  harness.onLeasesChanged = () => {
    notifications++;
    harness.keeper.keepAlive(5, 1, 0);
  };
  assert.equal(harness.keeper.keepAlive(5, 1, 0), false);
  harness.event(1, 0);
  assert.deepEqual([notifications, harness.renewals.length], [1, 0]);
  harness.barriers[0]!(null);
  assert.deepEqual([notifications, harness.renewals.length], [2, 1]);
});

test("a non-leader expires no leases, and its calls wait for a leader until they time out", () => {
  const harness = new LeaseHarness();
  harness.event(1, 2);
  harness.isLeader = false;
  harness.keeper.leadershipChanged(false);
  harness.advance(10_000);
  assert.equal(harness.proposed.length, 0);
  assert.equal(harness.keeper.keepAlive(5, 1, 0), false);
  harness.timeToLive(6, 1, 0, false);
  harness.advance(5000);
  harness.timeToLive(7, 1, 0, false);
  harness.advance(3000);
  assert.deepEqual(harness.failed, [{ callId: 6, text: "etcdserver: no leader" }]);
  harness.isLeader = true;
  harness.becomeLeader();
  harness.leaderCalls.tick();
  harness.flush();
  assert.deepEqual(
    harness.calls.map(({ callId, number }) => [callId, Math.round(number)]),
    [[7, 3000]],
  );
  harness.advance(2900);
  assert.equal(harness.proposed.length, 0);
  harness.advance(300);
  assert.equal(harness.proposed.length, 1);
});

test("a follower forwards renewals and TTL requests to the leader, and retries until it responds", () => {
  const harness = new LeaseHarness();
  harness.isLeader = false;
  harness.leader = peer;
  harness.keeper.leadershipChanged(false);
  const responses: unknown[] = [];
  const record = (response: unknown): void => void responses.push(response);
  harness.keeper.renewAtLeader(5, 1, record);
  const { pending } = harness.network;
  assert.deepEqual(pending[0]!.request, { topic: "renewLease", id: 0x1_0000_0005n });
  pending.pop()!.respond(null);
  harness.advance(100);
  pending[0]!.respond({ value: 20 });
  pending.pop()!.respond({ value: 30 });
  assert.deepEqual(responses, [{ ttl: 20 }]);
  harness.keeper.sendRenewalResponse(3, 5, 1, 20);
  assert.deepEqual(harness.renewals, ["call 3: lease 4294967301 for 20 s at revision 42"]);
  harness.timeToLive(6, 5, 1, true);
  pending.pop()!.respond({ value: { ttl: 7, grantedTtl: 20, keys: [Buffer.from("k")] } });
  harness.timeToLive(7, 5, 1, true);
  pending.pop()!.respond({ value: null });
  assert.deepEqual(
    harness.calls.map(({ callId, op, minAppliedIndex }) => [callId, op, minAppliedIndex]),
    [
      [6, InternalOp.Head, 0],
      [7, InternalOp.Head, 0],
    ],
  );
  // The first call gets no response and hits etcd's request timeout. The second becomes local when this member is
  // elected.
  harness.keeper.renewAtLeader(5, 1, (response) =>
    record(typeof response === "object" && "error" in response ? "late" : response),
  );
  harness.advance(7000);
  harness.keeper.renewAtLeader(5, 1, record);
  pending.at(-1)!.respond(null);
  harness.isLeader = true;
  harness.advance(100);
  assert.deepEqual(responses.slice(1), ["late", "here"]);
});

test("a leader that was paused renews nothing until a quorum confirms its leadership", () => {
  const harness = new LeaseHarness();
  harness.event(1, 20);
  assert.ok(harness.keeper.keepAlive(5, 1, 0));
  harness.now += 5000;
  harness.isPartitioned = true;
  harness.confirmations.length = 0;
  let notifications = 0;
  harness.onLeasesChanged = () => notifications++;
  assert.equal(harness.keeper.keepAlive(5, 1, 0), false);
  assert.equal(harness.keeper.keepAlive(5, 1, 0), false);
  assert.equal(harness.confirmations.length, 1, "all waiting renewals share one confirmation");
  harness.confirmations[0]!(true);
  assert.equal(notifications, 1);
  assert.ok(harness.keeper.keepAlive(5, 1, 0));
});

test("a partitioned leader renews for half an election timeout after requesting its last successful confirmation", () => {
  const harness = new LeaseHarness();
  harness.event(1, 20);
  const renews = (): boolean => harness.keeper.keepAlive(5, 1, 0);
  assert.ok(renews());
  harness.isPartitioned = true;
  // The confirmation arrives late. Its validity is measured from when it was requested.
  harness.advance(300);
  assert.ok(renews());
  harness.advance(100);
  harness.confirmations[1]!(true);
  harness.advance(400);
  assert.ok(renews());
  harness.advance(100);
  assert.equal(renews(), false);
  assert.equal(harness.confirmations.length, 3, "requested once, ahead of need");
  // The confirmation times out. It is requested again because the renewal is still waiting.
  let notifications = 0;
  harness.onLeasesChanged = () => {
    notifications++;
    assert.equal(renews(), false);
  };
  harness.confirmations[2]!(false);
  assert.deepEqual([notifications, harness.confirmations.length], [1, 4]);
  // This member is now a follower, so a successful ReadIndex came from another leader and does not confirm its own
  // leadership.
  harness.isLeader = false;
  harness.confirmations[3]!(true);
  harness.isLeader = true;
  assert.equal(renews(), false);
});

test("a confirmation that takes longer than it is valid serves the renewals that were waiting for it", () => {
  const harness = new LeaseHarness();
  harness.event(1, 20);
  harness.isPartitioned = true;
  harness.now += 5000;
  const renews = (arrivedMs: number): boolean => harness.keeper.keepAlive(5, 1, 0, arrivedMs);
  const firstMs = harness.now;
  assert.equal(renews(firstMs), false);
  harness.advance(700);
  const secondMs = harness.now;
  const results: boolean[] = [];
  harness.onLeasesChanged = () => void results.push(renews(secondMs), renews(firstMs));
  harness.confirmations.at(-1)!(true);
  assert.deepEqual(results.splice(0), [false, true], "the second renewal needs a later confirmation");
  harness.advance(700);
  harness.confirmations.at(-1)!(true);
  assert.deepEqual(results, [true, true]);
  harness.now += 900;
  assert.equal(renews(secondMs), false, "the confirmation is too old even for a renewal that has waited");
});

test("a renewal succeeds with a slow quorum, although its confirmation has waited for the round of earlier reads", () => {
  const harness = new LeaseHarness();
  harness.event(1, 20);
  harness.isPartitioned = true;
  harness.advance(1000);
  const arrivedMs = harness.now;
  assert.equal(harness.keeper.keepAlive(5, 1, 0), false);
  harness.advance(1800);
  harness.confirmations.at(-1)!(true, arrivedMs + 900);
  assert.equal(harness.keeper.keepAlive(5, 1, 0, arrivedMs), true);
});

test("an abandoned lease expires although some renewal is always waiting for a slow quorum", () => {
  const harness = new LeaseHarness();
  harness.event(1, 20);
  harness.event(2, 3);
  harness.isPartitioned = true;
  const waitingSinceMs: number[] = [];
  harness.onLeasesChanged = () => {
    while (waitingSinceMs.length > 0 && harness.keeper.keepAlive(5, 1, 0, waitingSinceMs[0])) waitingSinceMs.shift();
  };
  for (let tick = 1; tick <= 50; tick++) {
    waitingSinceMs.push(harness.now);
    harness.onLeasesChanged();
    if (tick % 8 === 0) harness.confirmations.at(-1)!(true);
    harness.advance(100);
  }
  assert.deepEqual(harness.proposed, [Uint8Array.of(0x08, 2)]);
});

test("a renewal that has waited for an aborted transfer needs a new confirmation", () => {
  const harness = new LeaseHarness();
  harness.event(1, 20);
  harness.advance(1000);
  assert.equal(harness.keeper.keepAlive(5, 1, 0), true);
  harness.isTransferring = harness.isPartitioned = true;
  harness.advance(400);
  const arrivedMs = harness.now;
  harness.advance(600);
  harness.isTransferring = false;
  assert.equal(harness.keeper.keepAlive(5, 1, 0, arrivedMs), false);
  harness.confirmations.at(-1)!(true);
  assert.equal(harness.keeper.keepAlive(5, 1, 0, arrivedMs), true);
});

test("renewals that arrive in time succeed even if the quorum responds only after the leases' expiry", () => {
  const harness = new LeaseHarness();
  for (const id of [1, 2, 3]) harness.event(id, 5);
  harness.advance(4600);
  harness.isPartitioned = true;
  const stream = [1, 2];
  harness.onLeasesChanged = () => {
    while (stream.length > 0 && harness.keeper.keepAlive(5, stream[0]!, 0)) stream.shift();
  };
  harness.onLeasesChanged();
  harness.advance(800);
  harness.isPartitioned = false;
  harness.confirmations.at(-1)!(true);
  harness.advance(100);
  assert.deepEqual(stream, []);
  assert.deepEqual(harness.proposed, [Uint8Array.of(0x08, 3)], "only the lease without a renewal expires");
});

test("a checkpointed lease does not expire while its renewal waits for the checkpoint to be cleared", () => {
  const harness = new LeaseHarness({ checkpointIntervalMs: Infinity });
  harness.event(1, 600, 5);
  harness.advance(4600);
  assert.equal(harness.keeper.keepAlive(5, 1, 0), false);
  harness.advance(800);
  assert.deepEqual([harness.checkpoints, harness.proposed], [[[1, 0]], []]);
});

test("a leader neither renews nor revokes during a leadership transfer", () => {
  const harness = new LeaseHarness();
  const results: boolean[] = [];
  harness.event(1, 2);
  harness.advance(1500);
  harness.isTransferring = true;
  harness.onLeasesChanged = () => results.push(harness.keeper.keepAlive(5, 1, 0));
  harness.onLeasesChanged();
  harness.advance(1000);
  harness.isTransferring = false;
  harness.advance(100);
  assert.deepEqual([results, harness.proposed], [[false, true], []]);
});
