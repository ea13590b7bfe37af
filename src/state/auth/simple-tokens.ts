/**
 * etcd's "simple" tokens: random strings distributed through the Raft log, so that every member knows them. They are
 * kept only in memory. Each member expires the tokens that it has not seen used within the TTL.
 */
import { randomInt } from "node:crypto";
import type { TokenOwner, Tokens } from "./tokens.js";

const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const prefixLength = 16;
const defaultTtlMs = 300_000;
/** Interval between sweeps for expired tokens. */
const sweepMs = 1000;

interface Entry extends TokenOwner {
  /** Time of last use, or −Infinity once the token is invalidated. */
  usedMs: number;
}

export class SimpleTokens implements Tokens {
  readonly #nowMs: () => number;
  readonly #ttlMs: number;
  readonly #tokens = new Map<string, Entry>();
  /** Time of the last sweep. Uses are stamped with it instead of reading the clock. */
  #sweptMs = 0;

  /** `ttlMs` is --auth-token-ttl. If it is 0 or less, etcd's default applies. */
  constructor(ttlMs: number, nowMs: () => number) {
    this.#ttlMs = ttlMs > 0 ? ttlMs : defaultTtlMs;
    this.#nowMs = nowMs;
  }

  find(token: string): TokenOwner | null {
    const entry = this.#tokens.get(token);
    return entry !== undefined && this.isValid(entry) ? entry : null;
  }

  isValid(owner: TokenOwner): boolean {
    // The cast is safe because every owner passed here came from `find`.
    const entry = owner as Entry;
    if (entry.usedMs === -Infinity) return false;
    entry.usedMs = this.#sweptMs;
    return true;
  }

  /** A token ends with a dot and the applied index from before its login entry. */
  indexOf(token: string): number | null {
    const match = /^[^.]*\.([0-9]{1,20})$/.exec(token);
    return match && Number(match[1]);
  }

  newPrefix(): string {
    return Array.from({ length: prefixLength }, () => letters[randomInt(letters.length)]).join("");
  }

  loggedIn(user: string, simple: string): void {
    this.#tokens.set(simple, { user, revision: 0, usedMs: this.#nowMs() });
  }

  tokenFor(_user: string, simple: string): string {
    return simple;
  }

  invalidateUser(user: string): void {
    for (const [token, entry] of this.#tokens) if (entry.user === user) this.#invalidate(token, entry);
  }

  clear(): void {
    for (const [token, entry] of this.#tokens) this.#invalidate(token, entry);
  }

  tick(): void {
    const now = this.#nowMs();
    if (now - this.#sweptMs < sweepMs) return;
    this.#sweptMs = now;
    for (const [token, entry] of this.#tokens) if (now - entry.usedMs > this.#ttlMs) this.#invalidate(token, entry);
  }

  #invalidate(token: string, entry: Entry): void {
    this.#tokens.delete(token);
    entry.usedMs = -Infinity;
  }
}
