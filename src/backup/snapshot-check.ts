/**
 * Verifies a stored snapshot while it is read: its trailing SHA-256, and that it holds the state that its name
 * specifies.
 */
import { createHash } from "node:crypto";
import { BoltError, BoltFile } from "../storage/bolt/index.js";
import { ancestryPageBytes, decodeAncestry, unknownAncestry, type Ancestry } from "./ancestry.js";
import type { StoredSnapshot } from "./catalog.js";
import { FileEnds, NotRetainedError } from "./file-ends.js";
import { checkBelongsTo, decodedFile } from "./forks.js";
import type { Head } from "./head.js";
import { Lineage } from "./lineage.js";
import { positionOf, revisionOf } from "./snapshot-content.js";
import { CorruptFileError } from "./store-errors.js";

const digestBytes = 32;

/**
 * The parts of a backup history's head file that a snapshot is checked against: the Raft terms and the recorded SHA-256
 * digests.
 */
interface HistoryMetadata {
  readonly head: Pick<Head, "segments" | "digests"> | null;
}

/**
 * Passes a snapshot's chunks through. Throws CorruptFileError after the last one if the file is corrupt or is not the
 * expected snapshot. Otherwise it calls `onChecked`.
 */
export async function* checkedChunks(
  { head }: HistoryMetadata,
  snapshot: StoredSnapshot,
  chunks: AsyncIterable<Uint8Array>,
  onChecked: (ancestry: Ancestry) => void,
): AsyncGenerator<Uint8Array, void> {
  const corrupt = (problem: string): Error => new CorruptFileError(`${snapshot.name} is corrupt: ${problem}`);
  const hash = createHash("sha256");
  const ends = new FileEnds();
  let tail: Uint8Array = new Uint8Array(0);
  for await (const chunk of chunks) {
    const bytes = Buffer.concat([tail, chunk]);
    const content = bytes.subarray(0, Math.max(0, bytes.length - digestBytes));
    hash.update(content);
    ends.add(content);
    tail = bytes.subarray(content.length);
    yield chunk;
  }
  const digest = hash.digest();
  if (!digest.equals(tail)) throw corrupt("its SHA-256 does not match");
  const problem = contentMismatch(ends, snapshot, new Lineage(head?.segments).termAt(snapshot.index));
  if (problem !== null) throw corrupt(problem);
  const recorded = head?.digests?.find(({ index, timeMs }) => index === snapshot.index && timeMs === snapshot.timeMs);
  if (recorded !== undefined && recorded.sha256 !== digest.toString("hex"))
    throw corrupt("it is not the file that the leader stored");
  const ancestry = ancestryOf(ends);
  checkBelongsTo(head, decodedFile(snapshot, ancestry));
  onChecked(ancestry);
}

function ancestryOf(ends: FileEnds): Ancestry {
  const { highWater, pageBytes } = new BoltFile(ends).meta;
  const at = ends.size - ancestryPageBytes;
  if (at < highWater * pageBytes) return unknownAncestry;
  const page = new Uint8Array(ancestryPageBytes);
  ends.read(at, page);
  return decodeAncestry(page);
}

/** Reads a snapshot to its end, and returns its ancestry. Throws CorruptFileError. */
export async function checkSnapshot(
  history: HistoryMetadata,
  snapshot: StoredSnapshot,
  chunks: AsyncIterable<Uint8Array>,
): Promise<Ancestry> {
  let ancestry = unknownAncestry;
  for await (const _ of checkedChunks(history, snapshot, chunks, (found) => (ancestry = found)));
  return ancestry;
}

/** Returns how the database differs from the expected one, or null. `term` is null if it is unknown. */
function contentMismatch(ends: FileEnds, { index, revision }: StoredSnapshot, term: number | null): string | null {
  try {
    const file = new BoltFile(ends);
    const found = positionOf(file);
    if (found.index !== index) return `it holds the state at entry ${found.index}, not ${index}`;
    if (term !== null && found.term !== term) return `it holds a state of term ${found.term}, not ${term}`;
    const foundRevision = retainedRevision(file) ?? revision;
    return foundRevision === revision ? null : `it holds revision ${foundRevision}, not ${revision}`;
  } catch (error) {
    if (error instanceof NotRetainedError) return "it was not written by a backup";
    if (error instanceof BoltError) return error.message;
    throw error;
  }
}

/**
 * Returns the database's revision, or null if the last key is not in the first or last bytes of the file, which are all
 * that is kept in memory. That happens only if several hundred thousand leases follow the last key.
 */
function retainedRevision(file: BoltFile): number | null {
  try {
    return revisionOf(file);
  } catch (error) {
    if (error instanceof NotRetainedError) return null;
    throw error;
  }
}
