/** The lists of URLs in listen and advertise options. */
import { AddressError, joinHostPort, parseEtcdUrl, type EtcdUrl } from "../base/index.js";
import { OptionValueError } from "./option-value-error.js";

/** Returns the URL's listen address: "127.0.0.1:2379", or the path of a Unix socket. */
export function addressText({ scheme, hostname, port }: EtcdUrl): string {
  if (scheme === "unix" || scheme === "unixs") return hostname;
  return joinHostPort({ host: hostname, port });
}

/** Parses comma-separated URLs and returns them sorted and deduplicated. Throws OptionValueError. */
export function parseUrls(value: string): readonly EtcdUrl[] {
  const urls = value.split(",").map(parseUrl);
  const unique = new Map(urls.map((url) => [url.text, url]));
  return [...unique.values()].sort((a, b) => (a.text < b.text ? -1 : 1));
}

function parseUrl(value: string): EtcdUrl {
  try {
    return parseEtcdUrl(value);
  } catch (error) {
    throw error instanceof AddressError ? new OptionValueError(error.message) : error;
  }
}
