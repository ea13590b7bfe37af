/** Tests the checks that a call passes before it reaches its service. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimpleTokens } from "../../state/auth/index.js";
import { silentLogger } from "../../platform/base/index.js";
import { ErrNotCapable, ErrTooManyRequests, type EtcdError } from "../../proto/errors/index.js";
import { Registry } from "../../platform/metrics/index.js";
import { CallKind } from "../../platform/native/index.js";
import type { EtcdServer } from "../../server/index.js";
import { RequestLog } from "../request-stats.js";
import { callRecord } from "./call-record.test-support.js";
import { Dispatcher } from "./dispatcher.js";
import { methodIndex, servedMethods } from "./methods.js";

/** A dispatcher with a fake server that records what reaches it. */
class Harness {
  readonly errors: { readonly callId: number; readonly error: EtcdError }[] = [];
  readonly reached: string[] = [];
  readonly barriers: (() => void)[] = [];
  readonly core = {
    clusterVersion: null as string | null,
    leader: 1n,
    commitIndex: 10,
    cluster: {
      view: { local: { isLearner: false } },
      barriers: {
        applied: (_done: () => void, index: number) => this.reached.push(`applied ${index}`),
        linearizable: (done: () => void) => {
          this.reached.push("linearizable");
          this.barriers.push(done);
        },
      },
    },
    leases: { subscribe: () => {} },
    space: { isOutOfSpace: () => false },
    keyIndex: { rejects: () => false },
    requests: {
      blocked: false,
      callers: { isAuthOn: false },
      propose: () => {
        this.reached.push("propose");
        return null;
      },
      readLinearizable: () => this.reached.push("readLinearizable"),
      calls: { send: () => this.reached.push("apply") },
      flush: () => {},
    },
    subscribeToAuth: () => {},
    tenants: { subscribe: () => {} },
  };
  readonly #batches: Uint8Array[] = [];
  readonly #dispatcher: Dispatcher;

  constructor() {
    const replies = {
      error: (callId: number, error: EtcdError) => this.errors.push({ callId, error }),
      respond: () => this.reached.push("respond"),
      message: () => this.reached.push("message"),
      flush: () => {},
    };
    const config = { maxTxnOps: 128, electionTimeout: 1000, prefixRates: [], userRates: [] };
    const snapshots = {
      start: () => this.reached.push("snapshot") > 0,
      cancel: (callId: number) => this.reached.push(`snapshot ${callId} cancelled`),
    };
    this.#dispatcher = new Dispatcher(
      // The fake has only the parts of the server that these calls use.
      {
        core: this.core,
        replies,
        defragmentations: { subscribe: () => {} },
        config,
        snapshots,
        tokens: new SimpleTokens(0, () => 0),
      } as unknown as EtcdServer,
      { drain: (into) => this.#drain(into), setHandshakeDelay: () => {} },
      {
        requestLog: new RequestLog({ logger: silentLogger, logsDebug: false, slowAfterMs: 300 }),
        tracer: null,
        noteUser: null,
        rateLimited: new Registry().counterVector("etcd_rate_limited_requests_total"),
        stopsOnDefragment: false,
        logger: silentLogger,
        startHttp: () => this.reached.push("http"),
        handOver: ({ kind }) => this.reached.push(kind),
      },
    );
  }

  call(callId: number, method: number, message: Uint8Array = new Uint8Array(0), token = ""): void {
    this.#batches.push(callRecord(callId, message, method, CallKind.Call, token));
    this.#dispatcher.wake();
  }

  /** Sends a client message on a stream. */
  message(callId: number, method: number, message: Uint8Array): void {
    this.#batches.push(callRecord(callId, message, method, CallKind.Message));
    this.#dispatcher.wake();
  }

  /** Cancels the call, as if its client had disconnected. */
  cancel(callId: number, method: number): void {
    this.#batches.push(callRecord(callId, new Uint8Array(0), method, CallKind.Cancel));
    this.#dispatcher.wake();
  }

