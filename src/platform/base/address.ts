/**
 * Parses and formats network addresses for all programs and the client library. Pure.
 *
 * The syntax is that of Go's URLs, which JavaScript's `URL` cannot replace: it rejects an empty host and IPv6 zones,
 * and normalizes differently. test/fuzz/addresses.test.ts compares this file with etcd.
 */
import { Buffer } from "node:buffer";

/** Thrown for a malformed address. The message uses etcd's wording. */
export class AddressError extends TypeError {}

export interface HostPort {
  /** A name or an IP address, without brackets. An IPv6 address may have a zone, as in "fe80::1%eth0". */
  readonly host: string;
  readonly port: number;
}

/** Parses "host:port", "[::1]:port" or ":port". An empty port is 0. Returns undefined for anything else. */
export function splitHostPort(address: string): HostPort | undefined {
  const match = /^(?:\[([^[\]]*)\]|([^:[\]]*)):\+?(\d*)$/.exec(address);
  return match === null ? undefined : { host: match[1] ?? match[2]!, port: Number(match[3]) };
}

export function joinHostPort({ host, port }: HostPort): string {
  return `${host.includes(":") ? `[${host}]` : host}:${port}`;
}

/** Removes an IPv6 zone. It has a meaning only on this machine, so it belongs in neither headers nor certificates. */
export const withoutZone = (host: string): string => host.split("%", 1)[0]!;

/** Returns a name in lower case, and an IPv6 address in its shortest hexadecimal form. A zone is kept. */
export function canonicalHost(host: string): string {
  const url = `http://[${withoutZone(host)}]`;
  return URL.canParse(url) ? host.replace(/^[^%]*/, new URL(url).hostname.slice(1, -1)) : host.toLowerCase();
}

export const portMax = 65_535;

/** The server that a client or peer connects to. */
export interface Endpoint extends HostPort {
  readonly isSecure: boolean;
  /** The Unix socket to connect to instead of the host and port. */
  readonly path?: string;
}

/**
 * Parses a URL or host:port. `hasTls` decides for unix: endpoints, and for those without a scheme. An empty host means
 * this machine. Throws AddressError.
 */
