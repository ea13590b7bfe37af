/** Discovers a proxy's endpoints from DNS SRV records (--discovery-srv). */
import { dialTcp, type LogFields, type Logger } from "../../platform/base/index.js";
import { srvEndpoints, type SrvEndpoint } from "../../client/index.js";
import { quoted } from "../cli/index.js";
import { ProxyStartError } from "./proxy-dependencies.js";

interface DiscoveryOptions {
  /** Domain to query. If empty, discovery is disabled. */
  readonly domain: string;
  readonly service: string;
  /** Also accept endpoints without TLS, and skip the connection check. */
  readonly isInsecure: boolean;
}

/** Returns the usable endpoints, or an empty list if no domain is set. */
export async function discoverEndpoints(
  { domain, service, isInsecure }: DiscoveryOptions,
  logger: Logger,
): Promise<readonly SrvEndpoint[]> {
  if (domain === "") return [];
  const found = await srvEndpoints(domain, service).catch((error: Error) => {
    throw new ProxyStartError(error.message);
  });
  const logFields = (endpoints: readonly SrvEndpoint[]): LogFields => ({
    "srv-server": domain,
    endpoints: endpoints.map(({ url }) => url),
  });
  logger.info("discovered cluster from SRV", logFields(found));
  if (isInsecure) return found;
  logger.info("validating discovered SRV endpoints", logFields(found));
  const problems = await Promise.all(found.map(validateEndpoint));
  const usable = found.filter((_, i) => problems[i] === undefined);
  const error = problems.filter((problem) => problem !== undefined).join(",");
  if (error === "") logger.info("using validated discovered SRV endpoints", logFields(usable));
  else logger.warn("failed to validate discovered endpoints", { ...logFields(usable), error });
  return usable;
}

async function validateEndpoint({ url, host, port }: SrvEndpoint): Promise<string | undefined> {
  if (!url.startsWith("https://")) return `${quoted(url)} is insecure`;
  return dialTcp({ host, port }).then(
    (socket) => void socket.destroy(),
    (error: Error) => `${quoted(url)} failed to dial (${error.message})`,
  );
}
