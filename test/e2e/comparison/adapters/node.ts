/** The adapters that run on Node.js. The argument selects one, and ../probe.ts describes their protocol. */
import { request, type IncomingMessage } from "node:http";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import type { Settings } from "../probe.js";

interface Calls {
  put(): Promise<unknown>;
  /** Returns the revision in which the busy key was last changed. */
  get(): Promise<number | string | undefined>;
}

const env = process.env as Settings;
const endpoints = env.ENDPOINTS.split(",");
const watchedKeys = [env.QUIET_KEY, env.BUSY_KEY];
const ttl = Number(env.TTL_SECONDS);
const timeoutMs = 1000 * Number(env.TIMEOUT_SECONDS);

const report = (...words: unknown[]): void => console.log(words.map(String).join(" ").replaceAll("\n", " "));

/** Runs the loop that reads a watch, and reports its end. */
function follow(key: string, read: () => Promise<void>): void {
  read().then(
    () => report("ended", key),
    (error) => report("ended", key, error),
  );
}

async function library(): Promise<Calls> {
  const { connect } = await import("../../../../src/client/library/index.js");
  const client = await connect({ endpoints, ...(env.PASSWORD && { user: { name: "root", password: env.PASSWORD } }) });
  const session = await client.session({ ttl });
  session.signal.addEventListener("abort", () => report("lost", session.signal.reason));
  await session.lock(env.LOCK);
  for (const key of watchedKeys) {
    follow(key, async () => {
      for await (const events of client.watch({ prefix: key })) report("event", key, events[0]!.revision);
    });
  }
  return {
    put: () => client.put(env.OWN_KEY, "value", { timeoutMs }),
    get: async () => (await client.get(env.BUSY_KEY, { timeoutMs }))?.modRevision,
  };
}

async function etcd3(): Promise<Calls> {
  const { Etcd3 } = await import("etcd3");
  const client = new Etcd3({
    hosts: endpoints,
    ...(env.PASSWORD && { auth: { username: "root", password: env.PASSWORD } }),
    defaultCallOptions: ({ isStream }) => (isStream ? {} : { deadline: Date.now() + timeoutMs }),
  });
  // The library's lock does not report the loss of its lease, so a second lease does.
  await client.lock(env.LOCK).ttl(ttl).acquire();
  const lease = client.lease(ttl);
  lease.on("lost", (error) => report("lost", error));
  await lease.grant();
  for (const key of watchedKeys) {
    const watcher = await client.watch().key(key).create();
    watcher.on("put", (entry) => report("event", key, entry.mod_revision));
    watcher.on("error", (error) => report("ended", key, error));
  }
  return {
    put: () => client.put(env.OWN_KEY).value("value").exec(),
    get: async () => (await client.get(env.BUSY_KEY).exec()).kvs[0]?.mod_revision,
  };
}

async function gateway(): Promise<Calls> {
  type Entry = { readonly mod_revision: string };
  const base64 = (text: string): string => Buffer.from(text).toString("base64");
  const headers: Record<string, string> = {};
  const post = (path: string, body: object, signal?: AbortSignal): Promise<IncomingMessage> =>
    new Promise((resolve, reject) => {
      request(`http://${endpoints[0]}/v3/${path}`, { method: "POST", headers, signal }, resolve)
        .on("error", reject)
        .end(JSON.stringify(body));
    });
  const call = async <T>(path: string, body: object): Promise<T> => {
    const response = await post(path, body, AbortSignal.timeout(timeoutMs));
    const result = await json(response);
    if (response.statusCode !== 200) throw new Error(JSON.stringify(result));
    return result as T;
  };
  if (env.PASSWORD) {
    const { token } = await call<{ token: string }>("auth/authenticate", { name: "root", password: env.PASSWORD });
    headers["authorization"] = token;
  }
  const { ID } = await call<{ ID: string }>("lease/grant", { TTL: ttl });
  void (async (): Promise<void> => {
    for (;;) {
      const response = await call<{ result?: { TTL?: string } }>("lease/keepalive", { ID }).catch(() => null);
      if (response?.result !== undefined && response.result.TTL === undefined)
        return report("lost the lease has expired");
      await delay(response?.result === undefined ? 500 : (1000 * ttl) / 3);
    }
  })();
  await call("lock/lock", { name: base64(env.LOCK), lease: ID });
  for (const key of watchedKeys) {
    follow(key, async () => {
      for await (const line of createInterface(await post("watch", { create_request: { key: base64(key) } }))) {
        const { result } = JSON.parse(line) as { result?: { canceled?: true; events?: { kv: Entry }[] } };
        if (result === undefined || result.canceled) throw new Error(line);
        for (const { kv } of result.events ?? []) report("event", key, kv.mod_revision);
      }
    });
  }
  return {
    put: () => call("kv/put", { key: base64(env.OWN_KEY), value: base64("value") }),
    get: async () => (await call<{ kvs?: Entry[] }>("kv/range", { key: base64(env.BUSY_KEY) })).kvs?.[0]?.mod_revision,
  };
}

/** The watched keys hold ConfigMaps. Kubernetes does not renew leases or use etcd's locks. */
async function apiserver(): Promise<Calls> {
  type ConfigMap = { readonly metadata: { readonly name: string; readonly resourceVersion: string } };
  const { KubeApiserver } = await import("../../../support/kube-apiserver.js");
  const server = await KubeApiserver.start(
    env.DIRECTORY,
    endpoints.map((endpoint) => `http://${endpoint}`),
  );
  const path = "namespaces/default/configmaps";
  const keyOf = (name: string): string => env.BUSY_KEY.replace(/[^/]+$/, name);
  const events = await server.watchStream(path);
  const reading = (async (): Promise<void> => {
    for await (const line of createInterface(events)) {
      const { type, object } = JSON.parse(line) as { type: string; object: ConfigMap };
      if (type === "ERROR") throw new Error(line);
      report("event", keyOf(object.metadata.name), object.metadata.resourceVersion);
    }
  })();
  for (const key of watchedKeys) follow(key, () => reading);
  const busyPath = `${path}/${env.BUSY_KEY.split("/").at(-1)}`;
  let created = 0;
  return {
    put: () => server.call("POST", "namespaces/default/secrets", { metadata: { name: `secret-${created++}` } }),
    get: async () => (await server.call<ConfigMap>("GET", busyPath))?.metadata.resourceVersion,
  };
}

const adapters = { library, etcd3, gateway, apiserver };
const input = createInterface(process.stdin).on("close", () => process.exit());
// etcd3 leaves some rejections unhandled. An application that logs them keeps working.
process.on("unhandledRejection", (error) => console.error(error));
const calls = await adapters[process.argv[2] as keyof typeof adapters]();
input.on("line", (line) => {
  const [method, id] = line.split(" ");
  (method === "put" ? calls.put().then(() => 0) : calls.get()).then(
    (revision = 0) => report("ok", id, revision),
    (error) => report("failed", id, error),
  );
});
report("ready");
