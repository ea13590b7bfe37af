/**
 * Parses, validates and normalizes the peer URLs of a MemberAdd request exactly like Go's net/url and etcd's
 * types.NewURLs. Member IDs are derived from the resulting strings, so they must be identical to etcd's. Pure.
 */

/** Control characters, which Go's parser rejects anywhere in a URL. */
const control = /(?![\u0080-\u009f])\p{Cc}/u;
const badEscape = /%(?![0-9a-fA-F]{2})/;
/** Characters that may appear unescaped in a host. */
const hostText = /^[A-Za-z0-9\-_.~!$&'()*+,;=:[\]<>"\u0080-\u{10ffff}]*$/u;
const userInfo = /^[A-Za-z0-9\-._:~!$&'()*+,;=%@]*$/;
const schemes = new Set(["http", "https", "unix", "unixs"]);

/** Removes leading and trailing Unicode whitespace. A single pattern would take quadratic time on inner whitespace. */
function trimmed(text: string): string {
  const isSpace = (at: number): boolean => /\p{White_Space}/u.test(text[at]!);
  let [start, end] = [0, text.length];
  while (start < end && isSpace(start)) start++;
  while (start < end && isSpace(end - 1)) end--;
  return text.slice(start, end);
}

/** Returns the URLs sorted and formatted as Go formats them, or null if the list is empty or any URL is invalid. */
export function parsePeerUrls(texts: readonly string[]): string[] | null {
  if (texts.length === 0) return null;
  const urls: string[] = [];
  for (const text of texts) {
    const url = parsePeerUrl(trimmed(text));
    if (url === null) return null;
    urls.push(url);
  }
  return urls.sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
}

function parsePeerUrl(text: string): string | null {
  if (control.test(text)) return null;
  const match = /^([A-Za-z][A-Za-z0-9+.-]*):([^?#]*)(\?[^#]*)?(#.*)?$/su.exec(text);
  if (match === null) return null;
  const [, given, rest, query = "", fragment = ""] = match;
  const scheme = given!.toLowerCase();
  if (!schemes.has(scheme) || badEscape.test(fragment)) return null;
  // Go drops an empty fragment.
  const tail = `${escaped(query, false)}${fragment === "#" ? "" : escaped(fragment, false)}`;
  const isUnix = scheme.startsWith("unix");
  // Without a leading slash, this is an opaque URL, which has no host.
  if (!rest!.startsWith("/")) return isUnix ? `${scheme}:${rest}${tail}` : null;
  const parts = /^\/\/([^/]*)(.*)$/su.exec(rest!);
  if (parts === null) return isUnix && !badEscape.test(rest!) ? `${scheme}://${escaped(rest!, true)}${tail}` : null;
  const authority = authorityOf(parts[1]!);
  const path = parts[2]!;
  if (authority === null || badEscape.test(path)) return null;
  if (!isUnix && (path !== "" || !isHostPort(authority.host))) return null;
  return `${scheme}://${authority.user}${authority.host}${escaped(path, true)}${tail}`;
}

/**
 * Splits an authority into the user info (up to and including the last "@") and the host. Returns null if Go's parser
 * would reject it.
 */
function authorityOf(text: string): { user: string; host: string } | null {
  const at = text.lastIndexOf("@");
  const user = text.slice(0, at + 1);
  const host = text.slice(at + 1);
  if (!userInfo.test(user) || badEscape.test(user)) return null;
  const bracket = host.startsWith("[") ? host.lastIndexOf("]") : 0;
  if (bracket === -1) return null;
  const port = host.startsWith("[") ? host.slice(bracket + 1) : (/:[^:]*$/u.exec(host)?.[0] ?? "");
  if (port !== "" && !/^:\d*$/.test(port)) return null;
  const zoneless = host.startsWith("[") ? host.replace(/%25[^\]]*/u, "") : host;
  return hostText.test(zoneless) ? { user, host: escaped(host, false) } : null;
}

/** Validates like Go's net.SplitHostPort: exactly one port, and brackets around a host that contains colons. */
function isHostPort(host: string): boolean {
  return /^(\[[^[\]]*\]|[^:[\]]*):[^:[\]]*$/u.test(host);
}

/** Percent-encodes like Go: all non-ASCII characters and, in a path, also those that paths may not contain. */
function escaped(text: string, isPath: boolean): string {
  const unsafe = isPath ? /[\u0080-\u{10ffff}]+|[ "<>\\^`{|}]/gu : /[\u0080-\u{10ffff}]+/gu;
  return text.replace(unsafe, (part) => encodeURIComponent(part));
}
