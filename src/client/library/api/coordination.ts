/** Public types of sessions and of the recipes that coordinate processes. */
import type { Abortable, CallOptions, Closable } from "./common.js";

export interface SessionOptions extends CallOptions {
  /** Seconds for which the session outlives this process. Default: 10. The server may raise it to its minimum. */
  readonly ttl?: number | undefined;
}

/**
 * A lease that is renewed for as long as this process runs and can reach the cluster. Closing it deletes its keys, and
 * so releases its locks. A lost session stays lost: open another. Names are relative to the keyspace that opened it.
 */
export interface Session extends Closable {
  /** The lease ID. */
  readonly id: bigint;
  /** The TTL that the server granted, in seconds. */
  readonly ttl: number;
  /**
   * Aborted with `SessionLostError` before the server can have expired the lease, or with `ClosedError` by `close()`.
   * Reading this property checks the clock, so `session.signal.aborted` is correct even after a blocked event loop.
   */
  readonly signal: AbortSignal;
  /** Waits for an exclusive lock, which is granted in order of arrival. It is not reentrant. */
  lock(name: string, options?: Abortable): Promise<Lock>;
  /** Returns the exclusive lock, or undefined if it is held or awaited by others. `timeoutMs` limits the whole call. */
  tryLock(name: string, options?: CallOptions): Promise<Lock | undefined>;
  /** Waits for a shared lock. It excludes `lock(name)`, but not other shared locks. */
  readLock(name: string, options?: Abortable): Promise<Lock>;
  /** Waits for a lock that has up to `permits` holders. All contenders must pass the same number. */
  semaphore(name: string, permits: number, options?: Abortable): Promise<Lock>;
  /** Waits to become the leader of an election. `value` is what observers see, such as an address. */
  campaign(name: string, value: string, options?: Abortable): Promise<Leadership>;
  /**
   * Campaigns, runs `task` as the leader, and resigns when it ends. The task must stop when its signal is aborted.
   * Rejects with the signal's reason if that happened, even if the task returned normally. Closing the session
   * aborts the signal, but keeps the leadership until the task ends.
   */
  lead<R>(
    name: string,
    task: (signal: AbortSignal, leadership: Leadership) => Promise<R>,
    options?: Abortable & { readonly value?: string | undefined },
  ): Promise<R>;
  /** Publishes a service instance, in the format of clientv3's `endpoints` package, until the result is closed. */
  register(service: string, endpoint: ServiceEndpoint, options?: Abortable): Promise<Registration>;
  /** Waits until `count` participants have entered a double barrier. */
  enterBarrier(name: string, count: number, options?: Abortable): Promise<BarrierParticipant>;
}

/** Identifies one acquisition of a lock. As a condition of a transaction, it holds only while the lock is held. */
export interface Fence {
  /** The lock holder's key, including all prefixes. */
  readonly key: string;
  /** A revision that is higher for each later holder. Pass it to other systems as a fencing token. */
  readonly fence: number;
}

/** A held lock. Closing it releases it. During an outage, that continues in the background. */
export interface Lock extends Fence, Closable {
  /** Aborted with `SessionLostError` if the lock is or may be lost, or with `ClosedError` when it is released. */
  readonly signal: AbortSignal;
}

/** The leadership of an election. Closing it resigns. */
export interface Leadership extends Lock {
  /** Changes the value that observers see. Rejects with `SessionLostError` if the leadership is lost. */
  proclaim(value: string, options?: CallOptions): Promise<void>;
}

export interface Leader {
  readonly value: string;
  /** The `fence` of the leader's `Leadership`. */
  readonly fence: number;
}

/** An instance of a service. */
export interface ServiceEndpoint {
  readonly addr: string;
  /** Any JSON value. */
  readonly metadata?: unknown;
}

/** A published service instance. Closing it withdraws it. */
export interface Registration extends Closable {
  /** Aborted with `SessionLostError` if the session is lost or another client deletes the key. Register again then. */
  readonly signal: AbortSignal;
}

/** A participant in a double barrier. Closing it leaves without waiting. */
export interface BarrierParticipant extends Closable {
  /** Leaves the barrier, and waits until all participants have left it or lost their sessions. */
  leave(options?: Abortable): Promise<void>;
}

/** A gate that blocks waiters while it is held. */
export interface Barrier {
  /** Closes the gate, and returns false if it was already closed. With a session, it opens when the session ends. */
  hold(options?: CallOptions & { readonly lease?: Session | undefined }): Promise<boolean>;
  release(options?: CallOptions): Promise<void>;
  /** Waits until the gate is open. */
  wait(options?: Abortable): Promise<void>;
}

/** A first-in, first-out work queue. Each item is delivered until a consumer completes it. */
export interface Queue<T> {
  push(value: T, options?: CallOptions): Promise<void>;
  /** Returns the number of items that have not been completed, including claimed and delayed ones. */
  size(options?: CallOptions): Promise<number>;
  /** Waits for the oldest unclaimed item, and claims it for as long as `session` lives. */
  take(session: Session, options?: Abortable): Promise<QueueItem<T>>;
}

/** A claimed item. Closing it without completing it returns it to the queue. */
export interface QueueItem<T> extends Closable {
  /** Throws `DecodeError` if the codec rejects the item. Complete the item to discard it. */
  readonly value: T;
  /** The number of times that the item has been claimed, including this one. */
  readonly deliveries: number;
  /** Aborted with `SessionLostError` if the claim is or may be lost, or with `ClosedError` when it is given up. */
  readonly signal: AbortSignal;
  /** Returns the item to the queue after at least this many seconds, even if this process has exited by then. */
  retryAfter(seconds: number, options?: CallOptions): Promise<void>;
  /** Removes the item. Rejects with `SessionLostError` if the claim was lost, and another consumer may get the item. */
  complete(options?: CallOptions): Promise<void>;
}
