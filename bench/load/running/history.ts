/** Finds other clients' writes in the history, which a compaction would discard even if their keys are deleted. */
import { EtcdClient, Watch } from "../../../src/client/index.js";
import { ErrCompacted } from "../../../src/proto/errors/index.js";
import type { WatchResponse } from "../../../src/proto/index.js";
import { base64 } from "../../../test/support/index.js";
import { isOwnKey, prefix } from "./own-keys.js";
import { succeeds, type RunningCluster } from "./running-cluster.js";

/** Time without any event after which the rest of the history counts as unreadable. */
const silenceMsMax = 30_000;

/** Returns whether no compaction has discarded this revision. */
export const hasRevision = (cluster: RunningCluster, revision: number): Promise<boolean> =>
  succeeds(cluster.call("KV/Range", { key: base64(prefix), revision: String(revision) }), ErrCompacted);

async function oldestRevision(cluster: RunningCluster, current: number): Promise<number> {
  let [lo, hi] = [1, current];
  while (lo < hi) {
    const middle = Math.floor((lo + hi) / 2);
    if (await hasRevision(cluster, middle)) hi = middle;
    else lo = middle + 1;
  }
  return lo;
}

const hasOtherEvent = ({ events }: WatchResponse): boolean =>
  events.some(({ kv }) => !isOwnKey(Buffer.from(kv!.key).toString("latin1")));

const watchFrom = (client: EtcdClient, startRevision: number, [from, to]: readonly [string, string]): Watch =>
  new Watch(client, { key: Buffer.from(from), rangeEnd: Buffer.from(to), startRevision }, { needsLeader: false });

/** Returns false only if the benchmark wrote all of the history up to `revision`. The user must be able to read it. */
export async function hasOtherHistory(cluster: RunningCluster, revision: number): Promise<boolean> {
  const oldest = await oldestRevision(cluster, revision);
  if (oldest === revision) return false;
  const client = new EtcdClient(cluster.clients[0]!.options);
  const watch = watchFrom(client, oldest + 1, ["\0", "\0"]);
  const silence = setTimeout(() => watch.cancel(), silenceMsMax);
  try {
    for await (const response of watch.responses()) {
      if (hasOtherEvent(response)) return true;
      // Every revision after the oldest has an event.
      if (response.events.some(({ kv }) => kv!.modRevision >= revision)) return false;
      silence.refresh();
    }
    return true;
  } finally {
    clearTimeout(silence);
    client.close();
  }
}

/** Follows the writes to some ranges after a revision. */
export class OtherWrites {
  readonly #client: EtcdClient;
  readonly #watches: readonly Watch[];
  /** Whether another client has written, or a watch has ended, so that this is unknown. */
  arePossible = false;

  constructor(cluster: RunningCluster, revision: number, ranges: readonly (readonly [string, string])[]) {
    this.#client = new EtcdClient(cluster.clients[0]!.options);
    this.#watches = ranges.map((range) => watchFrom(this.#client, revision + 1, range));
    const onEnd = (): void => void (this.arePossible = true);
    const follow = async (watch: Watch): Promise<void> => {
      for await (const response of watch.responses()) if (hasOtherEvent(response)) return;
    };
    for (const watch of this.#watches) follow(watch).then(onEnd, onEnd);
  }

  close(): void {
    for (const watch of this.#watches) watch.cancel();
    this.#client.close();
  }
}
