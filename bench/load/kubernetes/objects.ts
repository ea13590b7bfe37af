/** One thread's objects of one resource, and the requests with which API servers write them. */
import { setTimeout as delay } from "node:timers/promises";
import type { EtcdClient } from "../../../src/client/index.js";
import { deleteOp, kvRpc, leaseRpc, modifiedAt, putOp, rangeOp } from "../../../src/proto/index.js";
import type { TxnRequestInit } from "../../../src/proto/index.js";
import { namespacePrefix, nextLeaseId, type LeaseIds } from "./keys.js";
import { events, eventsPerLease, eventTtlSeconds, podDeleteShare, pods, type Resource } from "./model.js";
import { newValue, type Stamp } from "./values.js";

/** Far above the limits on latency, so that an overload ends as a backlog and not with failed requests. */
export const requestTimeoutMs = 60_000;
/** Larger transactions would fill faster, but inflate the memory of etcd, which retains a number of Raft entries. */
const batchBytes = 10_000;
const inFlight = -1;
/** The shortest TTL of the initial events. It outlasts the requests that attach them. */
const eventTtlSecondsMin = 120;

const callOptions = (): { deadline: number } => ({ deadline: performance.now() + requestTimeoutMs });

export class Objects {
  readonly resource: Resource;
  /** One connection for each API server. */
  readonly clients: readonly EtcdClient[];
  readonly #thread: number;
  readonly #leaseIds: LeaseIds;
  /** The mod revision of each object: 0 if it is absent, or `inFlight`. */
  readonly #revisions: Float64Array;
  /** The leases of the events, each for `eventsPerLease` consecutive ones. */
  readonly #leases = new Map<number, Promise<bigint>>();
  #createdEvents = 0;
  /** Size of the values written. */
  sentBytes = 0;

  constructor(
    resource: Resource,
    clients: readonly EtcdClient[],
    { nodes, thread, leaseIds }: { readonly nodes: number; readonly thread: number; readonly leaseIds: LeaseIds },
  ) {
    this.resource = resource;
    this.clients = clients;
    this.#thread = thread;
    this.#leaseIds = leaseIds;
    this.#revisions = new Float64Array(nodes * resource.objectsPerNode);
  }

  get count(): number {
    return this.#revisions.length;
  }

  /**
   * Yields tasks that put `puts` values, cycling through the objects. It starts at the last one, because the events
   * with the highest numbers are the last to expire.
   */
  *bulkPuts(puts: number): Generator<() => Promise<void>> {
    const batch = Math.min(this.count, Math.ceil(batchBytes / this.resource.bytes));
    for (let done = 0; done < puts; done += batch) {
      const length = Math.min(batch, puts - done);
      yield () => this.#putAll(Array.from({ length }, (_, i) => this.count - 1 - ((done + i) % this.count)));
    }
  }

  /** Creates, updates or deletes one object, on condition that it is unchanged. Throws if that fails. */
  async write(dueMs: number, phase: number): Promise<void> {
    if (this.resource === events) {
      const object = this.count + this.#createdEvents++;
      await this.#writeGuarded(object, { dueMs, phase, previousRevision: 0 }, await this.#leaseOf(object));
      return;
    }
    let object: number;
    while ((object = this.#idleObject()) < 0) await delay(1);
    const previousRevision = this.#revisions[object]!;
    this.#revisions[object] = inFlight;
    let revision = previousRevision;
    try {
      revision = await this.#writeGuarded(object, { dueMs, phase, previousRevision }, 0n);
    } finally {
      this.#revisions[object] = revision;
    }
  }

  /** Returns the object's new mod revision. */
  async #writeGuarded(object: number, stamp: Stamp, lease: bigint): Promise<number> {
    const key = this.#keyOf(object);
    const isDelete = this.resource === pods && stamp.previousRevision > 0 && Math.random() < podDeleteShare;
    const revision = await this.#commit({
      compare: [modifiedAt(key, stamp.previousRevision)],
      success: [isDelete ? deleteOp({ key }) : putOp({ key, value: this.#newValue(stamp), lease })],
      failure: [rangeOp({ key })],
    });
    return isDelete ? 0 : revision;
  }

  async #putAll(objects: readonly number[]): Promise<void> {
    const leases = this.resource === events ? await Promise.all(objects.map((each) => this.#leaseOf(each))) : [];
    const stamp = { dueMs: 0, phase: 0, previousRevision: 0 };
    const revision = await this.#commit({
      success: objects.map((each, i) =>
        putOp({ key: this.#keyOf(each), value: this.#newValue(stamp), lease: leases[i] }),
      ),
    });
    // Concurrent puts of one object can return in any order.
    for (const each of objects) this.#revisions[each] = Math.max(this.#revisions[each]!, revision);
  }

  async #commit(request: TxnRequestInit): Promise<number> {
    const { succeeded, header } = await this.#anyClient().invoke(kvRpc.Txn, request, callOptions());
    if (!succeeded) throw new Error("an object does not have the revision of its last acknowledged write");
    return header!.revision;
  }

  /** The leases of the initial events end one after another, so that events expire as fast as they are created. */
  #leaseOf(event: number): Promise<bigint> {
    const group = Math.floor(event / eventsPerLease);
    let lease = this.#leases.get(group);
    if (lease === undefined) {
      const share = Math.min(1, ((group + 1) * eventsPerLease) / this.count);
      const TTL = Math.max(eventTtlSecondsMin, Math.round(share * eventTtlSeconds));
      const request = { ID: nextLeaseId(this.#leaseIds), TTL };
      const grant = this.#anyClient().invoke(leaseRpc.LeaseGrant, request, callOptions());
      this.#leases.set(group, (lease = grant.then(({ ID }) => ID)));
    }
    return lease;
  }

  /** Returns a random object without a write in flight, or -1. */
  #idleObject(): number {
    const first = Math.floor(Math.random() * this.count);
    for (let i = 0; i < this.count; i++) {
      const object = (first + i) % this.count;
      if (this.#revisions[object] !== inFlight) return object;
    }
    return -1;
  }

  #newValue(stamp: Stamp): Buffer {
    const value = newValue(this.resource.bytes, stamp);
    this.sentBytes += value.length;
    return value;
  }

  #keyOf(object: number): Buffer {
    return Buffer.from(`${namespacePrefix(this.resource, object)}object-${this.#thread}-${object}`, "latin1");
  }

  #anyClient(): EtcdClient {
    return this.clients[Math.floor(Math.random() * this.clients.length)]!;
  }
}
