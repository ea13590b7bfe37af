/**
 * Opens a member's client ports before its code has loaded, which takes most of the time until it would otherwise listen.
 * A client that reconnects during a restart then waits in the socket's backlog. If it were refused, it would back off
 * further, or use up the retries of its proxy.
 *
 * The launcher of a release has already opened the ports that it could recognize (native/launcher/src/client_ports.rs).
 */
import { closeSync } from "node:fs";
import type { HostPort } from "../platform/base/index.js";
import { loadConfig } from "../platform/config/index.js";
import { reserveTcp } from "../platform/native/index.js";

/** Ignores an invalid configuration and ports that cannot be opened. The member repeats both steps, and reports them. */
export function listenEarly(args: readonly string[], env: NodeJS.ProcessEnv): void {
  const addresses = new Map(clientAddresses(args, env).map((each) => [`${each.host} ${each.port}`, each]));
  for (const [, fd, key = ""] of (env["LAUNCHER_SOCKETS"] ?? "").matchAll(/(\d+) ([^,]+)/g)) {
    const address = addresses.get(key);
    if (address === undefined) closeSync(Number(fd));
    else reserveTcp(address, Number(fd));
    addresses.delete(key);
  }
  delete env["LAUNCHER_SOCKETS"];
  for (const address of addresses.values()) reserveTcp(address);
}

function clientAddresses(args: readonly string[], env: NodeJS.ProcessEnv): HostPort[] {
  // A configuration file may be a pipe, which can be read only once.
  if (env["ETCD_CONFIG_FILE"] || args.some((argument) => /^--?config-file/.test(argument))) return [];
  try {
    const loaded = loadConfig(args, env);
    // On a shared port, another process may be able to serve the client at once.
    if (loaded.kind !== "config" || loaded.config.socketReusePort) return [];
    return [...loaded.config.listenClientUrls, ...loaded.config.listenClientHttpUrls]
      .filter(({ scheme, port }) => !scheme.startsWith("unix") && port !== 0)
      .map(({ hostname, port }) => ({ host: hostname, port }));
  } catch {
    return [];
  }
}
