/**
 * Proves that a request on the peer port comes from the member that it names, with or without TLS.
 *
 * The caller sends a random, single-use nonce with the request. The receiver then contacts the member's registered peer
 * URL to confirm that it sent that nonce for that path. Only the process that listens there can confirm it, and that is
 * the process to which Raft would send the same data. etcd has no such exchange.
 */
import { randomBytes } from "node:crypto";
import type { IncomingMessage, OutgoingHttpHeaders } from "node:http";

export const confirmPath = "/members/confirm";
const nonceHeader = "x-etcd-ts-nonce";
const nonceBytes = 24;

/** Returns the nonce that a request carries, or null. */
export function nonceOf({ headers }: Pick<IncomingMessage, "headers">): string | null {
  const nonce = headers[nonceHeader];
  return typeof nonce === "string" && /^[0-9a-f]{48}$/.test(nonce) ? nonce : null;
}

/** Returns the body of the request to `confirmPath`. */
export const claimOf = (path: string, nonce: string): string => `${path} ${nonce}`;

/** The nonces of this member's requests that are in flight. */
export class OwnRequests {
  readonly #claims = new Set<string>();

  /** Calls `send` with the header to add to a request for `path`. The nonce is valid until `send` settles. */
  async withProof<T>(path: string, send: (headers: OutgoingHttpHeaders) => Promise<T>): Promise<T> {
    const nonce = randomBytes(nonceBytes).toString("hex");
    const claim = claimOf(path, nonce);
    this.#claims.add(claim);
    try {
      return await send({ [nonceHeader]: nonce });
    } finally {
      this.#claims.delete(claim);
    }
  }

  /**
   * Returns whether `claim` (a path and a nonce) matches a request that this member has in flight. Each request is
   * confirmed only once.
   */
  confirm(claim: string): boolean {
    return this.#claims.delete(claim);
  }
}