  #drain(into: Uint8Array): number {
    const needed = this.#batches[0]?.length ?? 0;
    if (needed > into.length) return -needed;
    const batch = this.#batches.shift();
    into.set(batch ?? []);
    return batch?.length ?? 0;
  }
}

test("rejects every call until the cluster version is set, like etcd without the v3 capability", () => {
  for (const [method, { path }] of servedMethods.entries()) {
    const harness = new Harness();
    harness.call(7, method);
    assert.deepEqual(harness.errors, [{ callId: 7, error: new ErrNotCapable() }], path);
    assert.deepEqual(harness.reached, [], path);
  }
});

test("serves calls as soon as the cluster version is set", () => {
  const harness = new Harness();
  const put = Uint8Array.of(0x0a, 1, 107);
  harness.call(1, methodIndex("/etcdserverpb.KV/Put"), put);
  harness.core.clusterVersion = "3.7.0";
  harness.call(2, methodIndex("/etcdserverpb.KV/Put"), put);
  harness.call(3, methodIndex("/grpc.health.v1.Health/Check"));
  harness.call(4, methodIndex("/etcdserverpb.Maintenance/Status"));
  harness.call(5, methodIndex("/etcdserverpb.Maintenance/Snapshot"));
  harness.call(6, methodIndex("/v3lockpb.Lock/Lock"));
  assert.deepEqual(
    harness.errors.map(({ callId }) => callId),
    [1],
  );
  assert.deepEqual(harness.reached, ["propose", "respond", "apply", "snapshot", "call"]);
});

test("a token with an uncommitted index waits for the commit index, not for its own index", () => {
  const harness = new Harness();
  harness.core.clusterVersion = "3.7.0";
  harness.core.requests.callers.isAuthOn = true;
  const put = Uint8Array.of(0x0a, 1, 107);
  harness.call(1, methodIndex("/etcdserverpb.KV/Put"), put, "x.9");
  harness.call(2, methodIndex("/etcdserverpb.KV/Put"), put, "x.999999999999");
  assert.deepEqual(harness.reached.splice(0), ["applied 10", "linearizable"]);
  harness.barriers.pop()!();
  assert.deepEqual(harness.reached, ["propose"], "the apply thread will reject the invalid token");
});

test("limits what a stream may send while its token is awaited, and forgets the token with the stream", () => {
  const harness = new Harness();
  harness.core.clusterVersion = "3.7.0";
  harness.core.requests.callers.isAuthOn = true;
  const watch = methodIndex("/etcdserverpb.Watch/Watch");
  harness.call(1, watch, new Uint8Array(0), "x.11");
  harness.barriers.pop()!();
  const part = new Uint8Array(1 << 20);
  for (let i = 0; i < 63; i++) harness.message(1, watch, part);
  assert.deepEqual(harness.errors, []);
  harness.message(1, watch, part);
  assert.deepEqual(harness.errors, [{ callId: 1, error: new ErrTooManyRequests() }]);
  harness.cancel(1, watch);
  harness.reached.length = 0;
  harness.message(1, watch, part);
  assert.deepEqual(harness.reached, ["apply"], "the message no longer has a token");
});

test("notifies only a call's owner of its cancellation", () => {
  const harness = new Harness();
  harness.core.clusterVersion = "3.7.0";
  for (const [path, expected] of [
    ["/etcdserverpb.Maintenance/Snapshot", ["snapshot 5 cancelled"]],
    ["/v3lockpb.Lock/Lock", ["cancelCall"]],
    ["/etcdserverpb.KV/Range", ["apply"]],
    ["/etcdserverpb.KV/Put", ["apply"]],
    ["/etcdserverpb.Watch/Watch", ["apply"]],
    ["/etcdserverpb.Lease/LeaseKeepAlive", []],
  ] as const) {
    harness.call(5, methodIndex(path));
    harness.reached.length = 0;
    harness.cancel(5, methodIndex(path));
    assert.deepEqual(harness.reached, expected, path);
  }
});
