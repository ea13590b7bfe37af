/**
 * Decides which HTTP requests to accept. The Host check prevents DNS rebinding, the Origin check rejects calls from
 * other pages, and the token rejects other users of the machine. The token is not a cookie, because browsers send
 * cookies to every port of a host.
 */
import { timingSafeEqual, type X509Certificate } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { isIP, isIPv4 } from "node:net";
import { RequestError } from "./api/failure.js";

interface GuardOptions {
  readonly token: string;
  /** The host of the printed link. */
  readonly host: string;
  readonly port: number;
  readonly certificate: X509Certificate | undefined;
  readonly allowedHosts: readonly string[];
}

export function isLoopback(host: string): boolean {
  return host === "localhost" || host === "::1" || (isIPv4(host) && host.startsWith("127."));
}

export class Guard {
  readonly #options: GuardOptions;

  constructor(options: GuardOptions) {
    this.#options = options;
  }

  /** Throws unless the request is addressed to this console. */
  checkHost({ headers }: IncomingMessage): void {
    if (!this.#isOwnHost(headers.host?.toLowerCase() ?? ""))
      throw new RequestError("denied", "The Host header does not name this console; see --allowed-hosts.");
    if (headers.upgrade !== undefined) throw new RequestError("denied", "The console accepts no WebSockets.");
  }

  /** Throws unless the request comes from the console's own page, with the token. */
  checkCall({ headers }: IncomingMessage): void {
    const { certificate, token } = this.#options;
    if (headers.origin !== `${certificate ? "https" : "http"}://${headers.host}`)
      throw new RequestError("denied", "The request does not come from the console's page.");
    const [given, expected] = [Buffer.from(headers.authorization ?? ""), Buffer.from(`Bearer ${token}`)];
    if (given.length !== expected.length || !timingSafeEqual(given, expected))
      throw new RequestError("token", "The token is missing or belongs to another run of the console.");
  }

  #isOwnHost(header: string): boolean {
    const { host, port, certificate, allowedHosts } = this.#options;
    if (allowedHosts.some((allowed) => allowed.toLowerCase() === header)) return true;
    const [, name, given = certificate ? "443" : "80"] = /^([\w.-]+|\[[\da-f:]+\])(?::(\d+))?$/.exec(header) ?? [];
    if (name === undefined || Number(given) !== port) return false;
    const bare = name.replace(/^\[|\]$/g, "");
    if (name === host || isLoopback(bare)) return true;
    return (isIP(bare) === 0 ? certificate?.checkHost(bare) : certificate?.checkIP(bare)) !== undefined;
  }
}
