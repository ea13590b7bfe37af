// Service discovery. An instance stays registered while its process runs, and disappears one TTL after a crash.
import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { connect, optionsFromEnv, EtcdError, type Client } from "etcd-ts/client";

/** Keeps `addr` registered until `stop` is aborted. After an outage it registers again. */
async function advertise(etcd: Client, addr: string, stop: AbortSignal): Promise<void> {
  while (!stop.aborted) {
    try {
      await using session = await etcd.session({ ttl: 10 });
      const registration = await session.register("services/api", { addr });
      const ended = AbortSignal.any([stop, registration.signal]);
      if (!ended.aborted) await once(ended, "abort");
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      console.warn(`cannot register ${addr}: ${error.message}`);
      await delay(1000);
    }
  }
}

await using etcd = await connect(optionsFromEnv(process.env));
await using instances = await etcd.discover("services/api");

async function showWhenThereAre(count: number): Promise<void> {
  if (instances.size !== count) for await (const _ of instances.changes()) if (instances.size === count) break;
  console.log(`instances: [${[...instances.keys()].sort().join(", ")}]`);
}

const servers = ["10.0.0.1:8080", "10.0.0.2:8080"].map((addr) => {
  const stopper = new AbortController();
  return { stopper, stopped: advertise(etcd, addr, stopper.signal) };
});
await showWhenThereAre(2);
for (const [i, { stopper, stopped }] of servers.entries()) {
  stopper.abort();
  await stopped;
  await showWhenThereAre(1 - i);
}
