/** Implements --discovery-srv: finds the members of a new cluster in DNS SRV records (etcd's client/pkg/srv). */
import type { Logger } from "../../platform/base/index.js";
import { isNoSuchRecord, lookupSrv } from "../../client/index.js";
import type { Config } from "../../platform/config/index.js";
import { BootstrapError } from "./bootstrap.js";
import type { StartupResolver } from "./peer-url-match.js";

interface SrvDiscovery {
  readonly config: Config;
  readonly logger: Logger;
  readonly names: StartupResolver;
  readonly srv?: (name: string) => Promise<readonly { readonly name: string; readonly port: number }[]>;
}

/** One of the two services that etcd queries. */
interface Service {
  readonly scheme: "https" | "http";
  readonly service: string;
}

/**
 * Returns the members in the format of --initial-cluster. This member keeps its own name, and its peers are numbered.
 */
export async function clusterFromDns(discovery: SrvDiscovery): Promise<string> {
  const { config, logger, names } = discovery;
  const suffix = config.discoverySrvName === "" ? "" : `-${config.discoverySrvName}`;
  const found: string[] = [];
  const errors: string[] = [];
  for (const [scheme, service] of [
    ["https", `etcd-server-ssl${suffix}`],
    ["http", `etcd-server${suffix}`],
  ] as const) {
    const logFields = { "service-scheme": scheme, "service-name": service, "discovery-srv": config.discoverySrv };
    const members = await names.retry((failures) => membersOf(discovery, { scheme, service }, failures));
    if (members instanceof Error) {
      errors.push(`error querying DNS SRV records for _${service} ${members.message}`);
      logger.info(`get cluster for ${service} SRV`, { ...logFields, "found-cluster": [], error: members.message });
    } else {
      found.push(...members);
      logger.info(`get cluster for ${service} SRV`, { ...logFields, "found-cluster": members });
    }
  }
  if (found.length === 0) throw new BootstrapError(errors.join("; "));
  for (const node of found) logger.info("got bootstrap from DNS for etcd-server", { node });
  if (found.some((member) => member.startsWith(`${config.name}=`))) return found.join();
  throw new BootstrapError(`cannot find local etcd member ${JSON.stringify(config.name)} in SRV records`);
}

/**
 * Returns the members that one SRV service lists, and adds retryable errors to `failures`. As in etcd, a target that
 * never resolves is omitted.
 */
async function membersOf(
  { config, names, srv = lookupSrv }: SrvDiscovery,
  { scheme, service }: Service,
  failures: Error[],
): Promise<readonly string[] | Error> {
  const records = await srv(`_${service}._tcp.${config.discoverySrv}`).catch((error: Error) => error);
  if (records instanceof Error) {
    if (!isNoSuchRecord(records)) failures.push(records);
    return records;
  }
  const ownSchemes = new Map<string, string>();
  for (const { hostname, port, scheme: used } of config.initialAdvertisePeerUrls)
    for (const address of await names.addressesOf(hostname, failures)) ownSchemes.set(`${address}:${port}`, used);
  const members: string[] = [];
  let mismatch: Error | undefined;
  let peerCount = 0;
  for (const { name: target, port } of records) {
    const host = target.replace(/\.$/, "");
    const url = `${scheme}://${host}:${port}`;
    const addresses = await names.addressesOf(host, failures);
    const used = addresses.map((address) => ownSchemes.get(`${address}:${port}`)).find((own) => own !== undefined);
    if (used !== undefined && used !== scheme)
      mismatch = new Error(
        `bootstrap at ${url} from DNS for ${service} has scheme mismatch with expected peer ${used}`,
      );
    else if (addresses.length > 0) members.push(`${used === undefined ? peerCount++ : config.name}=${url}`);
  }
  return members.length > 0 ? members : (mismatch ?? failures.at(-1) ?? members);
}
