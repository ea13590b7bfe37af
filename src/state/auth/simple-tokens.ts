/**
 * Tokens of the simple kind: text that the log gives out, so that every member knows it, kept in memory alone. Each
 * member ends those that it has not seen used for a while.
 */
import { randomInt } from "node:crypto";
import type { TokenOwner, Tokens } from "./tokens.js";

const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const prefixLength = 16;
const defaultTtlMs = 300_000;
/** How often tokens are looked through. */
const sweepMs = 1000;

interface Entry extends TokenOwner {
  /** −Infinity: it has ended. */
  usedMs: number;
}

export class SimpleTokens implements Tokens {
  readonly #nowMs: () => number;
  readonly #ttlMs: number;
  readonly #tokens = new Map<string, Entry>();
  /** Since the last sweep: a use is noted with this time. */
  #sweptMs = 0;

  /** `ttlMs`: --auth-token-ttl; 0 or less: etcd's usual one. */
  constructor(ttlMs: number, nowMs: () => number) {
    this.#ttlMs = ttlMs > 0 ? ttlMs : defaultTtlMs;
    this.#nowMs = nowMs;
  }

  find(token: string): TokenOwner | null {
    const entry = this.#tokens.get(token);
    return entry !== undefined && this.isValid(entry) ? entry : null;
  }

  isValid(owner: TokenOwner): boolean {
    // Only this class makes them.
    const entry = owner as Entry;
    if (entry.usedMs === -Infinity) return false;
    entry.usedMs = this.#sweptMs;
    return true;
  }

  /** A token ends with a dot and the index that was applied before its entry. */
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
