/** Implements --discovery-srv: finds the members of a new cluster in DNS SRV records. */
import { isNoSuchRecord, lookupSrv } from "../../client/index.js";
import { canonicalHost, joinHostPort, type EtcdUrl, type HostPort, type Logger } from "../../platform/base/index.js";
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

type Resolved<T> = T & { readonly addresses: readonly string[] };

/** The DNS data of one service. */
interface Lookup {
  readonly service: Service;
  /** The targets that have an address, in the order of their records. */
  readonly targets: readonly Resolved<HostPort>[];
  /** The failure to look up the service, or else the last target that has no address. */
  readonly error: string | undefined;
}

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
  const [ownUrls, ...lookups] = await Promise.all([
    names.retry((failures) => resolveOwnUrls(discovery, failures)),
    names.retry((failures) => lookUp(discovery, { name: `etcd-server-ssl${suffix}`, scheme: "https" }, failures)),
    names.retry((failures) => lookUp(discovery, { name: `etcd-server${suffix}`, scheme: "http" }, failures)),
  ]);
  const listings = lookups.map((lookup) => listingOf(lookup, config.name, ownUrls));
  logListings(discovery, listings);

  const members = listings.flatMap((listing) => listing.members);
  if (members.some((member) => member.startsWith(`${config.name}=`))) return members.join();
  const errors = listings
    .filter(({ error }) => error !== undefined)
    .map(({ service, error }) => `error querying DNS SRV records for _${service.name} ${error}`);
  if (members.length === 0 && errors.length > 0) throw new BootstrapError(errors.join("; "));
  throw new BootstrapError(`cannot find local etcd member ${JSON.stringify(config.name)} in SRV records`);
}

function resolveOwnUrls({ config, names }: SrvDiscovery, failures: Error[]): Promise<Resolved<EtcdUrl>[]> {
  const urls = config.initialAdvertisePeerUrls.filter(({ scheme }) => scheme.startsWith("http"));
  return Promise.all(
    urls.map(async (url) => ({ ...url, addresses: await names.addressesOf(canonicalHost(url.hostname), failures) })),
  );
}

/** Looks up a service and its targets. Adds the errors that are worth a retry to `failures`. */
async function lookUp(discovery: SrvDiscovery, service: Service, failures: Error[]): Promise<Lookup> {
  const { config, names, srv = lookupSrv } = discovery;
  const records = await srv(`_${service.name}._tcp.${config.discoverySrv}`).catch((error: Error) => error);
  if (records instanceof Error) {
    // Most clusters have only one of the two services.
    if (!isNoSuchRecord(records)) failures.push(records);
    return { service, targets: [], error: records.message };
  }
  const targets = await Promise.all(
    records.map(async ({ name, port }) => {
      const host = name.replace(/\.$/, "");
      const errors: Error[] = [];
      return { host, port, addresses: await names.addressesOf(host, errors), errors };
    }),
  );
  const errors = targets.flatMap((target) => target.errors);
  failures.push(...errors);
  return { service, targets: targets.filter(({ addresses }) => addresses.length > 0), error: errors.at(-1)?.message };
}

/** Names the targets. Each service numbers its peers from 0, so URLs with the same number form one member. */
function listingOf(
  { service, targets, error }: Lookup,
  ownName: string,
  ownUrls: readonly Resolved<EtcdUrl>[],
): Listing {
  const members: string[] = [];
  let peers = 0;
  let mismatch: string | undefined;
  for (const target of targets) {
    const url = `${service.scheme}://${joinHostPort(target)}`;
    const own = ownUrls.findLast(
      ({ port, addresses }) => port === target.port && addresses.some((address) => target.addresses.includes(address)),
    );
    if (own === undefined) members.push(`${peers++}=${url}`);
    else if (own.scheme === service.scheme) members.push(`${ownName}=${url}`);
    else
      mismatch = `bootstrap at ${url} from DNS for ${service.name} has scheme mismatch with expected peer ${own.text}`;
  }
  return members.length > 0 ? { service, members } : { service, members, error: mismatch ?? error };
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
