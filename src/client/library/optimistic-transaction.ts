/** Software transactional memory: runs a function on a snapshot, and again if the keys that it read have changed. */
import { createdAt, deleteOp, kvRpc, modifiedAt, putOp, rangeOp, rangesOf } from "../../proto/index.js";
import type { KeyValue, PutRequestInit, RangeResponse } from "../../proto/index.js";
import { Backoff } from "../core/index.js";
import type { CallOptions } from "./api/common.js";
import type { Fence } from "./api/coordination.js";
import type { OptimisticTransaction, PutOptions } from "./api/keyspace.js";
import { checkCallOptions, checkInteger, checkNames, checkString } from "./arguments.js";
import { ClosedError, CompactedError, SessionLostError } from "./errors.js";
import { keyToBytes } from "./keys.js";
import { revisionOf, type Rpc } from "./rpc.js";
import type { Scope } from "./scope.js";

export async function transact<T, R>(
  rpc: Rpc,
  scope: Scope<T>,
  body: (transaction: OptimisticTransaction<T>) => R | Promise<R>,
  options: CallOptions = {},
): Promise<R> {
  checkCallOptions(options);
  for (let backoff: Backoff | undefined; ; backoff ??= new Backoff()) {
    await backoff?.wait(options.signal);
    options.signal?.throwIfAborted();
    const attempt = new Attempt(rpc, scope, options);
    try {
      const result = await body(attempt);
      if (await attempt.commit()) return result;
    } catch (error) {
      if (!(error instanceof CompactedError && attempt.isSnapshotCompacted)) throw error;
    }
  }
}

class Attempt<T> implements OptimisticTransaction<T> {
  isSnapshotCompacted = false;
  readonly #rpc: Rpc;
  readonly #scope: Scope<T>;
  readonly #options: CallOptions;
  /** The first read, whose revision is that of the snapshot. */
  #first: Promise<RangeResponse> | undefined;
  readonly #reads = new Map<string, KeyValue | undefined>();
  /** Null is a deletion. */
  readonly #writes = new Map<string, PutRequestInit | null>();
  readonly #fences: Fence[] = [];
  #isFinished = false;

  constructor(rpc: Rpc, scope: Scope<T>, options: CallOptions) {
    this.#rpc = rpc;
    this.#scope = scope;
    this.#options = options;
  }

  check({ key, fence }: Fence): void {
    if (this.#isFinished) throw new ClosedError("transaction");
    this.#fences.push({ key: checkString("the lock's key", key), fence: checkInteger("fence", fence ?? 0, 1) });
  }

  async get(key: string): Promise<T | undefined> {
    const written = this.#writes.get(key);
    if (written !== undefined) return written === null ? undefined : this.#scope.codec.decode(written.value!);
    if (!this.#reads.has(key)) this.#reads.set(key, (await this.#read(key)).kvs[0]);
    const found = this.#reads.get(key);
    return found === undefined ? undefined : this.#scope.entry(found).value;
  }

  put(key: string, value: T, options: PutOptions = {}): void {
    checkNames("put", options, ["lease"]);
    this.#write(key, this.#scope.putRequest(key, value, options));
  }

  delete(key: string): void {
    this.#write(key, null);
  }

  /** Returns false if a key that was read has changed. */
  async commit(): Promise<boolean> {
    this.#isFinished = true;
    const isWrite = this.#writes.size > 0;
    if (!isWrite && this.#fences.length === 0) return true;
    const scope = this.#scope;
    const compare = Array.from(isWrite ? this.#reads : [], ([key, found]) =>
      modifiedAt(scope.key(key), found?.modRevision ?? 0),
    );
    const success = Array.from(this.#writes, ([key, put]) =>
      put === null ? deleteOp({ key: scope.key(key) }) : putOp(put),
    );
    compare.push(...this.#fences.map(({ key, fence }) => createdAt(keyToBytes(key), fence)));
    const failure = this.#fences.map(({ key }) => rangeOp({ key: keyToBytes(key) }));
    const response = await this.#rpc.call(
      kvRpc.Txn,
      { compare, success, failure },
      this.#options,
      isWrite ? "write" : "repeatable",
    );
    if (response.succeeded) return true;
    const lost = this.#fences.find(({ fence }, i) => rangesOf(response)[i]?.kvs[0]?.createRevision !== fence);
    if (lost !== undefined) throw new SessionLostError(`the lock ${JSON.stringify(lost.key)} is no longer held`);
    return false;
  }

  /** A write after the body has returned, as from a forgotten `await`, would be lost silently. */
  #write(key: string, put: PutRequestInit | null): void {
    if (this.#isFinished) throw new ClosedError("transaction");
    this.#writes.set(key, put);
  }

  async #read(key: string): Promise<RangeResponse> {
    const request = { key: this.#scope.key(key) };
    if (this.#first === undefined) return (this.#first = this.#rpc.range(request, this.#options));
    try {
      return await this.#rpc.range({ ...request, revision: revisionOf(await this.#first) }, this.#options);
    } catch (error) {
      this.isSnapshotCompacted ||= error instanceof CompactedError;
      throw error;
    }
  }
}
