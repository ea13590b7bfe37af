/**
 * Requests to another member's peer port: one of its URLs after the other, with the headers by which members know each
 * other. Nothing here waits: answers and errors come as events.
 */
import {
  request,
  type Agent,
  type ClientRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type OutgoingHttpHeaders,
} from "node:http";
import type { Socket } from "node:net";
import { memberIdText, serverVersionText } from "../state/membership/index.js";
import { isSecureUrl, peerAddressOf, requestAddress } from "./peer-address.js";
import type { PeerDialer } from "./peer-dialer.js";

/** The oldest cluster that this server can be a member of. */
export const minClusterVersion = "3.0.0";
/** Said in place of that while there are tenants' settings: members of etcd refuse whoever needs so new a cluster. */
export const minClusterVersionOfTenants = "99.0.0";

/**
 * Members of this server say with all that they ask and answer what no etcd knows: tenants' settings, and snapshots that
 * are LMDB's files. Each has a header of its own, since members of earlier versions look for this very value of the first.
 */
export const extensionHeaders = { "X-Etcd-Ts": "tenants", "X-Etcd-Ts-Snapshot": "lmdb" } as const;
export const advertisesTenants = (headers: IncomingHttpHeaders): boolean => headers["x-etcd-ts"] === "tenants";
export const advertisesLmdb = (headers: IncomingHttpHeaders): boolean => headers["x-etcd-ts-snapshot"] === "lmdb";

/** Who asks. */
export interface LocalMember {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** Its own, as it advertises them. */
  readonly peerUrls: readonly string[];
  /** See `PeerNetwork.requireTenants`. */
  requiresTenants: boolean;
}

/** What members say of themselves with each request. */
export function identityHeaders(local: LocalMember): OutgoingHttpHeaders {
  const { memberId, clusterId, peerUrls, requiresTenants } = local;
  return {
    "X-Server-From": memberIdText(memberId),
    "X-Server-Version": serverVersionText,
    "X-Min-Cluster-Version": requiresTenants ? minClusterVersionOfTenants : minClusterVersion,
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
  /** Silence after which the connection is given up; none when not given. */
  readonly idleTimeoutMs?: number;
}

/** A member's peer URLs, of which the one that answered last is used. */
export class PeerUrls {
  readonly #dialer: PeerDialer;
  #urls: readonly string[];
  #picked = 0;

  constructor(urls: readonly string[], dialer: PeerDialer) {
    this.#urls = urls;
    this.#dialer = dialer;
  }

  set(urls: readonly string[]): void {
    if (urls.join() === this.#urls.join()) return;
    this.#urls = urls;
    this.#picked = 0;
  }

  get picked(): string {
    return this.#urls[this.#picked] ?? "";
  }

  /** `url` did not answer as it should: the next one is tried next time. */
  unreachable(url: string): void {
    if (url === this.picked) this.#picked = (this.#picked + 1) % Math.max(1, this.#urls.length);
  }

  /** Begins a request; the caller ends it. Throws TypeError for a URL that is none. */
  request({ method, path, headers, agent, idleTimeoutMs }: PeerRequest): ClientRequest {
    const url = this.picked;
    const address = peerAddressOf(url);
    const httpRequest = request({
      ...requestAddress(address),
      method,
      path,
      ...(headers && { headers }),
      ...(agent && { agent }),
      createConnection: () => this.#dialer.connect(address, isSecureUrl(url)),
    });
    if (idleTimeoutMs !== undefined)
      httpRequest.setTimeout(idleTimeoutMs, () => httpRequest.destroy(new Error("i/o timeout")));
    httpRequest.on("error", () => this.unreachable(url));
    return httpRequest;
  }

  /**
   * Sends a GET and gives what comes back to `take`, always in the same memory: to be read at once. Throws TypeError for
   * a URL that is none.
   */
  stream(
    { path, headers = {}, idleTimeoutMs = 0 }: Omit<PeerRequest, "method">,
    onData: (bytes: Uint8Array) => void,
  ): Socket {
    const url = this.picked;
    const address = peerAddressOf(url);
    const socket = this.#dialer.stream(address, isSecureUrl(url), onData);
    socket.setTimeout(idleTimeoutMs, () => socket.destroy(new Error("i/o timeout")));
    socket.on("error", () => this.unreachable(url));
    const fields = { Host: new URL(url).host, ...headers };
    const lines = Object.entries(fields).map(([name, value]) => `${name}: ${String(value)}`);
    socket.write(`GET ${path} HTTP/1.1\r\n${lines.join("\r\n")}\r\n\r\n`);
    return socket;
  }
}

export const pathOf = (request: IncomingMessage): string => (request.url ?? "").split("?", 1)[0]!;

/** Parses a member ID in hex; returns null if the text is not one. */
export function idOf(text: string | string[] | undefined): bigint | null {
  return typeof text === "string" && /^[0-9a-f]{1,16}$/i.test(text) ? BigInt(`0x${text}`) : null;
}

/** An answer of at most `bytesMax`, as a whole; rejects when it is cut short or longer. */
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
