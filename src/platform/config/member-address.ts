/** Chooses the source address for connections to peers when the SetMemberLocalAddr feature gate is enabled. */
import { isIP } from "node:net";
import type { Config } from "./config.js";
import { hasFeature } from "./feature-gates.js";
import type { ConfigWarning } from "./ignored-settings.js";

/** Returns the source address (undefined lets the kernel choose) and the lines to log. */
export function memberAddress(config: Config): {
  readonly address: string | undefined;
  readonly lines: readonly ConfigWarning[];
} {
  if (!hasFeature(config, "SetMemberLocalAddr")) return { address: undefined, lines: [] };
  const urls = { "advertise-peer-urls": config.initialAdvertisePeerUrls.map(({ text }) => text) };
  const search: ConfigWarning = {
    level: "info",
    message: "searching for a suitable member local address in AdvertisePeerURLs",
    fields: urls,
  };
  const address = config.initialAdvertisePeerUrls
    .map(({ hostname }) => hostname)
    .find((host) => isIP(host) !== 0 && !isLoopbackOrWildcard(host));
  const found: ConfigWarning =
    address === undefined
      ? { message: "unable to set a member local address due to lack of suitable local addresses", fields: urls }
      : { level: "info", message: "setting member local address", fields: { LocalAddr: address } };
  return { address, lines: [search, found] };
}

/** Returns whether `host` is a loopback or wildcard address. */
const isLoopbackOrWildcard = (host: string): boolean => /^(127\.|0\.0\.0\.0$|::1?$)/.test(host);
