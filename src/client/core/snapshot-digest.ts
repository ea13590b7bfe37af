/** Verifies the stream of Maintenance.Snapshot, whose last 32 bytes are the SHA-256 digest of everything before them. */
import type { Hash } from "node:crypto";

export const snapshotDigestBytes = 32;

export class SnapshotDigest {
  readonly #hash: Hash;
  /** The last bytes received. They are held back, because the digest may span messages. */
  #tail = Buffer.alloc(0);

  /** The caller loads node:crypto, so that commands and programs that take no snapshot start without it. */
  constructor(createHash: (algorithm: string) => Hash) {
    this.#hash = createHash("sha256");
  }

  /** Consumes the next part of the stream. Returns the bytes that are now known to belong to the database. */
  update(blob: Uint8Array): Uint8Array {
    const pending = Buffer.concat([this.#tail, blob]);
    const content = pending.subarray(0, Math.max(0, pending.length - snapshotDigestBytes));
    this.#hash.update(content);
    this.#tail = pending.subarray(content.length);
    return content;
  }

  /** Returns whether the stream matches its digest. Call once, at its end. */
  matches(): boolean {
    return this.#tail.equals(this.#hash.digest());
  }
}
