/**
 * Measures one client library in a process of its own, and prints one JSON line.
 *
 *   node dist/bench/client/calls.js LIBRARY ENDPOINT
 */
import type * as Etcd3 from "etcd3";
import type * as Ours from "../../src/client/library/index.js";

export interface CallsResult {
  readonly importMs: number;
  readonly loads: Record<string, { readonly perSecond: number; readonly cpuMicroseconds: number }>;
}

interface Calls {
  get(key: string): Promise<string | null | undefined>;
  put(key: string, value: string): Promise<unknown>;
}

const warmUpMs = 1500;
const measureMs = 1500;
const keys = Array.from({ length: 100 }, (_, i) => `bench/${i}`);
const value = "v".repeat(256);

const [library, endpoint] = process.argv.slice(2) as [string, string];
const importStartMs = performance.now();
const loaded: unknown = await import(library);
const importMs = performance.now() - importStartMs;

async function open(): Promise<Calls> {
  if (library === "etcd3") {
    const client = new (loaded as typeof Etcd3).Etcd3({ hosts: endpoint });
    return { get: (key) => client.get(key).string(), put: (key, text) => client.put(key).value(text).exec() };
  }
  const client = await (loaded as typeof Ours).connect({ endpoints: endpoint });
  return { get: async (key) => (await client.get(key))?.value, put: (key, text) => client.put(key, text) };
}

/** Keeps `inFlight` calls in flight for `ms`, and returns how many completed. */
async function drive(call: (key: string) => Promise<unknown>, inFlight: number, ms: number): Promise<number> {
  const endMs = performance.now() + ms;
  let count = 0;
  const work = async (): Promise<void> => {
    while (performance.now() < endMs) await call(keys[count++ % keys.length]!);
  };
  await Promise.all(Array.from({ length: inFlight }, work));
  return count;
}

const client = await open();
const operations = {
  put: (key: string) => client.put(key, value),
  get: async (key: string) => {
    if ((await client.get(key)) !== value) throw new Error(`wrong value of ${key}`);
  },
};
const result: CallsResult = { importMs, loads: {} };
for (const inFlight of [100, 1]) {
  for (const [name, call] of Object.entries(operations)) {
    await drive(call, inFlight, warmUpMs);
    const [startMs, startCpu] = [performance.now(), process.cpuUsage()];
    const count = await drive(call, inFlight, measureMs);
    const { user, system } = process.cpuUsage(startCpu);
    const perSecond = (1000 * count) / (performance.now() - startMs);
    result.loads[`${name}, ${inFlight} in flight`] = { perSecond, cpuMicroseconds: (user + system) / count };
  }
}
process.stdout.write(`${JSON.stringify(result)}\n`, () => process.exit(0));
