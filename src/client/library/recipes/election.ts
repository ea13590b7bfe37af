/** Observes an election. The leader is the contender whose key has the lowest create revision. */
import { oldest } from "../../concurrency/index.js";
import type { CallOptions } from "../api/common.js";
import type { Leader } from "../api/coordination.js";
import type { Entry, LiveView } from "../api/keyspace.js";
import type { Context } from "../context.js";
import { MapView } from "../live-view.js";
import type { Scope } from "../scope.js";

const toLeader = (entry: Entry<string> | undefined): Leader | undefined =>
  entry && { value: entry.value, fence: entry.createRevision };

export async function readLeader(
  context: Context,
  contenders: Scope<string>,
  options?: CallOptions,
): Promise<Leader | undefined> {
  const [first] = (await context.rpc.range(oldest(contenders.range()), options)).kvs;
  return toLeader(first && contenders.entry(first));
}

export async function* observeLeader(
  context: Context,
  contenders: Scope<string>,
  signal: AbortSignal | undefined,
): AsyncGenerator<Leader | undefined> {
  const view = await MapView.open<string>(context, contenders, contenders.range(), { signal });
  try {
    const changes = view.changes({ signal });
    let leader = oldestOf(view);
    yield toLeader(leader);
    for await (const _ of changes) {
      const previous = leader;
      leader = oldestOf(view);
      if (leader !== previous) yield toLeader(leader);
    }
  } finally {
    await view.close();
  }
}

function oldestOf(view: LiveView<string>): Entry<string> | undefined {
  return Array.from(view.keys(), (key) => view.entry(key)!).sort((a, b) => a.createRevision - b.createRevision)[0];
}
