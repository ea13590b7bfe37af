/** Creates a member's peer network from its configuration, and opens the peer listeners. */
import { rmSync } from "node:fs";
import { joinHostPort, systemReason, type EtcdUrl, type Logger } from "../platform/base/index.js";
import type { Registry } from "../platform/metrics/index.js";
import type { TlsFiles } from "../platform/tls/index.js";
import { HttpNetwork } from "./http-network.js";
import type { PeerAddress } from "./peer-address.js";

/** The peer-related part of the configuration. */
interface PeerOptions {
  readonly listenPeerUrls: readonly EtcdUrl[];
  readonly initialAdvertisePeerUrls: readonly EtcdUrl[];
  readonly raftReadTimeout: number;
  readonly electionTimeout: number;
  readonly socketReusePort?: boolean;
}

interface PeerDependencies {
  readonly logger: Logger;
  readonly registry: Registry;
  readonly tls: TlsFiles | null;
  /** Source address for outgoing connections. By default the OS chooses. */
  readonly localAddress?: string | undefined;
}

/** Thrown when a peer address cannot be bound. The message uses Go's wording. */
export class PeerListenError extends Error {
  override readonly name = "PeerListenError";
}

/** Returns a network that listens on all of `listenPeerUrls`. Throws PeerListenError. */
export async function listenToPeers(
  { listenPeerUrls, initialAdvertisePeerUrls, raftReadTimeout, electionTimeout, socketReusePort = false }: PeerOptions,
  { logger, registry, tls, localAddress }: PeerDependencies,
): Promise<HttpNetwork> {
  logger.info("configuring peer listeners", { "listen-peer-urls": listenPeerUrls.map(({ text }) => text) });
  const network = new HttpNetwork({
    peerUrls: initialAdvertisePeerUrls.map(({ text }) => text),
    // etcd's PeerDialTimeout and ReqTimeout.
    timeoutMs: 1000 + electionTimeout,
    workTimeoutMs: 5000 + 2 * electionTimeout,
    idleTimeoutMs: raftReadTimeout,
    // A relay is then found before the follower starts an election.
    silenceMs: electionTimeout / 2,
    logger,
    registry,
    tls,
    localAddress,
    reusePort: socketReusePort,
  });
  for (const url of listenPeerUrls) {
    const address = addressOf(url);
    try {
      // Remove any file at the socket's path, usually a stale socket left by a killed server.
      if ("path" in address) rmSync(address.path, { force: true });
      const port = await network.listen(address, url.scheme === "https");
      logger.info("serving peer traffic", {
        address: "path" in address ? address.path : joinHostPort({ ...address, port }),
      });
    } catch (error) {
      await network.close();
      const { code = "", message } = error as NodeJS.ErrnoException;
      const target = "path" in address ? `unix ${address.path}` : `tcp ${joinHostPort(address)}`;
      throw new PeerListenError(`listen ${target}: bind: ${systemReason(code, message)}`);
    }
  }
  return network;
}

function addressOf({ scheme, hostname, port }: EtcdUrl): PeerAddress {
  return scheme === "unix" ? { path: hostname } : { host: hostname, port };
}
