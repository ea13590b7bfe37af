/** Finds out which certificate a port presents, and whether it serves a client that has no credentials. */
import { X509Certificate } from "node:crypto";
import { isIPv4 } from "node:net";
import { connect, type ConnectionOptions, type TLSSocket } from "node:tls";
import {
  authorityOf,
  canonicalHost,
  connectTcp,
  isIpAddress,
  parseEndpoint,
  tryParse,
} from "../../platform/base/index.js";
import { EtcdClient, type TlsOptions } from "../../client/index.js";
import { ErrPermissionDenied, ErrUserEmpty } from "../../proto/errors/index.js";
import { kvRpc } from "../../proto/index.js";
import { describeChain } from "./certificates.js";
import { observe } from "./member-probe.js";
import type { Certificate, Observed, PortState } from "./state.js";

/** The outcome of one connection. */
interface Handshake {
  readonly chain: readonly Certificate[] | null;
  /** Whether the server responded with 404, as a client port does. */
  readonly isNotFound: boolean;
  /** Whether the server responded to a request, or ended the connection instead. */
  readonly isAccepted: Observed<boolean>;
}

export async function probePort(
  url: string,
  kind: PortState["kind"],
  tls: TlsOptions | undefined,
  timeoutMs: number,
): Promise<PortState> {
  const isTls = url.startsWith("https:");
  const target = /^https?:/.test(url) ? tryParse(parseEndpoint, url) : undefined;
  if (target === undefined) {
    const isOpen = { error: `${url} is not a TCP address` };
    return { url, kind, isTls, isLocal: url.startsWith("unix"), isOpen, peerError: null, certificates: null };
  }
  const host = canonicalHost(target.host);
  const isLocal = host === "localhost" || host === "::1" || (isIPv4(host) && host.startsWith("127."));
  const anonymous = isTls || kind === "peer" ? await handshake(url, {}, timeoutMs) : null;
  const peerError =
    kind === "client" ? null : anonymous!.isNotFound ? "it is not a peer port" : (anonymous!.isAccepted.error ?? null);
  let isOpen = peerError === null ? (anonymous?.isAccepted ?? { value: true }) : { error: peerError };
  if (isLocal) isOpen = { error: "not tested on a loopback address" };
  else if (kind === "client" && isOpen.value === true) isOpen = await servesAnonymousReads(url, timeoutMs);
  let chain = anonymous?.chain ?? null;
  // With TLS 1.2, a server that requires a certificate ends the handshake before its own is available.
  if (chain === null && anonymous?.isAccepted.value === false && tls?.cert !== undefined && tls.key !== undefined)
    ({ chain } = await handshake(url, { cert: Buffer.from(tls.cert), key: Buffer.from(tls.key) }, timeoutMs));
  const missing = { error: anonymous?.isAccepted.error ?? "the TLS handshake failed" };
  return {
    url,
    kind,
    isTls,
    isLocal,
    isOpen,
    peerError,
    certificates: !isTls ? null : chain === null ? missing : { value: chain },
  };
}

function chainOf(socket: TLSSocket): X509Certificate[] {
  const chain = new Set([socket.getPeerCertificate(true)]);
  for (const { issuerCertificate } of chain) if (issuerCertificate) chain.add(issuerCertificate);
  return [...chain].flatMap(({ raw }) => (raw ? new X509Certificate(raw) : []));
}

/** Connects and sends a peer's probe. The server is not verified, because an expired certificate must be readable. */
function handshake(
  url: string,
  identity: Pick<ConnectionOptions, "cert" | "key">,
  timeoutMs: number,
): Promise<Handshake> {
  const target = parseEndpoint(url);
  const { host, port, isSecure: isTls } = target;
  const name = isIpAddress(host) ? {} : { servername: host };
  return new Promise((resolve) => {
    const plain = connectTcp({ host, port });
    const socket = !isTls
      ? plain
      : connect({ socket: plain, ...name, ...identity, rejectUnauthorized: false, ALPNProtocols: ["http/1.1"] });
    let chain: Certificate[] | null = null;
    const finish = (isAccepted: Observed<boolean>, isNotFound = false): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve({ chain, isAccepted, isNotFound });
    };
    const timer = setTimeout(() => finish({ error: "timed out" }), Math.min(timeoutMs, 2 ** 31 - 1));
    socket.once(isTls ? "secureConnect" : "connect", () => {
      if (isTls) chain = describeChain(url, chainOf(socket as TLSSocket));
      socket.write(`GET /raft/probing HTTP/1.1\r\nHost: ${authorityOf(target)}\r\nConnection: close\r\n\r\n`);
    });
    socket.once("data", (data: Buffer) => finish({ value: true }, /^HTTP\S+ 404/.test(data.toString("latin1"))));
    const ended = ({ code = "", message }: { code?: string | undefined; message: string }): void => {
      const isRejected =
        chain !== null || /ALERT_(?:HANDSHAKE_FAILURE|BAD_CERTIFICATE|CERTIFICATE_REQUIRED)/.test(code);
      finish(isRejected ? { value: false } : { error: message.trim() });
    };
    socket.on("error", ended);
    socket.once("close", () => ended({ message: "the connection was closed" }));
  });
}

/** Counts all keys below "\x01" without credentials. The range is nearly empty, but only a broad permission covers it. */
async function servesAnonymousReads(url: string, timeoutMs: number): Promise<Observed<boolean>> {
  const client = new EtcdClient({ endpoints: [url], tls: url.startsWith("https:") ? { skipVerify: true } : undefined });
  const request = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(1), countOnly: true, serializable: true };
  const read = client
    .invoke(kvRpc.Range, request, { deadline: performance.now() + timeoutMs, isRepeatable: false })
    .then(
      () => true,
      (error: unknown) => {
        if ([ErrUserEmpty, ErrPermissionDenied].some((kind) => error instanceof kind)) return false;
        throw error;
      },
    );
  return observe(read).finally(() => client.close());
}
