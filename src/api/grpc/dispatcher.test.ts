/** Tests the checks that a call passes before it reaches its service. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { SimpleTokens } from "../../state/auth/index.js";
import { silentLogger } from "../../platform/base/index.js";
import {
  ErrAuthFailed,
  ErrContextCanceled,
  ErrDiverged,
  ErrTooManyRequests,
  type EtcdError,
} from "../../proto/errors/index.js";
import { Registry } from "../../platform/metrics/index.js";
import { CallBatchReader, CallKind, MetadataTag } from "../../platform/native/index.js";
import { encodeDeleteRangeRequest, encodePutRequest, encodeTxnRequest } from "../../proto/index.js";
import { systemClock, type AuthListener, type EtcdServer } from "../../server/index.js";
import { LoadAccounts } from "../load/load-accounts.js";
import { Sampler } from "../load/sample.js";
import { RequestLog } from "../request-stats.js";
import { callRecord } from "./call-record.test-support.js";
import { Dispatcher } from "./dispatcher.js";
import { Identities } from "./identities.js";
import { methodIndex } from "./methods.js";

const key = Uint8Array.of(107);

/** A dispatcher with a fake server that records what reaches it. */
class Harness {
  readonly errors: { readonly callId: number; readonly error: EtcdError }[] = [];
  readonly reached: string[] = [];
  /** IDs of the calls that were proposed. */
  readonly proposed: number[] = [];
  /** Backpressure applies once this many calls have been proposed. */
  #proposalsMax = Infinity;
  /** The records that were last sent to the apply thread. */
  applyBatch = Buffer.alloc(0);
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
    leases: {
      subscribe: () => {},
      keepAlive: () => this.reached.push("renew") > 0,
      unreadCalls: { paused: () => this.reached.push("paused"), read: () => {} },
    },
    isLeader: true,
    isDiverged: false,
    space: { isOutOfSpace: () => false, admitsAnyDelete: true },
    keyIndex: { rejects: () => false },
    withdrawal: { isOffline: false },
    requests: {
      blocked: false,
      callers: { isAuthOn: false },
      propose: (_field: number, _bytes: Uint8Array, _start: number, _end: number, callId: number) => {
        this.core.requests.blocked = this.proposed.push(callId) >= this.#proposalsMax;
        this.reached.push("propose");
        return null;
      },
      readLinearizable: () => this.reached.push("readLinearizable"),
      permissions: {
        check: (...args: [number, number, number, number, (error: null) => void]) =>
          this.barriers.push(() => args[4](null)),
      },
      calls: {
        send: (_index: number, records: Uint8Array, length: number) => {
          this.applyBatch = Buffer.from(records.subarray(0, length));
          this.reached.push("apply");
        },
      },
      flush: () => {},
    },
    subscribeToAuth: (listener: AuthListener) => void (this.#auth = listener),
    tenants: { subscribe: () => {} },
  };
  /** The passwords that were hashed. */
  readonly hashed: string[] = [];
  #auth: AuthListener | undefined;
  readonly #batches: Uint8Array[] = [];
  readonly #dispatcher: Dispatcher;

