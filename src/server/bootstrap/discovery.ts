/**
 * v3 discovery (etcd's api/v3discovery): the members of a new cluster find each other through a token at an existing
 * cluster. Each member puts its name and peer URLs under the token, and waits until as many members have registered as
 * the size key specifies. The earliest registrations form the cluster.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Logger } from "../../platform/base/index.js";
import { EtcdClient, type TlsOptions } from "../../client/index.js";
import type { Config } from "../../platform/config/index.js";
import { memberIdText } from "../../state/membership/index.js";
import { kvRpc, SortOrder, SortTarget, type KeyValue, type Method, type RangeRequestInit } from "../../proto/index.js";
import { discoveryClientOptions } from "../../platform/tls/index.js";
import { BootstrapError } from "./bootstrap.js";

const registry = "/_etcd/registry";
/** Interval between polls for members that have not registered yet. */
const pollIntervalMs = 500;
/** Maximum retry backoff. The backoff doubles after each failure. */
const backoffMsMax = 256_000;

/** Registers `self`, which has the form `name=url,…`, and returns the cluster in the format of --initial-cluster. */
export async function discoverCluster(
  config: Config,
  { memberId, self, logger }: { readonly memberId: bigint; readonly self: string; readonly logger: Logger },
): Promise<string> {
  const logFields = {
    "discovery-token": config.discoveryToken,
    "discovery-endpoints": config.discoveryEndpoints.join(","),
  };
  const service = new DiscoveryService(config, (message, fields) => logger.warn(message, { ...logFields, ...fields }));
  const members = `${registry}/${config.discoveryToken}/members`;
  const ownKey = `${members}/${memberIdText(memberId)}`;
  try {
    const size = await clusterSize(service, `${registry}/${config.discoveryToken}/_config/size`);
    const hasSlotForSelf = (found: readonly KeyValue[]): boolean =>
      found.length < size || found.slice(0, size).some(({ key }) => textOf(key) === ownKey);
    if (!hasSlotForSelf(await service.list(members))) throw new BootstrapError("discovery: cluster is full");
    await service.put(ownKey, self);
    logger.info("waiting for peers from discovery service", { ...logFields, clusterSize: size });
    for (;;) {
      const found = await service.list(members);
      if (!hasSlotForSelf(found)) throw new BootstrapError("discovery: cluster is full");
      if (found.length >= size) {
        const cluster = found
          .slice(0, size)
          .map(({ value }) => textOf(value))
          .join();
        logger.info("discovery joined cluster successfully", { ...logFields, cluster });
        return cluster;
      }
      await delay(pollIntervalMs);
    }
  } finally {
    service.close();
  }
}

const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString().trim();

async function clusterSize(service: DiscoveryService, key: string): Promise<number> {
  const [found] = await service.get(key);
  if (found === undefined) throw new BootstrapError("discovery: size key not found");
  const text = textOf(found.value);
  if (!/^\+?0*[1-9]\d{0,8}$/.test(text)) throw new BootstrapError("discovery: size key is bad");
  return Number(text);
}

type Warn = (message: string, fields: Readonly<Record<string, unknown>>) => void;

/**
 * A client for the discovery cluster. It uses any endpoint that responds, and retries each request until it succeeds.
 */
class DiscoveryService {
  readonly #client: EtcdClient;
  readonly #config: Config;
  readonly #warn: Warn;
  #isLoggedIn = false;

  constructor(config: Config, warn: Warn) {
    const { discoveryEndpoints: endpoints, discoveryUser: name, discoveryPassword: password } = config;
    const user = name === "" ? undefined : { name, password };
    this.#client = new EtcdClient({ endpoints, tls: discoveryTls(config), user });
    this.#config = config;
    this.#warn = warn;
  }

  get(key: string): Promise<readonly KeyValue[]> {
    return this.#range({ key: Buffer.from(key) });
  }

  /** Returns all keys under `prefix`, in order of creation. */
  list(prefix: string): Promise<readonly KeyValue[]> {
    return this.#range({
      key: Buffer.from(`${prefix}/`),
      // "0" is the character after "/".
      rangeEnd: Buffer.from(`${prefix}0`),
      sortTarget: SortTarget.CREATE,
      sortOrder: SortOrder.ASCEND,
    });
  }

  async put(key: string, value: string): Promise<void> {
    await this.#call(kvRpc.Put, { key: Buffer.from(key), value: Buffer.from(value) }, "register member itself");
  }

  close(): void {
    this.#client.close();
  }

  async #range(request: RangeRequestInit): Promise<readonly KeyValue[]> {
    return (await this.#call(kvRpc.Range, request, "cluster status check")).kvs;
  }

  async #call<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    reason: string,
  ): Promise<Response> {
    for (let backoffMs = 2000; ; backoffMs = Math.min(2 * backoffMs, backoffMsMax)) {
      try {
        if (!this.#isLoggedIn) await this.#client.authenticate(performance.now() + this.#config.discoveryDialTimeout);
        this.#isLoggedIn = true;
        const deadline = performance.now() + this.#config.discoveryRequestTimeout;
        return await this.#client.invoke(method, request, { deadline, isRepeatable: true });
      } catch (error) {
        this.#warn("failed to reach the discovery service", { error: (error as Error).message });
      }
      this.#warn("retry connecting to discovery service", { reason, backoff: `${backoffMs / 1000}s` });
      await delay(backoffMs);
    }
  }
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
