/**
 * Parses listen and advertise URLs as etcd does, by the rules of Go's net/url. An http or https URL must have a port
 * and no path. The error messages are Go's and etcd's.
 */
import { OptionValueError } from "./option-value-error.js";

const schemes = ["http", "https", "unix", "unixs"] as const;

/** A listen or advertise URL. For a Unix socket, `hostname` is the socket's path. */
export interface EtcdUrl {
  readonly scheme: (typeof schemes)[number];
  readonly hostname: string;
  readonly port: number;
  /** The URL as etcd prints it and as it is shared with peers. */
  readonly text: string;
}

/** Returns the URL's listen address: "127.0.0.1:2379", or the path of a Unix socket. */
export function addressText({ scheme, hostname, port }: EtcdUrl): string {
  if (scheme === "unix" || scheme === "unixs") return hostname;
  return `${hostname.includes(":") ? `[${hostname}]` : hostname}:${port}`;
}

/** Parses comma-separated URLs and returns them sorted and deduplicated. Throws OptionValueError. */
export function parseUrls(value: string): readonly EtcdUrl[] {
  const byText = new Map(value.split(",").map((part) => [part.trim(), parseUrl(part.trim())]));
  const unique = new Map([...byText.values()].map((url) => [url.text, url]));
  return [...unique.values()].sort((a, b) => (a.text < b.text ? -1 : 1));
}

/** Reads one URL. Throws OptionValueError. */
function parseUrl(value: string): EtcdUrl {
  const { scheme: name, authority, path, text } = splitUrl(value);
  const scheme = schemes.find((known) => known === name);
  if (scheme === undefined) throw new OptionValueError(`URL scheme must be http, https, unix, or unixs: ${value}`);
  const { host, hostname, port } = parseAuthority(value, authority);
  if (scheme === "unix" || scheme === "unixs") return { scheme, hostname: `${host}${path}`, port: 0, text };
  if (port === undefined) throw new OptionValueError(`URL address does not have the form "host:port": ${value}`);
  if (path !== "") throw new OptionValueError(`URL must not contain a path: ${value}`);
  return { scheme, hostname, port: Number(port), text };
}

function parseError(value: string, reason: string): OptionValueError {
  return new OptionValueError(`parse ${JSON.stringify(value)}: ${reason}`);
}

interface UrlParts {
  readonly scheme: string;
  readonly authority: string;
  readonly path: string;
  readonly text: string;
}

/** Splits a URL into its parts. The query and fragment are kept only in `text`. */
function splitUrl(value: string): UrlParts {
  // oxlint-disable-next-line no-control-regex -- Go rejects these characters
  if (/[\x00-\x1f\x7f]/.test(value)) throw parseError(value, "net/url: invalid control character in URL");
  const [, rawScheme, rest] = /^(?:([a-zA-Z][a-zA-Z0-9+.-]*):)?(.*)$/.exec(value)!;
  const address = rest!.split(/[?#]/, 1)[0]!;
  if (rawScheme === undefined) {
    if (value.startsWith(":")) throw parseError(value, "missing protocol scheme");
    if (address.split("/", 1)[0]!.includes(":"))
      throw parseError(value, "first path segment in URL cannot contain colon");
  }
  const scheme = (rawScheme ?? "").toLowerCase();
  const [, authority = "", path] = /^(?:\/\/([^/]*))?(.*)$/.exec(address)!;
  return { scheme, authority, path: path!, text: `${scheme}:${rest}` };
}

function parseAuthority(value: string, authority: string): { host: string; hostname: string; port?: string } {
  const host = authority.slice(authority.lastIndexOf("@") + 1);
  const [, inBrackets, plain, end] = /^(?:\[(.*)\]|([^:]*))(.*)$/.exec(host)!;
  if (!/^(:\d*)?$/.test(end!)) throw parseError(value, `invalid port ${JSON.stringify(end)} after host`);
  const hostname = inBrackets ?? plain!;
  const invalid = /[^\w.~!$&'()*+,;=:[\]<>"%\u0080-\u{10ffff}-]/u.exec(hostname);
  if (invalid !== null) throw parseError(value, `invalid character ${JSON.stringify(invalid[0])} in host name`);
  return end === "" ? { host, hostname } : { host, hostname, port: end!.slice(1) };
}
