/** The operations on the keys under a prefix. */
import { kvRpc, usageRpc, type KeyValue } from "../../proto/index.js";
import type { Abortable, CallOptions, Codec, KeyRange, Subscription } from "./api/common.js";
import type { Barrier, Leader, Queue, ServiceEndpoint, Session, SessionOptions } from "./api/coordination.js";
import type * as api from "./api/keyspace.js";
import type { PrefixUsage, UsageOptions } from "./api/keyspace.js";
import { callNames, checkCallOptions, checkInteger, checkNames, checkString, signalOf } from "./arguments.js";
import { text } from "./codecs.js";
import type { Context } from "./context.js";
import { keyToBytes } from "./keys.js";
import { PagedListing, sortNames } from "./listing.js";
import { MapView } from "./live-view.js";
import { transact } from "./optimistic-transaction.js";
import { KeyBarrier } from "./recipes/barriers.js";
import { observeLeader, readLeader } from "./recipes/election.js";
import { WorkQueue } from "./recipes/queue.js";
import { endpointCodec } from "./recipes/services.js";
import { SessionLease } from "./recipes/session-lease.js";
import { LeasedSession } from "./recipes/session.js";
import { revisionOf, type Rpc } from "./rpc.js";
import { rangeNames, type Scope } from "./scope.js";
import { subscribe } from "./subscription.js";
import { Draft, TransactionBuilder } from "./transaction.js";
import { RevisionWatcher } from "./watcher.js";

const readNames = [...callNames, "revision", "serializable"];
const putNames = [...callNames, "lease"];
const listNames = [...readNames, ...rangeNames, ...sortNames, "limit", "pageSize"];
const watchNames = ["signal", "key", ...rangeNames, "from", "previous", "bufferBytes"];

/** The entry is decoded on demand, so that a DecodeError cannot hide that the write was applied. */
function writeResult<T>(scope: Scope<T>, revision: number, replaced: KeyValue | undefined): api.WriteResult<T> {
  let previous: api.Entry<T> | undefined;
  return {
    revision,
    get previous() {
      return (previous ??= replaced && scope.entry(replaced));
    },
  };
}

export class PrefixKeyspace<T> implements api.Keyspace<T> {
  readonly #context: Context;
  readonly #scope: Scope<T>;

  constructor(context: Context, scope: Scope<T>) {
    this.#context = context;
    this.#scope = scope;
  }

