// Configuration that is reloaded when it changes. An invalid edit is reported, and the last valid one stays in effect.
import { connect, optionsFromEnv } from "etcd-ts/client";

interface Config {
  readonly poolSize: number;
}

function parseConfig(text = '{ "poolSize": 4 }'): Config {
  const { poolSize } = JSON.parse(text) as { poolSize?: unknown };
  if (typeof poolSize !== "number" || poolSize < 1) throw new Error("poolSize must be a positive number");
  return { poolSize };
}

await using etcd = await connect(optionsFromEnv(process.env));
const settings = etcd.prefix("config/");
await using view = await settings.live();
const changes = view.changes();
let config = parseConfig(view.get("api"));
console.log(`started with a pool of ${config.poolSize}`);

// These stand in for an operator who runs `etcdctl put config/api …`.
const edits = ['{ "poolSize": 8 }', '{ "poolSize": "many" }', '{ "poolSize": 16 }'];
await settings.put("api", edits.shift()!);

for await (const _ of changes) {
  try {
    config = parseConfig(view.get("api"));
    console.log(`reloaded with a pool of ${config.poolSize}`);
  } catch (error) {
    console.log(`kept a pool of ${config.poolSize}: ${(error as Error).message}`);
  }
  if (edits.length === 0) break;
  await settings.put("api", edits.shift()!);
}
await settings.delete("api");
