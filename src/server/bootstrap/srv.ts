/** Implements --discovery-srv: finds the members of a new cluster in DNS SRV records. */
import { isNoSuchRecord, lookupSrv } from "../../client/index.js";
import { canonicalHost, joinHostPort, type EtcdUrl, type Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import { BootstrapError } from "./bootstrap.js";
import type { StartupResolver } from "./peer-url-match.js";

interface SrvDiscovery {
  readonly config: Config;
  readonly logger: Logger;
  readonly names: StartupResolver;
  readonly srv?: (name: string) => Promise<readonly { readonly name: string; readonly port: number }[]>;
}

interface Service {
  readonly name: string;
  readonly scheme: "http" | "https";
}

type OwnUrl = EtcdUrl & { readonly addresses: readonly string[] };

/** The part of the cluster that one service lists. */
interface Listing {
  readonly service: Service;
  /** Entries of the form `name=url`. */
  readonly members: readonly string[];
  /** The reason why there are no members. */
  readonly error?: string | undefined;
}

/**
 * Returns the members in the format of --initial-cluster. This member keeps its own name, and its peers are numbered.
 */
export async function clusterFromDns(discovery: SrvDiscovery): Promise<string> {
  const { config, names } = discovery;
  const suffix = config.discoverySrvName === "" ? "" : `-${config.discoverySrvName}`;
  const ownUrls = await names.retry((failures) => resolveOwnUrls(discovery, failures));
  const list = (service: Service) => names.retry((failures) => lookUp(discovery, service, ownUrls, failures));
  const listings = await Promise.all([
    list({ name: `etcd-server-ssl${suffix}`, scheme: "https" }),
    list({ name: `etcd-server${suffix}`, scheme: "http" }),
  ]);
  logListings(discovery, listings);

  const members = listings.flatMap((listing) => listing.members);
  if (members.some((member) => member.startsWith(`${config.name}=`))) return members.join();
  const errors = listings
    .filter(({ error }) => error !== undefined)
    .map(({ service, error }) => `error querying DNS SRV records for _${service.name} ${error}`);
  if (members.length === 0 && errors.length > 0) throw new BootstrapError(errors.join("; "));
  throw new BootstrapError(`cannot find local etcd member ${JSON.stringify(config.name)} in SRV records`);
}

function resolveOwnUrls({ config, names }: SrvDiscovery, failures: Error[]): Promise<OwnUrl[]> {
  const urls = config.initialAdvertisePeerUrls.filter(({ scheme }) => scheme.startsWith("http"));
  return Promise.all(
    urls.map(async (url) => ({ ...url, addresses: await names.addressesOf(canonicalHost(url.hostname), failures) })),
  );
}

/**
 * Looks up a service, and names its targets. Each service numbers its peers from 0, so URLs with the same number form one
 * member. Adds the errors that are worth a retry to `failures`.
 */
async function lookUp(
  { config, names, srv = lookupSrv }: SrvDiscovery,
  service: Service,
  ownUrls: readonly OwnUrl[],
  failures: Error[],
): Promise<Listing> {
  const records = await srv(`_${service.name}._tcp.${config.discoverySrv}`).catch((error: Error) => error);
  if (records instanceof Error) {
    // Most clusters have only one of the two services.
    if (!isNoSuchRecord(records)) failures.push(records);
    return { service, members: [], error: records.message };
  }
  const targets = await Promise.all(
    records.map(async ({ name, port }) => {
      const host = name.replace(/\.$/, "");
      return { host, port, addresses: await names.addressesOf(host, failures) };
    }),
  );
  const members: string[] = [];
  let peers = 0;
  let error = failures.at(-1)?.message;
  for (const target of targets.filter(({ addresses }) => addresses.length > 0)) {
    const url = `${service.scheme}://${joinHostPort(target)}`;
    const own = ownUrls.findLast(
      ({ port, addresses }) => port === target.port && addresses.some((address) => target.addresses.includes(address)),
    );
    if (own === undefined) members.push(`${peers++}=${url}`);
    else if (own.scheme === service.scheme) members.push(`${config.name}=${url}`);
    else error = `bootstrap at ${url} from DNS for ${service.name} has scheme mismatch with expected peer ${own.text}`;
  }
  return members.length > 0 ? { service, members } : { service, members, error };
}

function logListings({ config, logger }: SrvDiscovery, listings: readonly Listing[]): void {
  for (const { service, members, error } of listings) {
    logger.info(`get cluster for ${service.name} SRV`, {
      "service-scheme": service.scheme,
      "service-name": service.name,
      "discovery-srv": config.discoverySrv,
      "found-cluster": members,
      ...(error !== undefined && { error }),
    });
  }
  for (const node of listings.flatMap(({ members }) => members))
    logger.info("got bootstrap from DNS for etcd-server", { node });
}
