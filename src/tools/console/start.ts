/** Starts the console: checks its options, connects to the cluster, and listens. */
import { randomBytes, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { createServer as createSecureServer } from "node:https";
import { isIP, type AddressInfo } from "node:net";
import { canonicalHost, withoutZone } from "../../platform/base/index.js";
import { Api } from "./api/api.js";
import type { ClusterOptions } from "./api/connection.js";
import { Guard, isLoopback } from "./guard.js";
import { Site } from "./http.js";

interface ConsoleOptions extends ClusterOptions {
  readonly listen: { readonly host: string; readonly port: number };
  /** The contents of PEM files, with which to serve HTTPS. */
  readonly certificate: { readonly cert: Buffer; readonly key: Buffer } | undefined;
  /** Additional values of the Host header to accept. */
  readonly allowedHosts: readonly string[];
}

interface RunningConsole {
  /** The page's URL, with the token in its fragment, which browsers do not send. */
  readonly link: string;
  /** Why the cluster could not be reached at the start, or null. */
  readonly warning: string | null;
  close(): Promise<void>;
}

/** Rejects if the options or credentials are invalid. An unreachable cluster is not an error, since the page shows it. */
export async function startConsole(options: ConsoleOptions): Promise<RunningConsole> {
  const { listen, certificate, allowedHosts } = options;
  if (certificate === undefined && !isLoopback(listen.host))
    throw new Error(`${listen.host} is not a loopback address, so --listen-cert and --listen-key are required`);
  const server = certificate === undefined ? createServer() : createSecureServer(certificate);
  const api = new Api(options);
  const close = async (): Promise<void> => {
    server.close();
    server.closeAllConnections();
    await api.close();
  };
  try {
    const warning = await api.connect();
    await once(server.listen(listen.port, listen.host), "listening");
    const { port } = server.address() as AddressInfo;
    const token = randomBytes(32).toString("base64url");
    const parsed = certificate && new X509Certificate(certificate.cert);
    const host = linkHostOf(listen.host, parsed);
    const site = new Site(api, new Guard({ token, host, port, certificate: parsed, allowedHosts }));
    server.on("request", (request, response) => void site.handle(request, response));
    return { link: `${parsed ? "https" : "http"}://${host}:${port}/#token=${token}`, warning, close };
  } catch (error) {
    await close();
    throw error;
  }
}

/** A wildcard address is replaced with a name from the certificate. */
function linkHostOf(host: string, certificate: X509Certificate | undefined): string {
  const isWildcard = host === "0.0.0.0" || host === "::";
  const named = /(?:DNS|IP Address):([^*,][^,]*)/.exec(certificate?.subjectAltName ?? "")?.[1] ?? "localhost";
  const name = isWildcard ? named : host;
  return isIP(name) === 6 ? `[${canonicalHost(withoutZone(name))}]` : name.toLowerCase();
}
