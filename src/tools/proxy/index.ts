/**
 * etcd's proxies, which stand before a cluster of ours or of etcd's: `gateway` passes TCP connections on,
 * `grpc-proxy` speaks etcd's API itself, and so can answer ranges again and share watches.
 *
 * Main thread of a process of its own. Invariant: a proxy keeps nothing that a cluster has to keep.
 *
 *   process.exit(await execute(proxies({ commandLine, openLogger, ready }), ["gateway", "start"], process.env));
 */
import { command, type Command } from "../cli/index.js";
import { gatewayCommand } from "./gateway/command.js";
import { grpcProxyCommand } from "./grpc/command.js";
import type { ProxyDependencies } from "./proxy-dependencies.js";

/** The commands of `etcd` that are no server. */
export function proxies(dependencies: ProxyDependencies): Command {
  return command({
    use: "etcd",
    short: "etcd server",
    style: { repeatsErrors: "bare" },
    commands: [gatewayCommand(dependencies), grpcProxyCommand(dependencies)],
  });
}
