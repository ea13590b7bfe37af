/** Discovers endpoints from a domain's DNS SRV records (--discovery-srv). */
import { srvEndpoints, type SrvEndpoint } from "../../client/index.js";
import { CommandError, ExitCode, printError, quoted } from "../cli/index.js";

export async function discover(domain: string, name: string, isInsecure: boolean): Promise<readonly string[]> {
  let found: readonly SrvEndpoint[];
  try {
    found = await srvEndpoints(domain, name);
  } catch (error) {
    throw new CommandError(ExitCode.Error, (error as Error).message);
  }
  const urls = found.map(({ url }) => url);
  if (isInsecure) return urls;
  return urls.filter((url) => {
    const isSecure = url.startsWith("https://");
    if (!isSecure) printError(`ignoring discovered insecure endpoint ${quoted(url)}\n`);
    return isSecure;
  });
}
