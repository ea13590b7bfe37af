/** A cluster's endpoints for clients, as a domain's SRV records name them (etcd's client/pkg/srv). */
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

/** Those with TLS first; `service` is the suffix of --discovery-srv-name. Throws when neither kind is known. */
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
