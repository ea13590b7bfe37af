/** The network of a member that runs by its options: the peer port is open when it is there. */
import { existsSync, rmSync } from "node:fs";
import { systemReason, type Logger } from "../platform/base/index.js";
import type { Registry } from "../platform/metrics/index.js";
import type { TlsFiles } from "../platform/tls/index.js";
import { HttpNetwork } from "./http-network.js";
import type { PeerAddress } from "./peer-address.js";

/** What the options say of it; URLs as src/platform/config has them. */
interface PeerOptions {
  readonly listenPeerUrls: readonly PeerUrl[];
  readonly initialAdvertisePeerUrls: readonly PeerUrl[];
  readonly raftReadTimeout: number;
  readonly electionTimeout: number;
}

interface PeerUrl {
  readonly scheme: string;
  /** Of a unix socket, its path. */
  readonly hostname: string;
  readonly port: number;
  readonly text: string;
}

interface PeerDependencies {
  readonly logger: Logger;
  readonly registry: Registry;
  readonly tls: TlsFiles | null;
  /** From where other members are dialled, if it matters. */
  readonly localAddress?: string | undefined;
}

/** A peer port that cannot be had, in Go's words. */
export class PeerListenError extends Error {
  override readonly name = "PeerListenError";
}

/** Throws PeerListenError. */
export async function listenToPeers(
  { listenPeerUrls, initialAdvertisePeerUrls, raftReadTimeout, electionTimeout }: PeerOptions,
  { logger, registry, tls, localAddress }: PeerDependencies,
): Promise<HttpNetwork> {
  logger.info("configuring peer listeners", { "listen-peer-urls": listenPeerUrls.map(({ text }) => text) });
  const network = new HttpNetwork({
    peerUrls: initialAdvertisePeerUrls.map(({ text }) => text),
    // etcd's PeerDialTimeout and ReqTimeout.
    timeoutMs: 1000 + electionTimeout,
    workTimeoutMs: 5000 + 2 * electionTimeout,
    idleTimeoutMs: raftReadTimeout,
    logger,
    registry,
    tls,
    localAddress,
  });
  for (const url of listenPeerUrls) {
    const address = addressOf(url);
    try {
      // What stands at a socket's path, mostly one that a killed server has left there, goes.
      if ("path" in address) rmSync(address.path, { force: true });
      const port = await network.listen(address, url.scheme === "https");
      logger.info("serving peer traffic", {
        address: "path" in address ? address.path : url.text.replace(/^.*\/\/|:\d+$/g, "") + `:${port}`,
      });
    } catch (error) {
      await network.close();
      const { code = "", message } = error as NodeJS.ErrnoException;
      const target = "path" in address ? `unix ${address.path}` : `tcp ${url.hostname}:${url.port}`;
      throw new PeerListenError(`listen ${target}: bind: ${systemReason(code, message)}`);
    }
  }
  return network;
}

function addressOf({ scheme, hostname, port }: PeerUrl): PeerAddress {
  return scheme === "unix" ? { path: hostname } : { host: hostOf(hostname), port };
}

/** As Go binds it: an address that stands for all is one of both families, and localhost is that of IPv4. */
function hostOf(hostname: string): string {
  if (hostname === "localhost") return "127.0.0.1";
  if (hostname === "" || hostname === "0.0.0.0") return existsSync("/proc/self/net/if_inet6") ? "::" : "0.0.0.0";
  return hostname.replace(/^\[|\]$/g, "");
}
