import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { silentLogger } from "../../../platform/base/index.js";
import type { EtcdClient } from "../../../client/index.js";
import {
  decodeLeaseRevokeRequest,
  encodeLeaseGrantResponse,
  encodeWatchResponse,
  newRangeResponse,
  newTxnResponse,
  type Method,
} from "../../../proto/index.js";
import type { KvStore } from "./kv-store.js";
import { LeasingKv } from "./leasing.js";

/** A fake cluster that grants leases and sends nothing on streams except the messages in `watched`. */
class FakeCluster {
  granted = 0n;
  readonly revoked: bigint[] = [];
  renewals = 0;
  readonly watched: Uint8Array[] = [];

  async invoke<Request, Response>(
    { path, encode, decode }: Method<Request, Response>,
    request: Request,
  ): Promise<Response> {
    if (path.endsWith("LeaseGrant")) return decode(encodeLeaseGrantResponse({ ID: ++this.granted, TTL: 60 }));
    this.revoked.push(decodeLeaseRevokeRequest(encode(request)).ID);
    return decode(new Uint8Array());
  }

  async open(method: string): Promise<unknown> {
    const messages = method.endsWith("Watch") ? this.watched.splice(0) : [];
    const change = method.endsWith("LeaseKeepAlive") ? 1 : 0;
    this.renewals += change;
    let cancel = (): void => {};
    const cancelled = new Promise<void>((resolve) => (cancel = resolve));
    void cancelled.then(() => (this.renewals -= change));
    return {
      send: () => {},
      cancel,
      async *messages() {
        yield* messages;
        await cancelled;
      },
    };
  }

  /** Creates a leasing layer in front of this cluster, with `range` serving the inner store's reads. */
  serve(t: TestContext, range: KvStore["range"], txn?: KvStore["txn"]): LeasingKv {
    // Mock timers, because the 60-second lease would otherwise keep the process alive.
    t.mock.timers.enable({ apis: ["setTimeout"] });
    const client = this as unknown as EtcdClient;
    const inner = { range, txn } as KvStore;
    return new LeasingKv(inner, { client, namespace: null, prefix: "leases/", logger: silentLogger });
  }
}

test("stops renewing a lease when the rest of the session setup fails", async (t) => {
  const cluster = new FakeCluster();
  cluster.serve(t, async () => {
    if (cluster.granted < 2n) throw new Error("not now");
    return newRangeResponse();
  });
  while (cluster.granted < 2n) await delay(10);
  await delay(10);
  assert.equal(cluster.renewals, 1);
});

test("revokes its lease when the watch for release requests is canceled", async (t) => {
  const cluster = new FakeCluster();
  const cancelReason = "etcdserver: mvcc: required revision has been compacted";
  cluster.watched.push(encodeWatchResponse({ created: true }));
  cluster.watched.push(encodeWatchResponse({ canceled: true, compactRevision: 7, cancelReason }));
  cluster.serve(t, async () => newRangeResponse());
  while (cluster.granted < 2n) await delay(10);
  assert.deepEqual(cluster.revoked, [1n]);
});

test("serves a leased key from memory, except to a client with a token", async (t) => {
  let reads = 0;
  const read = () => (reads++, newRangeResponse());
  const kv = new FakeCluster().serve(
    t,
    async () => read(),
    async () => ({
      ...newTxnResponse(),
      succeeded: true,
      responses: [{ response: { case: "responseRange", value: read() } }],
    }),
  );
  /** Returns whether the cluster was asked. */
  const isForwarded = async (token?: string): Promise<boolean> => {
    const before = reads;
    await kv.range({ key: Buffer.from("a") }, { token, signal: t.signal });
    return reads > before;
  };
  while (await isForwarded()) await delay(10);
  assert.deepEqual([await isForwarded("t"), await isForwarded("t")], [true, true]);
});
