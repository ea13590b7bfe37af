/**
 * Opens a member's client ports before its code has loaded, which takes most of the time until it would otherwise listen.
 * A client that reconnects during a restart then waits in the socket's backlog. If it were refused, it would back off
 * further, or use up the retries of its proxy.
 */
import { loadConfig } from "../platform/config/index.js";
import { reserveTcp } from "../platform/native/index.js";

/** Never fails. The member repeats both steps, and reports their errors. */
export function listenEarly(args: readonly string[], env: NodeJS.ProcessEnv): void {
  // A configuration file may be a pipe, which can be read only once.
  if (env["ETCD_CONFIG_FILE"] || args.some((argument) => /^--?config-file/.test(argument))) return;
  try {
    const loaded = loadConfig(args, env);
    // On a shared port, another process may be able to serve the client at once.
    if (loaded.kind !== "config" || loaded.config.socketReusePort) return;
    const { listenClientUrls, listenClientHttpUrls } = loaded.config;
    for (const { scheme, hostname, port } of [...listenClientUrls, ...listenClientHttpUrls])
      if (!scheme.startsWith("unix") && port !== 0) reserveTcp({ host: hostname, port });
  } catch {
    // The configuration is invalid.
  }
}
