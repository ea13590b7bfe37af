/**
 * Default advertise URLs. A member that listens on 0.0.0.0 and has no advertise URL configured advertises the machine's
 * default address instead of localhost.
 */
import { joinHostPort, type EtcdUrl } from "../base/index.js";
import { defaultHost } from "./default-host.js";
import { parseUrls } from "./go-url.js";
import { options } from "./options.js";

const listenAndAdvertiseOptions = [
  ["listen-peer-urls", "initial-advertise-peer-urls"],
  ["listen-client-urls", "advertise-client-urls"],
] as const;

/**
 * Replaces default advertise URLs in `given` with the machine's address, as etcd does. Returns that address if it was
 * used.
 */
export function advertiseDefaultHost(given: Map<string, unknown>, hostOf = defaultHost): string | undefined {
  // The cast is safe because all of these options have URL lists as values.
  const urlsOf = (name: (typeof listenAndAdvertiseOptions)[number][number]): readonly EtcdUrl[] =>
    (given.get(name) as readonly EtcdUrl[] | undefined) ?? options[name].default;
  const print = (urls: readonly EtcdUrl[]): string => urls.map(({ text }) => text).join(",");
  const defaulted = listenAndAdvertiseOptions.filter(
    ([listen, advertise]) =>
      urlsOf(listen)[0]!.hostname === "0.0.0.0" && print(urlsOf(advertise)) === print(options[advertise].default),
  );
  const host = defaulted.length === 0 ? undefined : hostOf();
  if (host === undefined) return undefined;
  for (const [listen, advertise] of defaulted) {
    const address = joinHostPort({ host, port: urlsOf(listen)[0]!.port });
    given.set(advertise, parseUrls(`http://${address}`));
  }
  return host;
}
