/**
 * Coalesces the watches of many clients on the same keys into few upstream watches.
 *
 * Invariant: a watcher joins an upstream watch only if that watch has not yet delivered any event that the watcher
 * needs. The watcher itself skips events that it has already received (client-watcher.ts).
 */
import { Watch, type EtcdClient } from "../../../client/index.js";
import { registry } from "../../../platform/metrics/index.js";
import { newWatchResponse } from "../../../proto/index.js";
import type { ResponseHeader, WatchResponse } from "../../../proto/index.js";
import type { ClientWatcher } from "./client-watcher.js";
import type { Namespace } from "./namespace.js";

/**
 * The client settings that an upstream watch uses. Watches with different tokens are never shared, because their
 * permissions may differ.
 */
interface WatchIdentity {
  readonly token: string | undefined;
  readonly needsLeader: boolean;
}

/** A watch that already has this many clients is not coalesced into another one. */
const coalesceClientsMax = 5;

class MergedWatch {
  /** Identifies the key range and the `WatchIdentity`. Only watches with the same group key can be shared. */
  readonly groupKey: string;
  readonly watch: Watch;
  readonly receivers = new Set<ClientWatcher>();
  /** Header of the latest response. Undefined until the cluster has confirmed the watch's creation. */
  header: ResponseHeader | undefined;
  /** All events before this revision have been delivered. */
  nextRevision: number;

  constructor(groupKey: string, watch: Watch, startRevision: number) {
    this.groupKey = groupKey;
    this.watch = watch;
    this.nextRevision = startRevision;
  }

  /** Whether the watch is synced, that is, delivers live events rather than history. */
  get isSynced(): boolean {
    return this.header !== undefined && this.nextRevision > this.header.revision;
  }

  /** Returns whether the watcher can join now without missing events or waiting for history that it does not need. */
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

  /** Serves a watcher. Returns a function that removes it. */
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

  /** Moves a watch's clients to another watch that can serve them, if there is one, and closes it. */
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
