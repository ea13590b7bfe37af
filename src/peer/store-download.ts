/** Downloads a peer's database file with GET /members/snapshot, an etcd-ts extension. */
import type { ClientRequest, IncomingMessage } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import type { SnapshotBytes } from "./network.js";
import { PeerUrls } from "./peer-client.js";
import { PeerAgent } from "./peer-dialer.js";
import { sendOnce, type PeerRpcOptions } from "./peer-rpc-client.js";
import { transferIdleTimeoutMs, TransferTimeouts } from "./transfer-timeouts.js";

const path = "/members/snapshot";
/** Shorter than the time after which a peer closes an idle connection. */
const probeIntervalMs = 1000;

interface DownloadOptions extends PeerRpcOptions {
  /** The value of --raft-read-timeout. */
  readonly idleTimeoutMs: number;
}

/** Resolves with null if the peer does not provide the file. */
export async function fetchStore(peerUrls: readonly string[], options: DownloadOptions): Promise<SnapshotBytes | null> {
  const { headers, dialer, ownRequests } = options;
  for (const url of peerUrls) {
    const store = await ownRequests.withProof(path, (proof) =>
      download(new PeerUrls([url], dialer), { ...options, headers: { ...headers, ...proof } }),
    );
    if (store !== null) return store;
  }
  return null;
}

async function download(urls: PeerUrls, options: DownloadOptions): Promise<SnapshotBytes | null> {
  const request = urls.request({ method: "GET", path, headers: options.headers, idleTimeoutMs: transferIdleTimeoutMs });
  const timeouts = new TransferTimeouts(options.idleTimeoutMs);
  timeouts.progressed(request);
  void probeDuring(request, urls, timeouts, options);
  const response = await new Promise<IncomingMessage | null>((resolve) => {
    request.once("response", resolve);
    request.once("error", () => resolve(null));
    request.end();
  });
  if (response?.statusCode === 200) return withProgress(response, () => timeouts.progressed(request));
  request.destroy();
  return null;
}

async function* withProgress(chunks: SnapshotBytes, progressed: () => void): SnapshotBytes {
  for await (const chunk of chunks) {
    progressed();
    yield chunk;
  }
}

/** All probes share one connection, so that one fails after a reset, however soon the host is back. */
async function probeDuring(
  request: ClientRequest,
  urls: PeerUrls,
  timeouts: TransferTimeouts,
  { timeoutMs, workTimeoutMs }: DownloadOptions,
): Promise<void> {
  const agent = new PeerAgent({ keepAlive: true });
  request.once("close", () => agent.destroy());
  const limits = { dialMs: timeoutMs, responseMs: workTimeoutMs };
  while (!request.destroyed) {
    const response = await sendOnce(urls, { method: "GET", path: "/version", agent }, limits).catch(() => null);
    if (response?.status !== 200) timeouts.peerMayHaveReset();
    await sleep(probeIntervalMs, undefined, { ref: false });
  }
}
