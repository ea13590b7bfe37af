/**
 * Decides whether a peer request comes from a member of this cluster, by asking that member to confirm the request's
 * nonce (see caller-proof.ts).
 */
import type { IncomingMessage } from "node:http";
import type { Logger } from "../platform/base/index.js";
import { urlsOf, type Member } from "../state/membership/index.js";
import { claimOf, nonceOf } from "./caller-proof.js";
import type { PeerHandler } from "./network.js";
import { idOf, pathOf } from "./peer-client.js";

/**
 * Returns whether the process at one of these peer URLs confirms that it sent the request whose path and nonce are in
 * `claim`.
 */
type ConfirmAt = (peerUrls: readonly string[], claim: string) => Promise<boolean>;

/**
 * Maximum number of concurrent requests that ask a member to confirm a nonce. Any caller can trigger one, so they must
 * be limited.
 */
const confirmationsMax = 16;

export class CallerCheck {
  readonly #confirmAt: ConfirmAt;
  readonly #logger: Logger;
  #confirmations = 0;

  constructor(confirmAt: ConfirmAt, logger: Logger) {
    this.#confirmAt = confirmAt;
    this.#logger = logger;
  }

  /** Returns whether the request comes from the member that its X-Server-From header names. */
  async isMember(local: PeerHandler, request: IncomingMessage): Promise<boolean> {
    const id = idOf(request.headers["x-server-from"]);
    const claimed = (await membersOf(local)).find((member) => member.id === id);
    return claimed !== undefined && this.#confirm(claimed.peerURLs, request);
  }

  /**
   * Returns whether the request comes from the member with these peer URLs, which has lost its ID with its data. URLs
   * that no member has are rejected: their owner could otherwise add itself to the cluster.
   */
  async mayReplace(local: PeerHandler, request: IncomingMessage, peerURLs: readonly string[]): Promise<boolean> {
    const isMember = (await membersOf(local)).some((member) => urlsOf(member) === urlsOf({ peerURLs }));
    return isMember && this.#confirm(peerURLs, request);
  }

  logRejection(request: IncomingMessage): void {
    const fields = { path: pathOf(request), "remote-addr": request.socket.remoteAddress };
    this.#logger.warn("rejected a peer request that no member confirmed as its own", fields);
  }

  async #confirm(peerUrls: readonly string[], request: IncomingMessage): Promise<boolean> {
    const nonce = nonceOf(request);
    if (nonce === null || this.#confirmations >= confirmationsMax) return false;
    this.#confirmations++;
    try {
      return await this.#confirmAt(peerUrls, claimOf(pathOf(request), nonce));
    } finally {
      this.#confirmations--;
    }
  }
}

function membersOf(local: PeerHandler): Promise<readonly Member[]> {
  return new Promise((resolve) =>
    local.handleRequest({ topic: "members" }, (response) =>
      resolve(response !== null && "value" in response ? response.value.members : []),
    ),
  );
}
