/**
 * Watches of many clients on the same keys as few watches of the cluster.
 *
 * Invariant: a client's watcher only joins a watch that has not yet passed on anything the watcher waits for. What it
 * has had already it leaves out by itself (client-watcher.ts).
 */
import { Watch, type EtcdClient } from "../../../client/index.js";
import { registry } from "../../../platform/metrics/index.js";
import { newWatchResponse } from "../../../proto/index.js";
import type { ResponseHeader, WatchResponse } from "../../../proto/index.js";
import type { ClientWatcher } from "./client-watcher.js";
import type { Namespace } from "./namespace.js";

/** In whose name a watch is. Those of different tokens are never shared: their rights may differ. */
interface WatchIdentity {
  readonly token: string | undefined;
  readonly needsLeader: boolean;
}

/** A watch with so many clients is not given up for another one. */
const coalesceClientsMax = 5;

class MergedWatch {
  /** What is watched, and in whose name. */
  readonly groupKey: string;
  readonly watch: Watch;
  readonly receivers = new Set<ClientWatcher>();
  /** Of the last response; undefined until the cluster has said that the watch is there. */
  header: ResponseHeader | undefined;
  /** All before it was passed on. */
  nextRevision: number;

  constructor(groupKey: string, watch: Watch, startRevision: number) {
    this.groupKey = groupKey;
    this.watch = watch;
    this.nextRevision = startRevision;
  }

  /** It passes on what happens, not what has happened. */
  get isSynced(): boolean {
    return this.header !== undefined && this.nextRevision > this.header.revision;
  }

  /** Whether a watcher that joins now misses nothing, and waits for nothing but its own events. */
  canServe({ nextRevision }: ClientWatcher): boolean {
    if (this.header === undefined) return this.nextRevision === nextRevision;
    return this.isSynced && nextRevision > 0 && this.nextRevision <= nextRevision;
  }

  broadcast(response: WatchResponse): void {
    for (const receiver of this.receivers) receiver.handleResponse(response);
    this.header = response.header ?? this.header;
    this.nextRevision = this.watch.nextRevision;
  }
}

export class MergedWatches {
  readonly #client: EtcdClient;
  readonly #namespace: Namespace | null;
  readonly #byGroupKey = new Map<string, Set<MergedWatch>>();
  readonly #shared = registry.gauge("etcd_grpc_proxy_watchers_coalescing_total");
  readonly #sharedEvents = registry.counter("etcd_grpc_proxy_events_coalescing_total");

  constructor(client: EtcdClient, namespace: Namespace | null) {
    this.#client = client;
    this.#namespace = namespace;
  }

  /** Serves a watcher until the function that is returned is called. */
  add(watcher: ClientWatcher, identity: WatchIdentity): () => void {
    const { key, rangeEnd } = watcher.request;
    const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");
    const groupKey = `${hex(key)} ${hex(rangeEnd)} ${identity.needsLeader} ${identity.token ?? ""}`;
    let merged = this.#watchesOf(groupKey).find((one) => one.canServe(watcher));
    if (merged === undefined) merged = this.#open(groupKey, watcher, identity);
    else this.#shared.inc();
    merged.receivers.add(watcher);
    if (merged.header !== undefined)
      watcher.handleResponse({ ...newWatchResponse(), header: merged.header, created: true });
    return () => {
      const left = this.#watchesOf(groupKey).find(({ receivers }) => receivers.delete(watcher));
      if (left?.receivers.size === 0) this.#close(left);
      else if (left !== undefined) this.#shared.dec();
    };
  }

  #watchesOf(groupKey: string): readonly MergedWatch[] {
    return [...(this.#byGroupKey.get(groupKey) ?? [])];
  }

  #open(groupKey: string, watcher: ClientWatcher, identity: WatchIdentity): MergedWatch {
    const { key, rangeEnd } = watcher.request;
    const span = this.#namespace?.addPrefix({ key, rangeEnd }) ?? { key, rangeEnd };
    const request = { ...span, startRevision: watcher.nextRevision, progressNotify: true, prevKv: true };
    const merged = new MergedWatch(groupKey, new Watch(this.#client, request, identity), watcher.nextRevision);
    this.#byGroupKey.set(groupKey, new Set([...this.#watchesOf(groupKey), merged]));
    void this.#run(merged);
    return merged;
  }

  async #run(merged: MergedWatch): Promise<void> {
    try {
      for await (const response of merged.watch.responses()) {
        for (const { kv, prevKv } of this.#namespace === null ? [] : response.events) {
          this.#namespace!.strip(kv);
          this.#namespace!.strip(prevKv);
        }
        merged.broadcast(response);
        this.#sharedEvents.inc(Math.max(0, merged.receivers.size - 1));
        this.#coalesce(merged);
      }
    } catch (error) {
      for (const receiver of merged.receivers) receiver.owner.fail(error);
    }
    this.#close(merged);
  }

  /** Gives a watch up whose clients another one can serve as well. */
  #coalesce(merged: MergedWatch): void {
    const { receivers, nextRevision, groupKey } = merged;
    if (receivers.size === 0 || receivers.size >= coalesceClientsMax || !merged.isSynced) return;
    const fits = (one: MergedWatch): boolean => one !== merged && one.isSynced && one.nextRevision <= nextRevision;
    const other = this.#watchesOf(groupKey).find(fits);
    if (other === undefined) return;
    for (const receiver of receivers) other.receivers.add(receiver);
    receivers.clear();
    this.#shared.inc();
    this.#close(merged);
  }

  #close(merged: MergedWatch): void {
    const group = this.#byGroupKey.get(merged.groupKey);
    group?.delete(merged);
    if (group?.size === 0) this.#byGroupKey.delete(merged.groupKey);
    this.#shared.dec(Math.max(0, merged.receivers.size - 1));
    merged.receivers.clear();
    merged.watch.cancel();
  }
}