export function parseEndpoint(text: string, hasTls = false): Endpoint {
  const unix = /^unix(s?):(?:\/\/)?(.*)$/.exec(text);
  if (unix !== null) return { host: "localhost", port: 0, isSecure: unix[1] === "s" || hasTls, path: unix[2]! };
  // Outside a URL, nothing is escaped.
  const { scheme, address } = text.includes("://")
    ? splitUrl(text.trim())
    : { scheme: hasTls ? "https" : "http", address: text.trim().split(/[/?#]/, 1)[0]!.split("@").at(-1)! };
  if (scheme !== "http" && scheme !== "https") throw new AddressError(`unsupported scheme in endpoint ${text}`);
  const isSecure = scheme === "https";
  const target = splitHostPort(/:\+?\d+$/.test(address) ? address : address.replace(/:?$/, isSecure ? ":443" : ":80"));
  if (target === undefined || /^:?$|\s/.test(address) || target.port > portMax)
    throw new AddressError(`invalid endpoint ${JSON.stringify(text)}; expected host:port, or an http or https URL`);
  // An IPv4-mapped address is an IPv4 address, also in certificates.
  const host = toPunycode(target.host).replace(/^::ffff:(?=\d+\.)/i, "");
  return { host: host || "127.0.0.1", port: target.port, isSecure };
}

function toPunycode(host: string): string {
  return /[^ -~]/.test(host) ? process.getBuiltinModule("node:url").domainToASCII(host) || host : host;
}

/** Returns the value of the Host or :authority header. It omits a default port, as virtual hosts expect. */
export function authorityOf({ host, port, isSecure, path }: Endpoint): string {
  if (path !== undefined) return "localhost";
  return joinHostPort({ host: withoutZone(host), port }).replace(isSecure ? /:443$/ : /:80$/, "");
}

/** Returns the URL of an endpoint, which may lack a scheme. */
export function endpointUrl(text: string, hasTls: boolean): string {
  return /^unixs?:|:\/\//.test(text) ? text : `${hasTls ? "https" : "http"}://${text.replace("%", "%25")}`;
}

const schemes = ["http", "https", "unix", "unixs"] as const;

/** A listen or advertise URL. For a Unix socket, `hostname` is the socket's path. */
export interface EtcdUrl {
  readonly scheme: (typeof schemes)[number];
  readonly hostname: string;
  readonly port: number;
  /** The URL as it is shared with peers. Member IDs are derived from it, so it must be identical to etcd's. */
  readonly text: string;
}

/**
 * Parses a listen or advertise URL. An http or https URL must have a port and no path. `isStrict` allows only IPv6
 * addresses in brackets, as recent etcd releases do. Older ones allow any host. Throws AddressError.
 */
export function parseEtcdUrl(given: string, { isStrict = false } = {}): EtcdUrl {
  const value = /\P{White_Space}(?:.*\P{White_Space})?/su.exec(given)?.[0] ?? "";
  const { scheme: name, address, path, text } = splitUrl(value);
  const literal = isStrict ? /^\[(.*)\]/s.exec(address)?.[1] : undefined;
  if (literal !== undefined && !URL.canParse(`http://[${literal.replace(/%.+/s, "")}]`))
    throw new AddressError(`invalid IPv6 address: ${value}`);
  const scheme = schemes.find((known) => known === name);
  if (scheme === undefined) throw new AddressError(`URL scheme must be http, https, unix, or unixs: ${value}`);
  if (scheme === "unix" || scheme === "unixs") return { scheme, hostname: address + path, port: 0, text };
  const target = splitHostPort(address);
  if (target === undefined) throw new AddressError(`URL address does not have the form "host:port": ${value}`);
  if (path !== "") throw new AddressError(`URL must not contain a path: ${value}`);
  return { scheme, hostname: target.host, port: target.port, text };
}

/** Returns what one of this file's parsers returns, or undefined if the address is malformed. */
export function tryParse<T>(parse: (text: string) => T, text: string): T | undefined {
  try {
    return parse(text);
  } catch (error) {
    if (error instanceof AddressError) return undefined;
    throw error;
  }
}

interface UrlParts {
  readonly scheme: string;
  /** The host and port, unescaped. */
  readonly address: string;
  readonly path: string;
  /** The whole URL, normalized. */
  readonly text: string;
}

/** The generic syntax of RFC 3986, appendix B, with the user split off. It matches every string. */
const urlPattern = /^(?:([a-zA-Z][a-zA-Z\d+.-]*):)?(?:\/\/(?:([^/?#]*)@)?([^/?#]*))?([^?#]*)(\?[^#]*)?#?(.*)$/s;

/** Splits a URL of any scheme. Throws AddressError. */
export function splitUrl(url: string): UrlParts {
  const [, given = "", user, host, path = "", query = "", fragment = ""] = urlPattern.exec(url)!;
  const scheme = given.toLowerCase();
  const isOpaque = host === undefined && !path.startsWith("/");
  const problem =
    (/^[^#]*[^ -~\x80-\uffff]/.test(url) && "net/url: invalid control character in URL") ||
    (url.startsWith(":") && "missing protocol scheme") ||
    (scheme === "" && /^[^/]*:/.test(path) && "first path segment in URL cannot contain colon") ||
    hostProblem(host ?? "", scheme) ||
    (/[^\w.:~!$&'()*+,;=%@-]/.test(user ?? "") && "net/url: invalid userinfo") ||
    [user ?? "", isOpaque ? "" : path, fragment]
      .map((part) => escapeProblem(part, /%(?![\da-f]{2}).{0,2}/i))
      .find(Boolean);
  if (problem) throw new AddressError(`parse ${JSON.stringify(url)}: ${problem}`);
  const tail = query + (fragment && `#${normalized(fragment, /[^\w.~$&+,/:;=?@!()*-]/g)}`);
  if (isOpaque) return { scheme, address: "", path, text: `${scheme}:${path}${tail}` };
  const login = user?.replace(/^[^:]+|(?<=:).+/g, (part) => escaped(part, /[^\w.~$&+,;=-]/g)).concat("@") ?? "";
  const rest = login + escaped(host ?? "", /[ %\x80-\xff]/g) + normalized(path, /[^\w.~$&+,/:;=@-]/g);
  const text = `${scheme}:${host === undefined || rest === "" ? "" : "//"}${rest}${tail}`;
  return { scheme, address: unescaped(host ?? "").toString(), path: unescaped(path).toString(), text };
}

/** Returns why the host and port of a URL are invalid, or false. */
function hostProblem(host: string, scheme: string): string | false {
  if (host.lastIndexOf("[") > 0) return "invalid IP-literal";
  const literal = /^\[(.*)\]/s.exec(host)?.[1];
  if (literal === undefined && host.startsWith("[")) return "missing ']' in host";
  // The name of a Unix socket may contain colons.
  const portPattern = scheme.startsWith("http") ? /:.*/s : /:[^:]*$/;
  const port = literal === undefined ? (portPattern.exec(host)?.[0] ?? "") : host.slice(literal.length + 2);
  if (!/^(?::\d*)?$/.test(port)) return `invalid port ${JSON.stringify(port)} after host`;
  const invalid = /[ \\^`{|}]/.exec(host);
  if (invalid !== null) return `invalid character ${JSON.stringify(invalid[0])} in host name`;
  // A name may escape only non-ASCII bytes, and a zone only what a name may contain. Both may escape "%".
  if (literal === undefined) return escapeProblem(host, /%(?!25|[89a-f][\da-f]).{0,2}/i);
  const zone = literal.slice(withoutZone(literal).length);
  return escapeProblem(zone, /^%(?!25).{0,2}|%(?:(?![2-7][\da-f]).{0,2}|23|2f|3f|40|5c|5e|60|7[bcdf])/i);
}

function escapeProblem(part: string, invalid: RegExp): string | false {
  const match = invalid.exec(part);
  return match !== null && `invalid URL escape ${JSON.stringify(match[0])}`;
}

function unescaped(part: string): Buffer {
  const bytes = Buffer.from(part).toString("latin1");
  return Buffer.from(
    bytes.replace(/%../g, (code) => String.fromCharCode(parseInt(code.slice(1), 16))),
    "latin1",
  );
}

/** Returns a part of a URL with exactly the `unsafe` bytes escaped. */
function escaped(part: string, unsafe: RegExp): string {
  const codeOf = (byte: string): string => `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`;
  return unescaped(part).toString("latin1").replace(unsafe, codeOf);
}

/** A path or fragment keeps its spelling, unless it has a character that is never valid in a URL. */
function normalized(part: string, unsafe: RegExp): string {
  return /[^\w.~!$&'()*+,/:;=?@[\]%-]/.test(part) ? escaped(part, unsafe) : part;
}
