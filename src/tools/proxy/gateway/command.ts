/** `etcd gateway start`. Its flags, checks and messages match etcd's etcdmain/gateway.go. */
import { once } from "node:events";
import { createServer, type AddressInfo, type Server } from "node:net";
import {
  addressesOf,
  joinHostPort,
  splitHostPort,
  splitUrl,
  tryParse,
  type HostPort,
} from "../../../platform/base/index.js";
import { listenTcp } from "../../../platform/native/index.js";
import {
  command,
  CommandError,
  durationFlag,
  ExitCode,
  print,
  quoted,
  stringFlag,
  stringListFlag,
  boolFlag,
} from "../../cli/index.js";
import type { Command, Values } from "../../cli/index.js";
import { discoverEndpoints } from "../discovery.js";
import { ProxyStartError, type ProxyDependencies } from "../proxy-dependencies.js";
import { socketOptions, TcpProxy, type Remote } from "./tcp-proxy.js";

const flags = {
  "listen-addr": stringFlag("Accept client connections at this host:port", "127.0.0.1:23790"),
  "discovery-srv": stringFlag(
    "Take the endpoints from the _etcd-client-ssl and _etcd-client SRV records of this DNS domain",
  ),
  "discovery-srv-name": stringFlag(
    'Suffix of the SRV service: with "a", --discovery-srv looks up _etcd-client-ssl-a and _etcd-client-a',
  ),
  "insecure-discovery": boolFlag("Use every endpoint that --discovery-srv finds, not only the reachable https:// ones"),
  "trusted-ca-file": stringFlag("Has no effect in etcd-ts: clients verify the members' certificates themselves"),
  endpoints: stringListFlag("Members to forward to, as comma-separated URLs or host:port pairs", ["127.0.0.1:2379"]),
  "retry-delay": durationFlag(
    "Time for which an endpoint is skipped after a connection to it has failed",
    60_000,
    "1m0s",
  ),
};

/** Fails the command with a message on stdout, which is where etcd prints these errors. */
function failOnStdout(message: string): never {
  print(message);
  throw new CommandError(ExitCode.Error);
}

/** Extracts the host and port from an endpoint such as "http://host:port". */
function remoteOf(endpoint: string): Remote {
  const authority = tryParse(splitUrl, endpoint)?.address || endpoint;
  const address = splitHostPort(authority);
  if (address === undefined) return failOnStdout(`error parsing endpoint ${quoted(authority)}`);
  return { ...address, priority: 0, weight: 0 };
}

async function resolveOrFail(host: string, what: string): Promise<readonly string[]> {
  const found = host === "" ? [] : await addressesOf(host).catch(() => []);
  if (found.length === 0) failOnStdout(`failed to resolve ${what} host: ${host}\n`);
  return found;
}

/**
 * Rejects endpoints that resolve to the gateway itself, because each connection would then open another one, endlessly.
 */
async function rejectLoops(address: string, { host, port }: HostPort, remotes: readonly Remote[]): Promise<void> {
  const own = await resolveOrFail(host, "listen");
  for (const remote of remotes) {
    const loop = (await resolveOrFail(remote.host, "endpoint")).find((one) => own.includes(one));
    if (loop === undefined || remote.port !== port) continue;
    const route = `${remote.host}:${remote.port}->${loop}:${remote.port}`;
    failOnStdout(`SRV or endpoint (${route}) should not resolve to the gateway listen addr (${address})\n`);
  }
}

async function listen(address: HostPort): Promise<Server> {
  const server = createServer(socketOptions);
  try {
    await once(server.listen(listenTcp(address)), "listening");
  } catch (error) {
    throw new ProxyStartError((error as Error).message);
  }
  return server;
}

export function gatewayCommand({ commandLine, openLogger, ready, stopped }: ProxyDependencies): Command {
  const start = async (values: Values<typeof flags>): Promise<void> => {
    const logger = openLogger("info");
    logger.info("Running: ", { args: commandLine });
    const discovery = {
      domain: values["discovery-srv"],
      service: values["discovery-srv-name"],
      isInsecure: values["insecure-discovery"],
    };
    const found = await discoverEndpoints(discovery, logger);
    const remotes = found.length > 0 ? found : values.endpoints.map(remoteOf);
    const address = values["listen-addr"];
    const own = splitHostPort(address) ?? failOnStdout(`failed to validate listen address: ${address}\n`);
    await rejectLoops(address, own, remotes);
    if (remotes.length === 0) failOnStdout("no endpoints found\n");
    const server = await listen(own);
    const { address: host, port } = server.address() as AddressInfo;
    logger.info("listening for gateway client requests", { address: joinHostPort({ host, port }) });
    ready(logger);
    new TcpProxy(remotes, values["retry-delay"], logger).serve(server);
    await stopped;
  };
  return command({
    use: "gateway <subcommand>",
    short: "Gives clients one stable address by forwarding their TCP connections to members",
    commands: [
      command({
        use: "start",
        short: "Runs the gateway in the foreground",
        long: `Runs the gateway in the foreground.

It spreads connections over the endpoints, and does not read their traffic, so TLS passes through unchanged.`,
        examples: {
          "Forward a local port to three members":
            "etcd gateway start --listen-addr 127.0.0.1:23790 --endpoints n1:2379,n2:2379,n3:2379",
        },
        flags,
        run: (invocation) => start(invocation.flags),
      }),
    ],
  });
}