  prefix(prefix: string): api.Keyspace<T>;
  prefix<U>(prefix: string, codec: Codec<U>): api.Keyspace<U>;
  prefix(prefix: string, codec: Codec<unknown> = this.#scope.codec): api.Keyspace<unknown> {
    return new PrefixKeyspace(this.#context, this.#scope.nested(prefix, codec));
  }

  async get(key: string, options: api.ReadOptions = {}): Promise<api.Entry<T> | undefined> {
    checkNames("get", options, readNames);
    const revision = checkInteger("revision", options.revision, 1);
    const request = { key: this.#scope.key(key), revision, serializable: options.serializable };
    const [found] = (await this.#context.rpc.range(request, options)).kvs;
    return found && this.#scope.entry(found);
  }

  async put(key: string, value: T, options: CallOptions & api.PutOptions = {}): Promise<number> {
    checkNames("put", options, putNames);
    return revisionOf(await this.#context.rpc.call(kvRpc.Put, this.#scope.putRequest(key, value, options), options));
  }

  async delete(key: string, options: CallOptions = {}): Promise<boolean> {
    checkNames("delete", options, callNames);
    return (await this.#context.rpc.call(kvRpc.DeleteRange, { key: this.#scope.key(key) }, options)).deleted > 0;
  }

  async getAndPut(key: string, value: T, options: CallOptions & api.PutOptions = {}): Promise<api.WriteResult<T>> {
    checkNames("put", options, putNames);
    const request = { ...this.#scope.putRequest(key, value, options), prevKv: true };
    const response = await this.#context.rpc.call(kvRpc.Put, request, options);
    return writeResult(this.#scope, revisionOf(response), response.prevKv);
  }

  async getAndDelete(key: string, options: CallOptions = {}): Promise<api.WriteResult<T>> {
    checkNames("delete", options, callNames);
    const request = { key: this.#scope.key(key), prevKv: true };
    const response = await this.#context.rpc.call(kvRpc.DeleteRange, request, options);
    return writeResult(this.#scope, revisionOf(response), response.prevKvs[0]);
  }

  async deleteAll(range: KeyRange, options?: CallOptions): Promise<number> {
    checkCallOptions(options);
    return (await this.#context.rpc.call(kvRpc.DeleteRange, this.#scope.explicitRange(range), options)).deleted;
  }

  async count(options: KeyRange & api.ReadOptions = {}): Promise<number> {
    checkNames("count", options, [...readNames, ...rangeNames]);
    const revision = checkInteger("revision", options.revision, 1);
    const request = { ...this.#scope.range(options), revision, serializable: options.serializable, countOnly: true };
    return (await this.#context.rpc.range(request, options)).count;
  }

  list(options: api.ListOptions = {}): api.Listing<api.Entry<T>> {
    checkNames("list", options, listNames);
    return new PagedListing(this.#context.rpc, this.#scope.range(options), options, (found) =>
      this.#scope.rangeEntry(found),
    );
  }

  keys(options: api.ListOptions = {}): api.Listing<api.KeyInfo> {
    checkNames("keys", options, listNames);
    const request = { ...this.#scope.range(options), keysOnly: true };
    return new PagedListing(this.#context.rpc, request, options, (found) => this.#scope.keyInfo(found));
  }

  usage(options: api.UsageOptions = {}): AsyncIterable<api.PrefixUsage> {
    checkNames("usage", options, [...callNames, "prefix", "separator"]);
    return listUsage(this.#context.rpc, this.#scope, options);
  }

  atomic(): api.Transaction<T> {
    const scopeOf = <U>(keyspace: api.Keyspace<U>): Scope<U> => {
      if (keyspace instanceof PrefixKeyspace && keyspace.#context === this.#context) return keyspace.#scope as Scope<U>;
      throw new TypeError("a transaction can span only keyspaces of the same client");
    };
    return new TransactionBuilder<T, never>(new Draft(this.#context.rpc, scopeOf), this.#scope);
  }

  transact<R>(body: (transaction: api.OptimisticTransaction<T>) => R | Promise<R>, options?: CallOptions): Promise<R> {
    return transact(this.#context.rpc, this.#scope, body, options);
  }

  watch(options: api.WatchOptions = {}): api.Watcher<T> {
    checkNames("watch", options, watchNames);
    checkInteger("bufferBytes", options.bufferBytes, 1);
    const startRevision = checkInteger("from", options.from, 1);
    const span = "key" in options ? this.#scope.onlyKey(options.key!, options) : this.#scope.range(options);
    return new RevisionWatcher(
      this.#context,
      this.#scope,
      { ...span, startRevision, prevKv: options.previous },
      options,
    );
  }

  async live(options: KeyRange & CallOptions = {}): Promise<api.LiveView<T>> {
    checkNames("live", options, [...callNames, ...rangeNames]);
    return MapView.open<T>(this.#context, this.#scope, this.#scope.range(options), options);
  }

  async session(options: SessionOptions = {}): Promise<Session> {
    return new LeasedSession(this.#context, this.#scope, await SessionLease.grant(this.#context, options));
  }

  async leader(election: string, options?: CallOptions): Promise<Leader | undefined> {
    return readLeader(this.#context, this.#scope.named(election, text), options);
  }

  observeLeader(election: string, options?: Abortable): Subscription<Leader | undefined> {
    const signal = signalOf(options);
    const contenders = this.#scope.named(election, text);
    return subscribe([signal], (ended) => observeLeader(this.#context, contenders, ended));
  }

  async discover(service: string, options: CallOptions = {}): Promise<api.LiveView<ServiceEndpoint>> {
    checkCallOptions(options);
    const instances = this.#scope.named(service, endpointCodec);
    return MapView.open(this.#context, instances, instances.range(), options);
  }

  barrier(name: string): Barrier {
    return new KeyBarrier(this.#context, this.#scope.nonEmptyKey(name));
  }

  queue(name: string): Queue<T> {
    return new WorkQueue(this.#context, this.#scope.named(name, this.#scope.codec));
  }
}

/** Lists key counts and sizes by prefix, through an etcd-ts extension RPC. */
async function* listUsage(rpc: Rpc, scope: Scope<unknown>, options: UsageOptions): AsyncGenerator<PrefixUsage> {
  const prefix = scope.key(options.prefix ?? "");
  const separator = keyToBytes(checkString("the separator", options.separator ?? "/"));
  // The last child of a response may continue in the next one.
  let last: PrefixUsage | undefined;
  let start: Uint8Array | undefined;
  do {
    const { children, next } = await rpc.call(usageRpc.List, { prefix, separator, start }, options);
    for (const { name: key, isGroup, usage } of children) {
      const name = scope.keyOf({ key });
      const earlier = last?.name === name && last.isGroup === isGroup ? last : undefined;
      if (last !== undefined && earlier === undefined) yield last;
      last = {
        name,
        isGroup,
        keys: (earlier?.keys ?? 0) + (usage?.keys ?? 0),
        bytes: (earlier?.bytes ?? 0) + (usage?.bytes ?? 0),
      };
    }
    start = next;
  } while (start.length > 0);
  if (last !== undefined) yield last;
}
