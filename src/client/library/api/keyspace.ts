/** Public types for reading, writing and watching keys. */
import type { Abortable, CallOptions, Closable, Codec, KeyRange, Subscription } from "./common.js";
import type { Barrier, Fence, Leader, Queue, ServiceEndpoint, Session, SessionOptions } from "./coordination.js";

/**
 * The keys under a prefix, whose values have the type `T`. Keys and names are relative to the prefix. Bytes of a key
 * that are not valid UTF-8 appear as the lone surrogates U+DC80 to U+DCFF, so every key has an exact string form.
 */
export interface Keyspace<T> {
  /** Returns the keyspace under a longer prefix. No separator is added. */
  prefix(prefix: string): Keyspace<T>;
  prefix<U>(prefix: string, codec: Codec<U>): Keyspace<U>;
  get(key: string, options?: ReadOptions): Promise<Entry<T> | undefined>;
  /** Returns the revision of the write. */
  put(key: string, value: T, options?: CallOptions & PutOptions): Promise<number>;
  /** Returns whether the key existed. */
  delete(key: string, options?: CallOptions): Promise<boolean>;
  /** Like `put`, but also returns the entry that it replaced. */
  getAndPut(key: string, value: T, options?: CallOptions & PutOptions): Promise<WriteResult<T>>;
  /** Like `delete`, but returns the deleted entry. */
  getAndDelete(key: string, options?: CallOptions): Promise<WriteResult<T>>;
  /** Returns the number of deleted keys. The range must be explicit: `{ prefix: "" }` deletes the whole keyspace. */
  deleteAll(range: KeyRange, options?: CallOptions): Promise<number>;
  count(options?: KeyRange & ReadOptions): Promise<number>;
  /** Lists entries, by default in key order. All pages are read at the same revision. */
  list(options?: ListOptions): Listing<Entry<T>>;
  /** Like `list`, without transferring the values. */
  keys(options?: ListOptions): Listing<KeyInfo>;
  /**
   * Lists the children of a prefix in key order, with their sizes, without reading them. This is an etcd-ts extension:
   * etcd rejects it with the code "Unimplemented".
   */
  usage(options?: UsageOptions): AsyncIterable<PrefixUsage>;
  /** Begins a transaction. Nothing is sent until `commit()`. */
  atomic(): Transaction<T>;
  /**
   * Runs `body` on a consistent snapshot, and commits its writes if no key that it read has changed. Otherwise it runs
   * `body` again, so `body` must have no other side effects.
   */
  transact<R>(body: (transaction: OptimisticTransaction<T>) => R | Promise<R>, options?: CallOptions): Promise<R>;
  /** Starts a watch. It survives lost connections and members without missing or repeating an event. */
  watch(options?: WatchOptions): Watcher<T>;
  /** Loads a range into memory, and keeps it current. */
  live(options?: KeyRange & CallOptions): Promise<LiveView<T>>;
  session(options?: SessionOptions): Promise<Session>;
  /** Returns the current leader of an election. */
  leader(election: string, options?: CallOptions): Promise<Leader | undefined>;
  /** Yields the current leader, and then the new one after each change. A slow consumer skips to the latest. */
  observeLeader(election: string, options?: Abortable): Subscription<Leader | undefined>;
  /** Returns the registered instances of a service. Keys that are not valid registrations are left out. */
  discover(service: string, options?: CallOptions): Promise<LiveView<ServiceEndpoint>>;
  barrier(name: string): Barrier;
  queue(name: string): Queue<T>;
}

export interface KeyInfo {
  readonly key: string;
  readonly createRevision: number;
  readonly modRevision: number;
  /** The number of writes since the key was created. */
  readonly version: number;
}

export interface Entry<T> extends KeyInfo {
  readonly value: T;
  /** In JSON, it is a decimal string. */
  readonly lease: bigint | undefined;
}

export interface WriteResult<T> {
  readonly revision: number;
  /** Undefined if the key did not exist. Throws `DecodeError` if the codec rejects the value. */
  readonly previous: Entry<T> | undefined;
}

export interface ReadOptions extends CallOptions {
  /** Reads the state at this revision. Default: the latest. */
  readonly revision?: number | undefined;
  /** Reads the member's own state, which works without a quorum but may be stale. */
  readonly serializable?: boolean | undefined;
}

export interface PutOptions {
  /** The key is deleted when this session or lease ends. Without it, the key is detached from any earlier lease. */
  readonly lease?: Session | bigint | undefined;
}

export interface ListOptions extends KeyRange, ReadOptions {
  /** Default: "key". Any order but ascending keys is read in one request, and makes the server sort the whole range. */
  readonly sortBy?: "key" | "createRevision" | "modRevision" | "version" | "value" | undefined;
  readonly descending?: boolean | undefined;
  /** Maximum number of results. */
  readonly limit?: number | undefined;
  /** Maximum number of results per request. Default: 1,000. */
  readonly pageSize?: number | undefined;
}

export interface Listing<Item> extends AsyncIterable<Item> {
  /** The revision that is listed, or 0 before the first page. Watch from `revision + 1` to see all later changes. */
  readonly revision: number;
  toArray(): Promise<Item[]>;
}

