/**
 * v3 discovery (etcd's api/v3discovery): the members of a new cluster find each other through a token at an existing
 * cluster. Each member puts its name and peer URLs under the token, and waits until as many members have registered as
 * the size key specifies. The earliest registrations form the cluster.
 */
import { setTimeout as delay } from "node:timers/promises";
import { prefixEnd, type Logger } from "../../platform/base/index.js";
import { EtcdClient, type TlsOptions } from "../../client/index.js";
import type { Config } from "../../platform/config/index.js";
import { memberIdText } from "../../state/membership/index.js";
import { kvRpc, SortOrder, SortTarget, type KeyValue, type Method } from "../../proto/index.js";
import { discoveryClientOptions } from "../../platform/tls/index.js";
import { BootstrapError } from "./bootstrap.js";

/** Interval between polls for members that have not registered yet. */
const pollIntervalMs = 500;
/** Maximum retry backoff. The backoff doubles after each failure. */
const backoffMsMax = 256_000;

/** Registers `self`, which has the form `name=url,…`, and returns the cluster in the format of --initial-cluster. */
export async function discoverCluster(
  config: Config,
  { memberId, self, logger }: { readonly memberId: bigint; readonly self: string; readonly logger: Logger },
): Promise<string> {
  const { discoveryToken, discoveryEndpoints: endpoints, discoveryUser: name, discoveryPassword: password } = config;
  const logFields = { "discovery-token": discoveryToken, "discovery-endpoints": endpoints.join() };
  const client = new EtcdClient({
    endpoints,
    tls: discoveryTls(config),
    user: name === "" ? undefined : { name, password },
  });
  let isLoggedIn = false;
  /** Uses any endpoint that responds, and retries until the request succeeds. */
  const call = async <Request, Response>(
    method: Method<Request, Response>,
    request: NoInfer<Request>,
  ): Promise<Response> => {
    for (let backoffMs = 2000; ; backoffMs = Math.min(2 * backoffMs, backoffMsMax)) {
      try {
        if (!isLoggedIn) await client.authenticate(performance.now() + config.discoveryDialTimeout);
        isLoggedIn = true;
        const deadline = performance.now() + config.discoveryRequestTimeout;
        return await client.invoke(method, request, { deadline, isRepeatable: true });
      } catch (error) {
        logger.warn("failed to reach the discovery service", { ...logFields, error: (error as Error).message });
      }
      const reason = method.path === kvRpc.Put.path ? "register member itself" : "cluster status check";
      logger.warn("retry connecting to discovery service", { ...logFields, reason, backoff: `${backoffMs / 1000}s` });
      await delay(backoffMs);
    }
  };
  const keyOf = (path: string): Buffer => Buffer.from(`/_etcd/registry/${discoveryToken}/${path}`);
  const [prefix, ownKey] = [keyOf("members/"), keyOf(`members/${memberIdText(memberId)}`)];
  /** Returns the earliest registrations. Throws if they fill the cluster without this member. */
  const registered = async (size: number): Promise<readonly KeyValue[]> => {
    const order = { sortTarget: SortTarget.CREATE, sortOrder: SortOrder.ASCEND };
    const found = (await call(kvRpc.Range, { key: prefix, rangeEnd: prefixEnd(prefix), ...order })).kvs.slice(0, size);
    if (found.length < size || found.some(({ key }) => ownKey.equals(key))) return found;
    throw new BootstrapError("discovery: cluster is full");
  };
  try {
    const size = clusterSizeIn((await call(kvRpc.Range, { key: keyOf("_config/size") })).kvs);
    await registered(size);
    await call(kvRpc.Put, { key: ownKey, value: Buffer.from(self) });
    logger.info("waiting for peers from discovery service", { ...logFields, clusterSize: size });
    let found;
    while ((found = await registered(size)).length < size) await delay(pollIntervalMs);
    const cluster = found.map(({ value }) => textOf(value)).join();
    logger.info("discovery joined cluster successfully", { ...logFields, cluster });
    return cluster;
  } finally {
    client.close();
  }
}

const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString().trim();

function clusterSizeIn([found]: readonly KeyValue[]): number {
  if (found === undefined) throw new BootstrapError("discovery: size key not found");
  const text = textOf(found.value);
  if (!/^\+?0*[1-9]\d{0,8}$/.test(text)) throw new BootstrapError("discovery: size key is bad");
  return Number(text);
}

/**
 * Returns the TLS options for the discovery service, or undefined if no setting requires TLS. An http:// endpoint never
 * uses TLS.
 */
export function discoveryTls(config: Config): TlsOptions | undefined {
  const { discoveryCert, discoveryKey, discoveryCacert, discoveryEndpoints } = config;
  const isWanted =
    discoveryCert + discoveryKey + discoveryCacert !== "" ||
    !config.discoveryInsecureTransport ||
    config.discoveryInsecureSkipTlsVerify ||
    discoveryEndpoints.some((endpoint) => endpoint.startsWith("https:"));
  if (!isWanted) return undefined;
  return discoveryClientOptions(config);
}
