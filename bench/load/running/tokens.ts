/**
 * Keeps the load generator's auth token valid. A simple token lasts as long as it is in use, but a JWT expires at a
 * fixed time, and also when any user or role changes.
 */
import { setTimeout as delay } from "node:timers/promises";

export interface TokenIssuer {
  /** Returns a new token, or null if there is no password or authentication is disabled. */
  login(): Promise<string | null>;
  /** Returns whether the member rejects the token as expired or outdated. */
  rejects(token: string): Promise<boolean>;
}

const checkIntervalMs = 250;

/**
 * Returns when to replace a token that was issued at `nowMs`, as Unix time: halfway to its expiry. Returns Infinity if
 * it is not a JWT, or if it seems to have expired already because the clocks differ.
 */
export function renewalTimeMs(token: string, nowMs: number): number {
  const claims = Buffer.from(token.split(".")[1] ?? "", "base64url").toString();
  const expiryMs = 1000 * Number(/"exp":\s*(\d+)/.exec(claims)?.[1]);
  return expiryMs > nowMs ? (nowMs + expiryMs) / 2 : Number.POSITIVE_INFINITY;
}

/** Yields `first`, and a new token whenever the previous one is about to expire or is rejected, until `signal` aborts. */
export async function* renewedTokens(first: string, issuer: TokenIssuer, signal: AbortSignal): AsyncGenerator<string> {
  let token = first;
  let renewalMs = renewalTimeMs(token, Date.now());
  yield token;
  while (await delay(checkIntervalMs, true, { signal }).catch(() => false)) {
    if (Date.now() < renewalMs && !(await issuer.rejects(token))) continue;
    // Retry after a failure, such as a leader election. If the token expires first, the load reports failed requests.
    const next = await issuer.login().catch(() => null);
    if (next === null) continue;
    token = next;
    renewalMs = renewalTimeMs(token, Date.now());
    yield token;
  }
}
