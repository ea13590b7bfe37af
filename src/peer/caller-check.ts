/**
 * Decides whether a peer request comes from a member of this cluster, by asking that member to confirm the request's
 * nonce (see caller-proof.ts).
 */
import type { IncomingMessage } from "node:http";
import type { Logger } from "../platform/base/index.js";
import type { Member } from "../state/membership/index.js";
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
/**
 * How long a member that lost its data may retry replacing itself, after an attempt that removed its old ID from the
 * cluster but failed to add the new one.
 */
const replacementMsMax = 10 * 60_000;

const urlsKey = (peerUrls: readonly string[]): string => peerUrls.toSorted().join();

export class CallerCheck {
  readonly #confirmAt: ConfirmAt;
  readonly #logger: Logger;
  /**
   * Retry deadlines of the members that are replacing themselves after losing their data, by the member's peer URLs.
   */
  readonly #replacements = new Map<string, number>();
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
  async mayReplace(local: PeerHandler, request: IncomingMessage, peerUrls: readonly string[]): Promise<boolean> {
    const key = urlsKey(peerUrls);
    for (const [urls, deadline] of this.#replacements)
      if (deadline < performance.now()) this.#replacements.delete(urls);
    const isMember = (await membersOf(local)).some((member) => urlsKey(member.peerURLs) === key);
    if (!(isMember || this.#replacements.has(key)) || !(await this.#confirm(peerUrls, request))) return false;
    if (isMember) this.#replacements.set(key, performance.now() + replacementMsMax);
    return true;
  }

  /**
   * Records that the member with these peer URLs has been replaced. From now on the URLs are accepted only if they are
   * in the member list.
   */
  replaced(peerUrls: readonly string[]): void {
    this.#replacements.delete(urlsKey(peerUrls));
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
