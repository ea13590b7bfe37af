/**
 * The keys for which a call has recently succeeded on this member. No failed call can delete them any more, so a holder
 * that repeats its call needs no write, as on etcd. A key that has been forgotten only costs that write.
 */
import { createHash } from "node:crypto";

const holdersMax = 10_000;

/** A name can be as large as a request, so only its hash is kept. */
const idOf = (key: Uint8Array, createRevision: number): string =>
  `${createRevision} ${createHash("sha256").update(key).digest("base64")}`;

export class Holders {
  readonly #ids = new Set<string>();

  add(key: Uint8Array, createRevision: number): void {
    this.#ids.add(idOf(key, createRevision));
    if (this.#ids.size > holdersMax) this.#ids.delete(this.#ids.values().next().value!);
  }

  has(key: Uint8Array, createRevision: number): boolean {
    return this.#ids.has(idOf(key, createRevision));
  }
}
