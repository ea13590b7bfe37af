/** The SHA-256 at the end of a snapshot file. */
import { createHash } from "node:crypto";
import { CorruptFileError } from "./store-errors.js";

const digestBytes = 32;

/** Passes a snapshot's chunks through. Throws CorruptFileError after the last one if the digest does not match. */
export async function* digestChecked(
  name: string,
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void> {
  const hash = createHash("sha256");
  let tail: Uint8Array = new Uint8Array(0);
  for await (const chunk of chunks) {
    const bytes = Buffer.concat([tail, chunk]);
    const hashed = Math.max(0, bytes.length - digestBytes);
    hash.update(bytes.subarray(0, hashed));
    tail = bytes.subarray(hashed);
    yield chunk;
  }
  if (!hash.digest().equals(tail)) throw new CorruptFileError(`${name} is corrupt: its SHA-256 does not match`);
}

/** Reads a snapshot to its end. Throws CorruptFileError if it is corrupt. */
export async function checkSnapshot(name: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const _ of digestChecked(name, chunks));
}
