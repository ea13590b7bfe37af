// Leader election. Of several replicas, one runs the scheduler. Another takes over when it stops or fails.
import { setTimeout as delay } from "node:timers/promises";
import { connect, optionsFromEnv, EtcdError, type Client } from "etcd-ts/client";

async function runScheduler(signal: AbortSignal): Promise<void> {
  for (;;) await delay(1000, undefined, { signal });
}

/** Competes for the leadership until `stop` is aborted. After losing its session it competes again. */
async function runReplica(etcd: Client, name: string, stop: AbortSignal): Promise<void> {
  while (!stop.aborted) {
    try {
      await using session = await etcd.session({ ttl: 10 });
      await session.lead("scheduler", runScheduler, { value: name, signal: stop });
    } catch (error) {
      if (stop.aborted) return;
      if (!(error instanceof EtcdError)) throw error;
      console.warn(`${name} is not the leader: ${error.message}`);
      await delay(1000);
    }
  }
}

await using etcd = await connect(optionsFromEnv(process.env));
const stoppers = new Map(["a", "b", "c"].map((name) => [name, new AbortController()]));
const replicas = Array.from(stoppers, ([name, { signal }]) => runReplica(etcd, name, signal));

// Stop each replica as soon as it leads, to show the takeover.
for await (const leader of etcd.observeLeader("scheduler")) {
  if (leader === undefined) continue;
  console.log(`${leader.value} leads`);
  stoppers.get(leader.value)?.abort();
  stoppers.delete(leader.value);
  if (stoppers.size === 0) break;
}
await Promise.all(replicas);
