/** Selects the HTTP proxy for a URL from HTTPS_PROXY, HTTP_PROXY and NO_PROXY. No I/O. */
import { BlockList, isIP } from "node:net";
import type { Environment } from "../platform/base/index.js";
import { BackupError } from "./backup-error.js";

/** Returns the proxy's URL, or undefined for a direct connection. Throws BackupError if the variable is malformed. */
export function proxyFor(target: URL, environment: Environment): string | undefined {
  const variable = (name: string): string => (environment[name] || environment[name.toLowerCase()] || "").trim();
  const isSecure = target.protocol === "https:";
  const name = isSecure ? "HTTPS_PROXY" : "HTTP_PROXY";
  const proxy = variable(name);
  const host = target.hostname.replace(/^\[|\]$/g, "");
  const port = target.port || (isSecure ? "443" : "80");
  const exclusions = [
    ...variable("NO_PROXY")
      .toLowerCase()
      .split(/[\s,]+/),
    ...(isSecure ? [] : loopback),
  ];
  if (proxy === "" || exclusions.some((entry) => excludes(entry, { host, port }))) return undefined;
  const url = proxy.includes("://") ? proxy : `http://${proxy}`;
  // The value may contain a password, so the message omits it.
  if (!/^https?:\/\//i.test(url) || !URL.canParse(url))
    throw new BackupError(`${name} must be an http:// or https:// URL`);
  return url;
}

/** Plain HTTP to a store on this host never goes through a proxy, which would expose the backup to the network. */
const loopback = ["localhost", "127.0.0.0/8", "::1"];

/** An entry is `*`, a CIDR block, or an address or domain with an optional port. A domain includes its subdomains. */
function excludes(entry: string, { host, port }: { readonly host: string; readonly port: string }): boolean {
  if (entry === "*") return true;
  if (entry.includes("/")) return isInBlock(host, entry);
  const [, name = entry, entryPort = port] = /^\[(.*)\](?::(\d+))?$/.exec(entry) ?? /^([^:]*):(\d+)$/.exec(entry) ?? [];
  const domain = name.replace(/^\*?\./, "");
  if (domain === "" || entryPort !== port) return false;
  return host === domain || (isIP(host) === 0 && host.endsWith(`.${domain}`));
}

function isInBlock(host: string, cidr: string): boolean {
  const [, network = "", bits] = /^(.*)\/(\d+)$/.exec(cidr) ?? [];
  const version = isIP(network);
  if (version === 0 || isIP(host) !== version || Number(bits) > (version === 4 ? 32 : 128)) return false;
  const family = version === 4 ? "ipv4" : "ipv6";
  const block = new BlockList();
  block.addSubnet(network, Number(bits), family);
  return block.check(host, family);
}
