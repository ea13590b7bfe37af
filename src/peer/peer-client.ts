/**
 * HTTP requests to a peer's port: selects one of its URLs, and builds the headers by which members identify themselves.
 * Nothing here waits; responses and errors arrive as events.
 */
import {
  request,
  type Agent,
  type ClientRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type OutgoingHttpHeaders,
} from "node:http";
import { isDeepStrictEqual } from "node:util";
import { authorityOf, parseEndpoint } from "../platform/base/index.js";
import type { PeerSocket } from "../platform/native/index.js";
import { memberIdText, serverVersionText } from "../state/membership/index.js";
import type { PeerGuard } from "./network.js";
import { isSecureUrl, peerAddressOf, requestAddress } from "./peer-address.js";
import type { PeerDialer } from "./peer-dialer.js";

/** The oldest cluster version that this server can join. */
export const minClusterVersion = "3.0.0";
/**
 * Value of the X-Min-Cluster-Version header while all peers must run etcd-ts. etcd members reject a peer that requires
 * such a new cluster version. etcd-ts accepts any minor version of it, because release 6b2ddb57 also sends 99.1.0.
 */
export const minClusterVersionOfEtcdTs = "99.0.0";

/**
 * Headers that etcd-ts adds to its requests and responses. The first distinguishes it from etcd, and is the only one
 * that a member reads. Release 6b2ddb57 compares the exact value of each, so all must be sent for as long as a cluster
 * can roll from it. Without them, it would take this member for etcd: it would reject it during a replacement, and
 * withhold LMDB snapshots, relaying and the reports of the divergence check.
 */
export const extensionHeaders = {
  "X-Etcd-Ts": "tenants",
  "X-Etcd-Ts-Snapshot": "lmdb",
  "X-Etcd-Ts-Relay": "1",
  "X-Etcd-Ts-Replace": "1",
  "X-Etcd-Ts-Conditions": "1",
  "X-Etcd-Ts-Report": "true",
} as const;
export const isFromEtcdTs = (headers: IncomingHttpHeaders): boolean => "x-etcd-ts" in headers;
/** The header that carries `ifReady` in a request for a promotion. */
export const ifReadyHeader = "x-etcd-ts-if-ready";
/** The header that carries `formerId` in a request to /members/replace. */
export const formerIdHeader = "x-etcd-ts-former-id";
/** The header that asks a peer to pass a lease request on to the member with this ID. */
export const relayToHeader = "x-etcd-ts-relay-to";

/** The identity of the local member, as sent with its requests. */
export interface LocalMember {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The member's advertised peer URLs. */
  readonly peerUrls: readonly string[];
  /** Whether etcd members are rejected. See `PeerNetwork.requireTenants` and `requireReplacement`. */
  requiresEtcdTs: boolean;
  readonly guard?: PeerGuard | undefined;
}

/** The header that carries `PeerGuard.claim`. */
export const historyHeader = "x-etcd-ts-history";

export function historyHeaders({ guard }: Pick<LocalMember, "guard">): Record<string, string> {
  return guard === undefined ? {} : { [historyHeader]: guard.claim() };
}

/** Returns the headers that identify the local member in each request. */
export function identityHeaders(local: LocalMember): OutgoingHttpHeaders {
  const { memberId, clusterId, peerUrls, requiresEtcdTs } = local;
  return {
    "X-Server-From": memberIdText(memberId),
    "X-Server-Version": serverVersionText,
    "X-Min-Cluster-Version": requiresEtcdTs ? minClusterVersionOfEtcdTs : minClusterVersion,
    "X-Etcd-Cluster-ID": memberIdText(clusterId),
    "X-PeerURLs": peerUrls.join(","),
    ...extensionHeaders,
  };
}

export interface PeerRequest {
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly headers?: OutgoingHttpHeaders;
  readonly agent?: Agent;
  /** Inactivity timeout of the connection. Default: none. */
  readonly idleTimeoutMs?: number;
}

/** A peer's URLs. Requests use the same URL until it fails, and then move to the next one. */
export class PeerUrls {
  readonly #dialer: PeerDialer;
  #urls: readonly string[];
  #failures = 0;

  constructor(urls: readonly string[], dialer: PeerDialer) {
    this.#urls = urls;
    this.#dialer = dialer;
  }

  /** Replaces the list. Unless it is unchanged, its first URL becomes the current one. */
  set(urls: readonly string[]): void {
    if (!isDeepStrictEqual(urls, this.#urls)) this.#failures = 0;
    this.#urls = urls;
  }

  get all(): readonly string[] {
    return this.#urls;
  }

  /** The URL that new connections dial, or "" if there is none. */
  get current(): string {
    return this.#urls[this.#failures % this.#urls.length] ?? "";
  }

  /** Moves on from `url`, unless another connection that failed on it has already done so. */
  reportFailure(url: string): void {
    if (url === this.current) this.#failures++;
  }

  /** Starts a request, which the caller must end. Throws TypeError if the URL is invalid. */
  request({ method, path, headers, agent, idleTimeoutMs }: PeerRequest): ClientRequest {
    const url = this.current;
    const address = peerAddressOf(url);
    const httpRequest = request({
      ...requestAddress(address),
      method,
      path,
      headers: { Host: authorityOf(parseEndpoint(url)), ...headers },
      ...(agent && { agent }),
      createConnection: () => this.#dialer.connect(address, isSecureUrl(url)),
    });
    if (idleTimeoutMs !== undefined)
      httpRequest.setTimeout(idleTimeoutMs, () => httpRequest.destroy(new Error("i/o timeout")));
    httpRequest.on("error", () => this.reportFailure(url));
    return httpRequest;
  }

  /** Connects `socket` and sends a GET on it. The socket closes with the error if that fails. */
  stream({ path, headers = {} }: Pick<PeerRequest, "path" | "headers">, socket: PeerSocket): void {
    const url = this.current;
    try {
      const fields = { Host: authorityOf(parseEndpoint(url)), ...headers };
      const head = httpHead(`GET ${path} HTTP/1.1`, fields);
      socket.write(head, head.length);
      this.#dialer.connectStream(peerAddressOf(url), isSecureUrl(url), socket);
    } catch (error) {
      socket.destroy(error as Error);
    }
  }
}

/** Encodes the first line and the headers of an HTTP request or response. */
export function httpHead(firstLine: string, headers: OutgoingHttpHeaders): Buffer {
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${String(value)}\r\n`);
  return Buffer.from(`${firstLine}\r\n${lines.join("")}\r\n`);
}

export const pathOf = (request: IncomingMessage): string => (request.url ?? "").split("?", 1)[0]!;

/** Parses a member ID in hex; returns null if the text is not one. */
export function idOf(text: string | string[] | undefined): bigint | null {
  return typeof text === "string" && /^[0-9a-f]{1,16}$/i.test(text) ? BigInt(`0x${text}`) : null;
}

/** Parses a JSON array of member IDs in hex; returns null if the value is not one. */
export function idsOf(json: unknown): bigint[] | null {
  const ids = Array.isArray(json) ? json.map((text) => idOf(String(text))) : null;
  return ids?.every((id) => id !== null) ? ids : null;
}

/** Reads the whole body of a request or response. Rejects if it is truncated or longer than `bytesMax`. */
export async function wholeBody(message: IncomingMessage, bytesMax: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of message as AsyncIterable<Buffer>) {
    length += chunk.length;
    if (length > bytesMax) throw new BodyTooLargeError("request body too large");
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

export class BodyTooLargeError extends Error {
  override readonly name = "BodyTooLargeError";
}
