/**
 * URLs as etcd reads them: Go's net/url takes them apart, and of http and https only host and port may be there.
 * Texts of refusals are Go's and etcd's.
 */
import { OptionValueError } from "./option-value-error.js";

const schemes = ["http", "https", "unix", "unixs"] as const;

/** A listen or advertise URL; of a unix socket, `hostname` is its path. */
export interface EtcdUrl {
  readonly scheme: (typeof schemes)[number];
  readonly hostname: string;
  readonly port: number;
  /** As etcd prints it and as members know it. */
  readonly text: string;
}

/** What a URL's listener is known by: "127.0.0.1:2379", or a unix socket's path. */
export function addressText({ scheme, hostname, port }: EtcdUrl): string {
  if (scheme === "unix" || scheme === "unixs") return hostname;
  return `${hostname.includes(":") ? `[${hostname}]` : hostname}:${port}`;
}

/** Reads URLs between commas: sorted, and each once. Throws OptionValueError. */
export function parseUrls(value: string): readonly EtcdUrl[] {
  const byText = new Map(value.split(",").map((part) => [part.trim(), parseUrl(part.trim())]));
  const unique = new Map([...byText.values()].map((url) => [url.text, url]));
  return [...unique.values()].sort((a, b) => (a.text < b.text ? -1 : 1));
}

/** Reads one URL. Throws OptionValueError. */
function parseUrl(value: string): EtcdUrl {
  const { scheme: name, authority, path, text } = takeApart(value);
  const scheme = schemes.find((known) => known === name);
  if (scheme === undefined) throw new OptionValueError(`URL scheme must be http, https, unix, or unixs: ${value}`);
  const { host, hostname, port } = parseAuthority(value, authority);
  if (scheme === "unix" || scheme === "unixs") return { scheme, hostname: `${host}${path}`, port: 0, text };
  if (port === undefined) throw new OptionValueError(`URL address does not have the form "host:port": ${value}`);
  if (path !== "") throw new OptionValueError(`URL must not contain a path: ${value}`);
  return { scheme, hostname, port: Number(port), text };
}

function notParsed(value: string, why: string): OptionValueError {
  return new OptionValueError(`parse ${JSON.stringify(value)}: ${why}`);
}

interface Parts {
  readonly scheme: string;
  readonly authority: string;
  readonly path: string;
  readonly text: string;
}

/** What follows ? or # is kept in the text alone. */
function takeApart(value: string): Parts {
  // oxlint-disable-next-line no-control-regex -- Go rejects these characters
  if (/[\x00-\x1f\x7f]/.test(value)) throw notParsed(value, "net/url: invalid control character in URL");
  const [, given, rest] = /^(?:([a-zA-Z][a-zA-Z0-9+.-]*):)?(.*)$/.exec(value)!;
  const address = rest!.split(/[?#]/, 1)[0]!;
  if (given === undefined) {
    if (value.startsWith(":")) throw notParsed(value, "missing protocol scheme");
    if (address.split("/", 1)[0]!.includes(":"))
      throw notParsed(value, "first path segment in URL cannot contain colon");
  }
  const scheme = (given ?? "").toLowerCase();
  const [, authority = "", path] = /^(?:\/\/([^/]*))?(.*)$/.exec(address)!;
  return { scheme, authority, path: path!, text: `${scheme}:${rest}` };
}

function parseAuthority(value: string, authority: string): { host: string; hostname: string; port?: string } {
  const host = authority.slice(authority.lastIndexOf("@") + 1);
  const [, inBrackets, plain, end] = /^(?:\[(.*)\]|([^:]*))(.*)$/.exec(host)!;
  if (!/^(:\d*)?$/.test(end!)) throw notParsed(value, `invalid port ${JSON.stringify(end)} after host`);
  const hostname = inBrackets ?? plain!;
  const wrong = /[^\w.~!$&'()*+,;=:[\]<>"%\u0080-\u{10ffff}-]/u.exec(hostname);
  if (wrong !== null) throw notParsed(value, `invalid character ${JSON.stringify(wrong[0])} in host name`);
  return end === "" ? { host, hostname } : { host, hostname, port: end!.slice(1) };
}
