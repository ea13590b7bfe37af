/** Keepalive streams at a member that does not lead: each request goes to the leader, in order, one at a time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ErrNoLeader, ErrTooManyRequests, type EtcdError } from "../../proto/errors/index.js";
import { encodeLeaseKeepAliveRequest } from "../../proto/index.js";
import type { EtcdServer } from "../../server/index.js";
import { LeaseService } from "./lease-service.js";

type Answer = { ttl: number } | { error: EtcdError } | "here";

class Rig {
  isLeader = false;
  /** The leases' ends are certain, and a member that leads may answer. */
  isSettled = true;
  /** Happens amid an answer. */
  amid: () => void = () => {};
  /** What happens, in order. */
  readonly events: string[] = [];
  readonly asked: { id: number; done: (answer: Answer) => void }[] = [];
  givenUp = 0;
  readonly leases = {
    subscribe: () => {},
    renewAtLeader: (low: number, _high: number, done: (answer: Answer) => void) => {
      this.asked.push({ id: low, done });
      return () => void this.givenUp++;
    },
    renewed: (_callId: number, low: number, _high: number, ttl: number) => this.events.push(`${low} for ${ttl}`),
    keepAlive: (_callId: number, low: number) => {
      if (this.isSettled) this.amid();
      if (this.isSettled) this.events.push(`${low} here`);
      return this.isSettled;
    },
    endStream: (_callId: number, code: number) => this.events.push(`end ${code}`),
  };
  readonly service: LeaseService;

  constructor() {
    const replies = { error: (_callId: number, error: EtcdError) => this.events.push(error.message) };
    const rig = { leases: this.leases, requests: { calls: { flush: () => {} } } };
    const core = Object.defineProperty(rig, "isLeader", { get: () => this.isLeader });
    // Only what the service uses of a server.
    this.service = new LeaseService({ core, replies } as unknown as EtcdServer);
    this.service.open(1);
  }

  ask(id: bigint, callId = 1): void {
    const message = encodeLeaseKeepAliveRequest({ ID: id });
    this.service.message(callId, message, 0, message.length);
  }
}

test("forwards requests one at a time, and ends the stream after the last response", () => {
  const rig = new Rig();
  rig.ask(5n);
  rig.ask(6n);
  rig.service.halfClosed(1);
  assert.deepEqual(
    rig.asked.map(({ id }) => id),
    [5],
  );
  rig.asked[0]!.done({ ttl: 20 });
  rig.asked[1]!.done({ ttl: 0 });
  assert.deepEqual(rig.events, ["5 for 20", "6 for 0", "end 0"]);
});

test("a client can renew thousands of leases in one burst", () => {
  const rig = new Rig();
  const ids = Array.from({ length: 3_000 }, (_, i) => i + 1);
  for (const id of ids) rig.ask(BigInt(id));
  for (const i of ids.keys()) rig.asked[i]!.done({ ttl: 20 });
  assert.deepEqual(
    rig.events,
    ids.map((id) => `${id} for 20`),
  );
});

test("limits queued requests across all streams, and frees capacity on a response or cancellation", () => {
  const rig = new Rig();
  const refused = new ErrTooManyRequests().message;
  let held = 0;
  for (; rig.events.length === 0; held++) rig.ask(5n);
  assert.deepEqual(rig.events.splice(0), [refused], "the stream has failed and its queued requests are dropped");
  rig.service.open(2);
  rig.service.open(3);
  for (let i = 1; i < held; i++) rig.ask(6n, 2);
  rig.asked.at(-1)!.done({ ttl: 20 });
  rig.ask(7n, 3);
  assert.deepEqual(rig.events.splice(0), ["6 for 20"]);
  rig.ask(7n, 3);
  assert.deepEqual(rig.events, [refused]);
});

test("a member that becomes the leader renews its queued requests itself", () => {
  const rig = new Rig();
  rig.ask(5n);
  rig.ask(6n);
  rig.isLeader = true;
  rig.service.leasesChanged();
  assert.deepEqual(rig.events, [], "the first request is still in flight to the previous leader");
  rig.asked[0]!.done("here");
  assert.deepEqual(rig.events, ["5 here", "6 here"]);
});

test("responds to each queued request once, even if leases change during a response", () => {
  const rig = new Rig();
  rig.isLeader = true;
  rig.isSettled = false;
  rig.service.open(2);
  rig.ask(5n);
  rig.ask(6n);
  rig.ask(7n, 2);
  rig.service.halfClosed(2);
  rig.isSettled = true;
  rig.amid = () => rig.service.leasesChanged();
  rig.service.leasesChanged();
  assert.deepEqual(rig.events, ["7 here", "end 0", "5 here", "6 here"]);
});

test("fails the stream with etcd's error if the leader does not respond, and stops forwarding on cancellation", () => {
  const rig = new Rig();
  rig.ask(5n);
  rig.ask(6n);
  rig.asked[0]!.done({ error: new ErrNoLeader() });
  assert.deepEqual(rig.events, ["etcdserver: no leader"]);
  assert.equal(rig.asked.length, 1);
  rig.service.open(1);
  rig.ask(7n);
  rig.service.cancel(1);
  assert.equal(rig.givenUp, 1);
});
