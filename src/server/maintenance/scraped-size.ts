/**
 * Reads the database size and quota of a member that does not report them on its peer port, such as an etcd member.
 * They come from /metrics at its client URLs, which unlike the Status RPC needs no user.
 */
import { readFile } from "node:fs/promises";
import { fetchMetrics, type Metrics, type TlsOptions } from "../../client/index.js";
import type { StorageSize } from "../../peer/index.js";
import type { Config } from "../../platform/config/index.js";
import type { Member } from "../../state/membership/index.js";

/** Returns null if no URL provides both values. */
export async function scrapeStorageSize({ clientURLs }: Member, config: Config): Promise<StorageSize | null> {
  for (const url of clientURLs) {
    // An unreachable URL is not an error: the caller reports the size as unknown.
    const metrics = await scrape(url, config).catch(() => undefined);
    const totalBytes = metrics?.get("etcd_mvcc_db_total_size_in_bytes") ?? 0;
    const quotaBytes = metrics?.get("etcd_server_quota_backend_bytes") ?? 0;
    if (totalBytes > 0 && Number.isFinite(quotaBytes) && quotaBytes !== 0) return { totalBytes, quotaBytes };
  }
  return null;
}

async function scrape(url: string, config: Config): Promise<Metrics> {
  return fetchMetrics(url, url.startsWith("https:") ? await tlsOf(config) : undefined);
}

/** Trusts the CA of the client port, and presents the certificate with which this member connects to its peers. */
async function tlsOf(config: Config): Promise<TlsOptions> {
  const read = async (path: string): Promise<Buffer | undefined> => (path === "" ? undefined : readFile(path));
  return {
    ca: await read(config.trustedCaFile),
    cert: await read(config.peerClientCertFile || config.peerCertFile),
    key: await read(config.peerClientKeyFile || config.peerKeyFile),
  };
}
