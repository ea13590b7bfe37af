/** Discovers a cluster's client endpoints from a domain's DNS SRV records, like etcd's client/pkg/srv. */
import { lookupSrv } from "./srv-lookup.js";

export interface SrvEndpoint {
  /** "https://host:port" or "http://host:port" */
  readonly url: string;
  readonly host: string;
  readonly port: number;
  readonly priority: number;
  readonly weight: number;
}

async function lookUp(service: string, scheme: string, domain: string): Promise<SrvEndpoint[]> {
  const records = await lookupSrv(`_${service}._tcp.${domain}`);
  return records.map(({ name, port, priority, weight }) => {
    const host = name.replace(/\.$/, "");
    return { url: `${scheme}://${host}:${port}`, host, port, priority, weight };
  });
}

/**
 * Returns the endpoints, TLS endpoints first. `service` is the suffix from --discovery-srv-name. Throws if both lookups
 * fail.
 */
export async function srvEndpoints(domain: string, service: string): Promise<readonly SrvEndpoint[]> {
  const suffix = service === "" ? "" : `-${service}`;
  const [secure, plain] = await Promise.allSettled([
    lookUp(`etcd-client-ssl${suffix}`, "https", domain),
    lookUp(`etcd-client${suffix}`, "http", domain),
  ]);
  if (secure.status === "rejected" && plain.status === "rejected") {
    const [first, second] = [secure.reason as Error, plain.reason as Error];
    throw new Error(`dns lookup errors: ${first.message} and ${second.message}`);
  }
  return [secure, plain].flatMap((result) => (result.status === "fulfilled" ? result.value : []));
}
