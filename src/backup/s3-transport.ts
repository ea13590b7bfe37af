/** The HTTP transport of the AWS SDK's clients (S3, STS and SSO): timeouts, trusted CAs and proxies. */
import { readFile } from "node:fs/promises";
import { Agent as HttpAgent, type AgentOptions } from "node:http";
import type { NodeHttpHandler, NodeHttpHandlerOptions } from "@smithy/node-http-handler";
import { parseEndpoint, reachableLookup, type Environment } from "../platform/base/index.js";
import { systemRoots } from "../platform/native/index.js";
import { BackupError } from "./backup-error.js";
import { proxyFor } from "./proxy-settings.js";

/** The connection timeout includes the DNS lookup. The socket timeout limits inactivity, not a request's duration. */
const timeouts = { connectionTimeout: 10_000, socketTimeout: 30_000 };

type Handle = NodeHttpHandler["handle"];
type Connecting = AgentOptions & { readonly ca: Buffer };
type Agents = Pick<NodeHttpHandlerOptions, "httpAgent" | "httpsAgent">;

export class S3Transport {
  readonly #environment: Environment;
  readonly #ca: Buffer;
  /** HTTP handlers by origin. */
  readonly #handlers = new Map<string, Promise<NodeHttpHandler>>();

  private constructor(environment: Environment, ca: Buffer) {
    this.#environment = environment;
    this.#ca = ca;
  }

  static async open(environment: Environment, caFile: string | undefined): Promise<S3Transport> {
    try {
      return new S3Transport(environment, caFile === undefined ? defaultCas(environment) : await readFile(caFile));
    } catch (error) {
      throw new BackupError(`cannot read AWS_CA_BUNDLE: ${(error as Error).message}`);
    }
  }

  /** The proxy is selected per origin, because NO_PROXY may exclude the bucket's host but not that of STS. */
  readonly handle: Handle = async (request, options) => {
    const { protocol, hostname, port } = request;
    const url = new URL(`${protocol}//${hostname}${port ? `:${port}` : ""}`);
    if (!this.#handlers.has(url.origin)) this.#handlers.set(url.origin, this.#newHandler(url));
    return (await this.#handlers.get(url.origin)!).handle(request, options);
  };

  async #newHandler(url: URL): Promise<NodeHttpHandler> {
    const { NodeHttpHandler } = await import("@smithy/node-http-handler");
    const proxy = proxyFor(url, this.#environment);
    const { port } = parseEndpoint(new URL(proxy ?? url).origin);
    const options = { keepAlive: true, ca: this.#ca, lookup: reachableLookup({ port }) };
    const agents = proxy === undefined ? directAgents(options) : await proxyAgents(proxy, options);
    return new NodeHttpHandler({ ...timeouts, ...agents });
  }
}

/** Node's TLS modules are loaded on first use, here and below, because they would add to every member's startup. */
function directAgents(options: Connecting): Agents {
  const { Agent: HttpsAgent } = process.getBuiltinModule("node:https");
  return { httpAgent: new HttpAgent(options), httpsAgent: new HttpsAgent(options) };
}

async function proxyAgents(proxy: string, options: Connecting): Promise<Agents> {
  const { HttpProxyAgent } = await import("http-proxy-agent");
  const { HttpsProxyAgent } = await import("https-proxy-agent");
  const httpsAgent = new HttpsProxyAgent(proxy, options);
  // The constructor's options apply only to the connection with the proxy. These apply to the tunneled connection.
  httpsAgent.options.ca = options.ca;
  return { httpAgent: new HttpProxyAgent(proxy, options), httpsAgent };
}

/**
 * Returns the system's trust store. If it is empty, returns Node's bundled CAs instead, unless the operator has set
 * SSL_CERT_FILE or SSL_CERT_DIR.
 */
function defaultCas(environment: Environment): Buffer {
  const roots = systemRoots();
  const isSelected = Boolean(environment["SSL_CERT_FILE"] || environment["SSL_CERT_DIR"]);
  if (roots.length > 0 || isSelected) return roots;
  return Buffer.from(process.getBuiltinModule("node:tls").rootCertificates.join("\n"));
}
