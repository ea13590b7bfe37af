/**
 * Converts the URLs of the --listen-* options into edge listeners. The option determines which protocols a URL serves,
 * and the URL's scheme determines the transport and TLS.
 */
import { splitHostPort, type EtcdUrl } from "../platform/base/index.js";
import { addressText, type Config } from "../platform/config/index.js";
import type { EdgeAddress, EdgeListener } from "../platform/native/index.js";

/** Unix sockets of the HTTP servers to which the edge forwards. */
interface HttpSocketPaths {
  readonly clients: string;
  readonly metrics: string;
}

type ListenOptions = Pick<
  Config,
  "listenClientUrls" | "listenClientHttpUrls" | "listenMetricsUrls" | "clientSkipClientSanVerification"
>;

/** Returns the listen URLs with port 0 replaced by the real port. `addresses` are in the order of `edgeListeners`. */
export function boundUrls(
  options: ListenOptions,
  addresses: readonly string[],
): Record<"clients" | "http" | "metrics", EtcdUrl[]> {
  let first = 0;
  const bound = (urls: readonly EtcdUrl[]): EtcdUrl[] => {
    const listened = uniqueByAddress(urls).map(addressText);
    const own = addresses.slice(first, (first += listened.length));
    return urls.map((url) => {
      if (url.port !== 0 || url.scheme.startsWith("unix")) return url;
      const { port } = splitHostPort(own[listened.indexOf(addressText(url))]!)!;
      return { ...url, port, text: url.text.replace(/:0+$/, `:${port}`) };
    });
  };
  return {
    clients: bound(options.listenClientUrls),
    http: bound(options.listenClientHttpUrls),
    metrics: bound(options.listenMetricsUrls),
  };
}

/** Whether HTTP/1.1 is served on the same URLs as gRPC. */
export function sharesPort({ listenClientHttpUrls }: Pick<Config, "listenClientHttpUrls">): boolean {
  return listenClientHttpUrls.length === 0;
}

export function edgeListeners(options: ListenOptions, paths: HttpSocketPaths): readonly EdgeListener[] {
  const listenersOf = (urls: readonly EtcdUrl[], protocols: Omit<EdgeListener, "address">): EdgeListener[] =>
    uniqueByAddress(urls).map((url) => ({ address: addressOf(url), ...protocols, ...securityOf(url, urls) }));
  const http = { httpSocketPath: paths.clients };
  // As in etcd, only metrics listeners verify a client certificate's SANs against the client's address. Client
  // listeners verify only the certificate chain.
  const metrics = {
    httpSocketPath: paths.metrics,
    isMetrics: true,
    checksHosts: !options.clientSkipClientSanVerification,
  };
  return [
    ...listenersOf(options.listenClientUrls, { grpc: true, ...(sharesPort(options) ? http : {}) }),
    ...listenersOf(options.listenClientHttpUrls, { grpc: false, ...http }),
    ...listenersOf(options.listenMetricsUrls, { grpc: false, ...metrics }),
  ];
}

/**
 * Removes URLs with a duplicate address. An address that is listed both with and without TLS gets one listener, which
 * serves both.
 */
function uniqueByAddress(urls: readonly EtcdUrl[]): readonly EtcdUrl[] {
  const texts = urls.map(addressText);
  return urls.filter((url, index) => texts.indexOf(addressText(url)) === index);
}

const isSecure = ({ scheme }: EtcdUrl): boolean => scheme === "https" || scheme === "unixs";

function securityOf(url: EtcdUrl, urls: readonly EtcdUrl[]): Pick<EdgeListener, "tls"> {
  const sameAddress = urls.filter((other) => addressText(other) === addressText(url));
  if (!sameAddress.some(isSecure)) return {};
  return { tls: sameAddress.every(isSecure) ? "only" : "both" };
}

function addressOf({ scheme, hostname, port }: EtcdUrl): EdgeAddress {
  return scheme === "unix" || scheme === "unixs" ? { path: hostname } : { host: hostname, port };
}
