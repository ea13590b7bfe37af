/**
 * etcd's proxies, which run in front of an etcd-ts or etcd cluster. `gateway` forwards TCP connections. `grpc-proxy`
 * implements etcd's API itself, so it can cache range responses and coalesce watches.
 *
 * Runs on the main thread of its own process. Invariant: a proxy holds no state that has to be durable.
 *
 *   const root = proxies({ commandLine, openLogger, ready, stopped });
 *   process.exit(await execute(root, ["gateway", "start"], process.env));
 */
import { command, type Command } from "../cli/index.js";
import { gatewayCommand } from "./gateway/command.js";
import { grpcProxyCommand } from "./grpc/command.js";
import type { ProxyDependencies } from "./proxy-dependencies.js";

/** Returns the root command for the proxy subcommands of `etcd`. */
export function proxies(dependencies: ProxyDependencies): Command {
  return command({
    use: "etcd",
    short: "Runs a proxy in front of a cluster",
    style: { repeatsErrors: "bare" },
    commands: [gatewayCommand(dependencies), grpcProxyCommand(dependencies)],
  });
}
