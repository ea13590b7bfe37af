/** Tests keepalive streams on a follower, which forwards requests to the leader in order, one at a time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ErrNoLeader, ErrTooManyRequests, type EtcdError } from "../../proto/errors/index.js";
import { decodeLeaseGrantRequest, encodeLeaseGrantRequest, encodeLeaseKeepAliveRequest } from "../../proto/index.js";
import type { EtcdServer } from "../../server/index.js";
import { LeaseService } from "./lease-service.js";

type RenewResult = { ttl: number } | { error: EtcdError } | "here";

class Harness {
  isLeader = false;
  /** Whether the state of the leases is known, so that a leader can respond without waiting. */
  isSettled = true;
  /** Hook that runs in the middle of a local renewal. */
  duringRenewal: () => void = () => {};
  /** The recorded events, in order. */
  readonly events: string[] = [];
  readonly forwarded: { id: number; done: (result: RenewResult) => void }[] = [];
  canceledForwards = 0;
  readonly leases = {
    nowMs: 0,
    subscribe: () => {},
    renewAtLeader: (low: number, _high: number, done: (result: RenewResult) => void) => {
      this.forwarded.push({ id: low, done });
      return () => void this.canceledForwards++;
    },
    sendRenewalResponse: (_callId: number, low: number, _high: number, ttl: number) =>
      this.events.push(`${low} for ${ttl}`),
    keepAlive: (_callId: number, low: number) => {
      if (this.isSettled) this.duringRenewal();
      if (this.isSettled) this.events.push(`${low} here`);
      return this.isSettled;
    },
    endStream: (_callId: number, code: number) => this.events.push(`end ${code}`),
  };
  readonly service: LeaseService;

  constructor() {
    const replies = { error: (_callId: number, error: EtcdError) => this.events.push(error.message), flush: () => {} };
    const fakeCore = { leases: this.leases };
    const core = Object.defineProperty(fakeCore, "isLeader", { get: () => this.isLeader });
    // The fake has only the parts of the server that the service uses.
    this.service = new LeaseService({ core, replies } as unknown as EtcdServer);
    this.service.open(1);
  }

  sendKeepAlive(id: bigint, callId = 1): void {
    const message = encodeLeaseKeepAliveRequest({ ID: id });
    this.service.message(callId, message, 0, message.length);
  }
}

test("a grant is proposed with this member's minimum TTL, so that no leader expires it earlier", () => {
  const proposed: unknown[] = [];
  const requests = {
    newLeaseId: () => 7n,
    propose: (_field: number, grant: Uint8Array) => proposed.push(decodeLeaseGrantRequest(grant)),
  };
  const core = { leases: { ttlMin: 8, subscribe: () => {} }, requests };
  // The fake has only the parts of the server that a grant uses.
  const service = new LeaseService({ core } as unknown as EtcdServer);
  for (const request of [{ TTL: 1 }, { ID: -5n, TTL: 60 }]) {
    const message = encodeLeaseGrantRequest(request);
    service.grant(message, 0, message.length, 1, 0);
  }
  assert.deepEqual(proposed, [
    { ID: 7n, TTL: 8 },
    { ID: -5n, TTL: 60 },
  ]);
});

test("forwards requests one at a time, and ends the stream after the last response", () => {
  const harness = new Harness();
  harness.sendKeepAlive(5n);
  harness.sendKeepAlive(6n);
  harness.service.halfClosed(1);
  assert.deepEqual(
    harness.forwarded.map(({ id }) => id),
    [5],
  );
  harness.forwarded[0]!.done({ ttl: 20 });
  harness.forwarded[1]!.done({ ttl: 0 });
  assert.deepEqual(harness.events, ["5 for 20", "6 for 0", "end 0"]);
});

test("a forwarded renewal also serves the repeated requests that had arrived before it was sent", () => {
  const harness = new Harness();
  const respond = (): void => {
    harness.leases.nowMs += 1000;
    harness.forwarded.at(-1)!.done({ ttl: 20 });
  };
  for (const id of [5n, 6n, 5n, 6n, 5n, 6n]) harness.sendKeepAlive(id);
  respond();
  harness.sendKeepAlive(6n);
  respond();
  respond();
  const expected = ["5 for 20", "6 for 20", "5 for 20", "6 for 19", "5 for 20", "6 for 19"];
  assert.deepEqual(harness.events, expected);
  assert.deepEqual(
    harness.forwarded.map(({ id }) => id),
    [5, 6, 5, 6],
  );
});

test("a client can renew thousands of leases in one burst", () => {
  const harness = new Harness();
  const ids = Array.from({ length: 3_000 }, (_, i) => i + 1);
  for (const id of ids) harness.sendKeepAlive(BigInt(id));
  for (const i of ids.keys()) harness.forwarded[i]!.done({ ttl: 20 });
  assert.deepEqual(
    harness.events,
    ids.map((id) => `${id} for 20`),
  );
});

test("limits queued requests across all streams, and frees capacity on a response or cancellation", () => {
  const harness = new Harness();
  const tooManyRequests = new ErrTooManyRequests().message;
  let held = 0;
  for (; harness.events.length === 0; held++) harness.sendKeepAlive(5n);
  assert.deepEqual(
    harness.events.splice(0),
    [tooManyRequests],
    "the stream has failed and its queued requests are dropped",
  );
  harness.service.open(2);
  harness.service.open(3);
  for (let i = 1; i < held; i++) harness.sendKeepAlive(6n, 2);
  harness.forwarded.at(-1)!.done({ ttl: 20 });
  harness.sendKeepAlive(7n, 3);
  assert.deepEqual(harness.events.splice(0), ["6 for 20"]);
  harness.sendKeepAlive(7n, 3);
  assert.deepEqual(harness.events, [tooManyRequests]);
});

test("a member that becomes the leader renews its queued requests itself", () => {
  const harness = new Harness();
  harness.sendKeepAlive(5n);
  harness.sendKeepAlive(6n);
  harness.isLeader = true;
  harness.service.leasesChanged();
  assert.deepEqual(harness.events, [], "the first request is still in flight to the previous leader");
  harness.forwarded[0]!.done("here");
  assert.deepEqual(harness.events, ["5 here", "6 here"]);
});

test("responds to each queued request once, even if leases change during a response", () => {
  const harness = new Harness();
  harness.isLeader = true;
  harness.isSettled = false;
  harness.service.open(2);
  harness.sendKeepAlive(5n);
  harness.sendKeepAlive(6n);
  harness.sendKeepAlive(7n, 2);
  harness.service.halfClosed(2);
  harness.isSettled = true;
  harness.duringRenewal = () => harness.service.leasesChanged();
  harness.service.leasesChanged();
  assert.deepEqual(harness.events, ["7 here", "end 0", "5 here", "6 here"]);
});

test("fails the stream with etcd's error if the leader does not respond, and stops forwarding on cancellation", () => {
  const harness = new Harness();
  harness.sendKeepAlive(5n);
  harness.sendKeepAlive(6n);
  harness.forwarded[0]!.done({ error: new ErrNoLeader() });
  assert.deepEqual(harness.events, ["etcdserver: no leader"]);
  assert.equal(harness.forwarded.length, 1);
  harness.service.open(1);
  harness.sendKeepAlive(7n);
  harness.service.cancel(1);
  assert.equal(harness.canceledForwards, 1);
});