  constructor({ loadAccounting = false } = {}) {
    const replies = {
      error: (callId: number, error: EtcdError) => this.errors.push({ callId, error }),
      respond: () => this.reached.push("respond"),
      message: () => this.reached.push("message"),
      flush: () => {},
    };
    const config = { maxTxnOps: 128, electionTimeout: 1000, prefixRates: [], userRates: [], loadAccounting };
    const snapshots = {
      start: () => this.reached.push("snapshot") > 0,
      cancel: (callId: number) => this.reached.push(`snapshot ${callId} cancelled`),
    };
    const verify = async (password: string, _hash: Uint8Array, signal: AbortSignal): Promise<boolean> => {
      // Any other hash starts at once.
      if (password === "waiting") await Promise.resolve();
      if (signal.aborted) throw new ErrContextCanceled();
      this.hashed.push(password);
      return password !== "wrong";
    };
    this.#dispatcher = new Dispatcher(
      // The fake has only the parts of the server that these calls use.
      {
        core: this.core,
        clock: systemClock,
        replies,
        defragmentations: { subscribe: () => {} },
        config,
        snapshots,
        passwords: { verify },
        tokens: new SimpleTokens(0, () => 0),
      } as unknown as EtcdServer,
      { drain: (into) => this.#drain(into), setHandshakeDelay: () => {}, redirectClients: () => {} },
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

  batch(records: Uint8Array): void {
    this.#batches.push(records);
    this.#dispatcher.wake();
  }

  /** Applies backpressure after `count` more proposals. */
  allowProposals(count: number): void {
    this.core.clusterVersion = "3.7.0";
    this.#proposalsMax = this.proposed.length + count;
    this.core.requests.blocked = count === 0;
    this.#dispatcher.wake();
  }

  /** Sends a put with a value of this size. */
  put(callId: number, bytes: number): void {
    this.call(callId, methodIndex("/etcdserverpb.KV/Put"), encodePutRequest({ key, value: new Uint8Array(bytes) }));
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

  /** Delivers a login's credentials, as the apply thread does. */
  credentials(callId: number, password: string): void {
    this.#auth!.authEvent({ type: "credentials", callId, user: "app", password, hash: key, revision: 1 });
  }

  #drain(into: Uint8Array): number {
    const needed = this.#batches[0]?.length ?? 0;
    if (needed > into.length) return -needed;
    const batch = this.#batches.shift();
    into.set(batch ?? []);
    return batch?.length ?? 0;
  }
}

test("serves calls without a cluster version, as etcd does", () => {
  const harness = new Harness();
  const put = Uint8Array.of(0x0a, 1, 107);
  harness.call(2, methodIndex("/etcdserverpb.KV/Put"), put);
  harness.call(3, methodIndex("/grpc.health.v1.Health/Check"));
  harness.call(4, methodIndex("/etcdserverpb.Maintenance/Status"));
  harness.call(5, methodIndex("/etcdserverpb.Maintenance/Snapshot"));
  harness.call(6, methodIndex("/v3lockpb.Lock/Lock"));
  assert.deepEqual(harness.errors, []);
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

test("under backpressure, only requests that add data wait, and they resume in arrival order", () => {
  const harness = new Harness();
  harness.allowProposals(0);
  const large = new Uint8Array(100_000).fill(1);
  const txn = methodIndex("/etcdserverpb.KV/Txn");
  const put = { request: { case: "requestPut", value: { key, value: large } } } as const;
  const remove = { request: { case: "requestDeleteRange", value: { key: large } } } as const;
  harness.put(1, 100_000);
  harness.call(2, txn, encodeTxnRequest({ failure: [{ request: { case: "requestTxn", value: { success: [put] } } }] }));
  harness.put(3, 100_000);
  harness.put(4, 100_000);
  harness.cancel(3, methodIndex("/etcdserverpb.KV/Put"));
  assert.deepEqual(harness.reached, []);

  harness.call(5, txn, encodeTxnRequest({ success: [remove] }));
  harness.call(6, methodIndex("/etcdserverpb.KV/DeleteRange"), encodeDeleteRangeRequest({ key: large }));
  harness.call(7, methodIndex("/etcdserverpb.KV/Compact"));
  harness.call(8, methodIndex("/etcdserverpb.Lease/LeaseRevoke"));
  assert.deepEqual(harness.proposed.splice(0), [5, 6, 7, 8]);
  harness.reached.length = 0;
  harness.call(9, methodIndex("/etcdserverpb.KV/Range"), Uint8Array.of(0x0a, 1, 107));
  harness.call(10, methodIndex("/grpc.health.v1.Health/Check"));
  harness.call(11, methodIndex("/etcdserverpb.Lease/LeaseKeepAlive"));
  harness.message(11, methodIndex("/etcdserverpb.Lease/LeaseKeepAlive"), Uint8Array.of(0x08, 1));
  assert.deepEqual(harness.reached, ["readLinearizable", "respond", "renew"]);

  harness.allowProposals(2);
  assert.deepEqual(harness.proposed, [1, 2]);
  harness.allowProposals(2);
  assert.deepEqual([harness.proposed, harness.errors], [[1, 2, 4], []]);
});

test("small puts overtake waiting writes, but only a limited amount until the queue advances", () => {
  const harness = new Harness();
  harness.allowProposals(0);
  harness.put(1, 100_000);
  for (let id = 2; id <= 40; id++) harness.put(id, 10_000);
  assert.equal(harness.proposed.splice(0).length, 27);
  harness.allowProposals(1);
  harness.put(41, 10_000);
  assert.deepEqual(harness.proposed, [1, 41]);
});

test("stops reading calls while the write queue is full, and reports that to the lease keeper", () => {
  const harness = new Harness();
  harness.allowProposals(0);
  for (let id = 1; id <= 32; id++) harness.put(id, 8 << 20);
  harness.call(33, methodIndex("/grpc.health.v1.Health/Check"));
  assert.deepEqual(new Set(harness.reached.splice(0)), new Set(["paused"]));
  harness.allowProposals(1);
  assert.deepEqual([harness.reached, harness.errors], [["propose", "respond"], []]);
});

test("a held call passes admission again, whatever it has waited for", () => {
  const harness = new Harness();
  harness.allowProposals(0);
  harness.core.requests.callers.isAuthOn = true;
  harness.call(1, methodIndex("/etcdserverpb.KV/Range"), Uint8Array.of(0x0a, 1, 107), "x.11");
  harness.call(2, methodIndex("/etcdserverpb.Maintenance/Snapshot"));
  harness.put(3, 100_000);
  harness.core.isDiverged = true;
  for (const pass of harness.barriers) pass();
  harness.allowProposals(1);
  assert.deepEqual(
    harness.errors,
    [1, 2, 3].map((callId) => ({ callId, error: new ErrDiverged() })),
  );
  assert.deepEqual(harness.reached, ["linearizable"]);
});

test("a login whose client has gone is not hashed, or not proposed if its hash has started", async () => {
  const harness = new Harness();
  const method = methodIndex("/etcdserverpb.Auth/Authenticate");
  harness.allowProposals(Infinity);
  for (const callId of [1, 2, 3, 4]) harness.call(callId, method);
  harness.credentials(1, "running");
  harness.credentials(2, "waiting");
  for (const callId of [1, 2, 3, 4]) harness.cancel(callId, method);
  harness.credentials(3, "still reading");
  // A new call reuses the ID of a canceled one.
  harness.call(4, method);
  harness.credentials(4, "wrong");
  await nextTurn();
  assert.deepEqual(harness.hashed, ["running", "wrong"]);
  assert.deepEqual(harness.proposed, []);
  // The edge counts a canceled call toward its connection's limit until it gets a reply.
  assert.deepEqual(
    harness.errors.sort((a, b) => a.callId - b.callId).map(({ error }) => error.constructor),
    [ErrContextCanceled, ErrContextCanceled, ErrContextCanceled, ErrAuthFailed],
  );
});

test("passes on a burst of watch requests in runs, each request with the caller of its own stream", (t) => {
  const harness = new Harness();
  harness.core.requests.callers.isAuthOn = true;
  const callerOf = t.mock.method(Identities.prototype, "callerOf", ({ callId }: CallBatchReader) => callId);
  const watch = methodIndex("/etcdserverpb.Watch/Watch");
  const request = (i: number): Uint8Array =>
    callRecord(100 + Math.floor(i / 300), Uint8Array.of(0x0a, i), watch, CallKind.Message);
  const burst = Buffer.concat(Array.from({ length: 3000 }, (_, i) => request(i)));
  harness.batch(burst);
  assert.ok(callerOf.mock.callCount() < 300);
  const record = new CallBatchReader();
  for (record.reset(burst, burst.length); record.next();) record.caller = record.callId;
  assert.ok(harness.applyBatch.equals(burst));
});

test("load accounting counts every watch that a burst creates or cancels", (t) => {
  const harness = new Harness({ loadAccounting: true });
  harness.core.clusterVersion = "3.7.0";
  t.mock.method(Sampler.prototype, "weigh", () => 1);
  const { mock } = t.mock.method(LoadAccounts.prototype, "watchRecord");
  const watch = methodIndex("/etcdserverpb.Watch/Watch");
  harness.batch(callRecord(1, Uint8Array.of(), watch, CallKind.Call, "10.0.0.1:1", MetadataTag.RemoteAddress));
  const accounts = mock.calls[0]!.this as LoadAccounts;
  const totalsAfter = (count: number, tag: number): unknown[] => {
    const request = callRecord(1, Uint8Array.of(tag, 0), watch, CallKind.Message);
    harness.batch(Buffer.alloc(count * request.length, request));
    const { rankings = [] } = accounts.report();
    return ["watches-created", "watches"].map((name) => rankings.find(({ measure }) => measure === name)!.total);
  };
  const [create, cancel] = [0x0a, 0x12];
  assert.deepEqual(totalsAfter(3000, create), [3000, 3000]);
  assert.ok(mock.callCount() < 300, "the requests were accounted for in runs");
  assert.deepEqual(totalsAfter(1000, cancel), [3000, 2000]);
  assert.deepEqual(totalsAfter(3000, cancel), [3000, 0]);
  assert.deepEqual(totalsAfter(1, create), [3001, 1]);
});

test("a run of messages ends at its limit, and before another stream, kind or tag, or an empty message", () => {
  const tag = Uint8Array.of(0x0a);
  const message = (callId: number, bytes: Uint8Array): Uint8Array => callRecord(callId, bytes, 0, CallKind.Message);
  const similar = message(1, tag);
  const skipped = (third: Uint8Array, countMax = 9): number => {
    const [record, batch] = [new CallBatchReader(), Buffer.concat([similar, similar, third, similar])];
    record.reset(batch, batch.length);
    record.next();
    return record.skipSimilarMessages(countMax);
  };
  assert.deepEqual([skipped(similar), skipped(similar, 2)], [3, 2]);
  const others = [message(2, tag), callRecord(1, tag, 0), message(1, Uint8Array.of(0x12)), message(1, Uint8Array.of())];
  for (const other of others) assert.equal(skipped(other), 1);
});
