/**
 * Compares reverts with a model, while another client writes, revokes leases and compacts between any two requests, and
 * requests and responses are lost. SEED=<n> selects the run.
 */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { EtcdClient } from "../../../src/client/index.js";
import { ErrCompacted, ErrTimeout } from "../../../src/proto/errors/index.js";
import {
  alignKeys,
  BatchWriter,
  Plan,
  RangeReader,
  type PlanListener,
  type SkipReason,
} from "../../../src/tools/bulk/index.js";
import {
  base64,
  chooseSeed,
  Cluster,
  hangMs,
  Prng,
  testWithBoth,
  type ClusterMember,
  type JsonObject,
  isLongRun,
} from "../../support/index.js";

type State = Map<string, { readonly value: string; readonly lease: bigint }>;

const seed = chooseSeed();
const rounds = isLongRun() ? 1000 : 40;
const range = { key: Buffer.from("p/"), rangeEnd: Buffer.from("p0") };
const keys = ["p", "p0", ...Array.from({ length: 40 }, (_, i) => `p/${i}`)];

/** The other client. `state` is what the store would hold without any revert since the last `read`. */
class Writer {
  state: State = new Map();
  revision = 1;
  lease = 0n;
  readonly #member: ClusterMember;
  readonly #prng: Prng;

  constructor(member: ClusterMember, prng: Prng) {
    this.#member = member;
    this.#prng = prng;
  }

  /** Puts or deletes a random key, and returns it. */
  async write(): Promise<string> {
    const key = this.#prng.pick(keys);
    const [value, lease] = [this.#prng.pick(["", "a", "b", "c"]), this.#prng.oneIn(4) ? this.lease : 0n];
    if (this.#prng.oneIn(3) && this.state.delete(key)) await this.#call("KV/DeleteRange", { key: base64(key) });
    else {
      await this.#call("KV/Put", { key: base64(key), value: base64(value), lease: String(lease) });
      this.state.set(key, { value, lease });
    }
    return key;
  }

  async replaceLease(): Promise<void> {
    if (this.lease > 0n) await this.#call("Lease/LeaseRevoke", { ID: String(this.lease) });
    for (const [key, { lease }] of this.state) if (lease > 0n) this.state.delete(key);
    await this.#call("Lease/LeaseGrant", { ID: String(++this.lease), TTL: "3600" });
  }

  async compact(): Promise<void> {
    await this.#call("KV/Compact", { revision: String(this.revision) }).catch((error: Error) =>
      assert.match(error.message, /compacted/),
    );
  }

  async read(reader: RangeReader): Promise<State> {
    const { kvs, header } = await reader.get({ key: Buffer.of(0), rangeEnd: Buffer.of(0) });
    this.revision = header!.revision;
    this.state = new Map(
      kvs.map(({ key, value, lease }) => [
        Buffer.from(key).toString(),
        { value: Buffer.from(value).toString(), lease },
      ]),
    );
    return new Map(this.state);
  }

  async #call(method: string, request: JsonObject): Promise<void> {
    this.revision = Number(((await this.#member.call(method, request))["header"] as JsonObject)["revision"]);
  }
}

testWithBoth("a revert restores or reports each key, and overwrites no concurrent write", async (t, { etcd }) => {
  t.diagnostic(`SEED=${seed}`);
  const cluster = await Cluster.start([[etcd]], ["--unsafe-no-fsync", "--max-txn-ops=6"]);
  t.after(() => cluster.stop());
  const client = new EtcdClient({ endpoints: [`127.0.0.1:${cluster.members[0]!.clientPort}`] });
  t.after(() => client.close());
  const prng = new Prng(seed);
  const [other, observer] = [new Writer(cluster.members[0]!, prng), new RangeReader(client, hangMs)];
  const reached = new Set<string>();

  /** Runs one revert, and checks its effect. */
  const attempt = async (target: State, revision: number, onlyMissing: boolean): Promise<string> => {
    const [before, currentRevision] = [await other.read(observer), other.revision];
    const [written, skipped] = [new Set<string>(), new Map<string, SkipReason>()];
    const invoke: EtcdClient["invoke"] = async (...args) => {
      while (prng.oneIn(2)) written.add(await other.write());
      if (prng.oneIn(40)) await other.replaceLease();
      if (prng.oneIn(60)) await other.compact();
      const response = prng.oneIn(40) ? null : await client.invoke(...args);
      if (response === null || prng.oneIn(40)) throw new ErrTimeout();
      return response;
    };
    const reader = new RangeReader({ invoke }, hangMs);
    const listener: PlanListener = { skipped: (key, reason) => skipped.set(Buffer.from(key).toString(), reason) };
    const plan = new Plan({ reader, listener, onlyMissing, includesLeased: true });
    let outcome = "complete";
    try {
      for await (const change of alignKeys(
        reader.keys({ ...range, revision: currentRevision }),
        reader.keys({ ...range, revision }),
      ))
        await plan.add(change);
      await plan.apply(new BatchWriter({ invoke }, hangMs, t.signal));
    } catch (error) {
      const cause = (error as Error).cause ?? error;
      assert.ok(cause instanceof ErrTimeout || cause instanceof ErrCompacted, error as Error);
      outcome = cause instanceof ErrTimeout ? "interrupted" : "compacted";
    }
    const [unreverted, after] = [other.state, await other.read(observer)];
    const alive = (state: State, key: string): unknown =>
      [0n, other.lease].includes(state.get(key)?.lease ?? 0n) ? state.get(key) : undefined;
    for (const key of keys) {
      // A key that was created and deleted again looks as if it had been missing all along.
      const isChanged = written.has(key) && (before.has(key) || unreverted.has(key));
      const isExempt = isChanged || skipped.has(key) || !key.startsWith("p/") || (onlyMissing && before.has(key));
      const isCertain = outcome === "complete" && !written.has(key);
      const isUnreverted = isExempt || (!isCertain && isDeepStrictEqual(after.get(key), unreverted.get(key)));
      assert.deepEqual(after.get(key), isUnreverted ? unreverted.get(key) : alive(target, key), key);
    }
    for (const [key, reason] of skipped) {
      reached.add(reason);
      assert.ok(
        reason === "conflict"
          ? written.has(key) || alive(before, key) !== before.get(key)
          : alive(target, key) !== target.get(key),
        `${key}: ${reason}`,
      );
    }
    assert.equal(plan.counts.skipped, skipped.size);
    reached.add(outcome);
    return outcome;
  };

  for (let round = 0; round < rounds; round++) {
    for (let i = 0; i < 10; i++) await other.write();
    const [target, revision, onlyMissing] = [await other.read(observer), other.revision, prng.oneIn(3)];
    for (let i = 0; i < 25; i++) await other.write();
    if (prng.oneIn(4)) await other.replaceLease();
    for (let attempts = 0; (await attempt(target, revision, onlyMissing)) === "interrupted"; attempts++)
      assert.ok(attempts < 100);
  }
  for (const name of ["complete", "interrupted", "conflict", "lease-ended"]) assert.ok(reached.has(name), name);
});