export interface UsageOptions extends CallOptions {
  readonly prefix?: string | undefined;
  /** Keys are grouped up to the next separator after the prefix. Default: "/". */
  readonly separator?: string | undefined;
}

/** Counts only keys that the user may read. `bytes` is the size of the keys and their current values. */
export interface PrefixUsage {
  /** A key, or the common prefix of a group. */
  readonly name: string;
  readonly isGroup: boolean;
  readonly keys: number;
  readonly bytes: number;
}

/** Holds if each given property of the key compares as required. An absent key has revisions and a version of 0. */
export interface Condition<T> {
  readonly key: string;
  /** The stored property is on the left. Default: "=". */
  readonly compare?: "=" | "!=" | "<" | ">" | undefined;
  readonly exists?: boolean;
  /** Compared as bytes. Never holds for an absent key. */
  readonly value?: T;
  readonly createRevision?: number;
  readonly modRevision?: number;
  readonly version?: number;
  readonly lease?: bigint | undefined;
}

/** Conditions and operations that are applied atomically. `Read` is the type of the values that it reads. */
export interface Transaction<T, Read = never> {
  /**
   * Adds conditions. A result of a read, from any keyspace, holds if its key is unchanged; a copy of one counts as a
   * `Condition` in this keyspace. A lock holds while it is held.
   */
  check(...conditions: readonly (KeyInfo | Fence | Condition<T>)[]): this;
  put(key: string, value: T, options?: PutOptions): this;
  delete(key: string): this;
  deleteAll(range: KeyRange): this;
  get(key: string): Transaction<T, Read | T>;
  list(options?: KeyRange & Pick<ListOptions, "limit" | "sortBy" | "descending">): Transaction<T, Read | T>;
  /** The operations that follow are applied if a condition fails, instead of those before. */
  otherwise(): this;
  /** The conditions and operations that follow use the prefix and codec of another keyspace of the same client. */
  in<U>(keyspace: Keyspace<U>): Transaction<U, Read>;
  commit(options?: CallOptions): Promise<CommitResult<Read>>;
}

export interface CommitResult<Read> {
  /** Whether all conditions held. */
  readonly ok: boolean;
  readonly revision: number;
  /** The result of each `get` that was applied, in order. */
  readonly entries: readonly (Entry<Read> | undefined)[];
  /** The result of each `list` that was applied, in order. */
  readonly lists: readonly (readonly Entry<Read>[])[];
}

/** The view of the keyspace in `transact`. Reads see the transaction's own writes. */
export interface OptimisticTransaction<T> {
  /** Commits only while the lock is held. Otherwise, `transact` rejects with `SessionLostError`. */
  check(lock: Fence): void;
  get(key: string): Promise<T | undefined>;
  put(key: string, value: T, options?: PutOptions): void;
  delete(key: string): void;
}

export interface WatchOptions extends KeyRange, Abortable {
  /** Watches only this key. */
  readonly key?: string;
  /** The first revision to deliver. Default: the one after `ready`. */
  readonly from?: number | undefined;
  /** Whether events include the entry that they replace. */
  readonly previous?: boolean | undefined;
  /** Unread events are buffered up to this size. Later ones are then fetched when they are needed. Default: 8 MiB. */
  readonly bufferBytes?: number | undefined;
}

/** Yields all events of one revision at a time. It can be iterated once, and leaving the loop closes it. */
export interface Watcher<T> extends AsyncIterable<readonly WatchEvent<T>[]>, Closable {
  /** Resolves to the member's revision once it has created the watch. */
  readonly ready: Promise<number>;
  /** All events up to this revision have been yielded. To continue in another watch, use `from: revision + 1`. */
  readonly revision: number;
}

/** A change of one key. `previous` requires that option, and is also undefined if it has been compacted. */
export type WatchEvent<T> = {
  readonly key: string;
  readonly revision: number;
  readonly previous: Entry<T> | undefined;
} & ({ readonly type: "put"; readonly entry: Entry<T> } | { readonly type: "delete"; readonly entry: undefined });

/**
 * An in-memory copy of a range as of `revision`. It lags while the cluster is unreachable, and then catches up. After a
 * failure that it cannot recover from, or once it is closed, every read throws.
 */
export interface LiveView<T> extends Iterable<[key: string, value: T]>, Closable {
  readonly revision: number;
  /** Whether the view is receiving changes. False once an interruption is detected, and after it has ended. */
  readonly isCurrent: boolean;
  /** Waits until the view includes all writes up to `revision`. `timeoutMs` limits the whole wait. */
  waitFor(revision: number, options?: CallOptions): Promise<void>;
  readonly size: number;
  has(key: string): boolean;
  get(key: string): T | undefined;
  /** Returns the whole entry, for example to use it as a condition. */
  entry(key: string): Entry<T> | undefined;
  keys(): IterableIterator<string>;
  values(): IterableIterator<T>;
  /** Yields the changes after this call. Changes of a key that a slow consumer has not read yet are merged. */
  changes(options?: Abortable): Subscription<readonly Change<T>[]>;
}

/** `entry` is undefined if the key was deleted, and `previous` if it was created. */
export interface Change<T> {
  readonly key: string;
  readonly entry: Entry<T> | undefined;
  readonly previous: Entry<T> | undefined;
}
