/** Finds out what became of a write to one key or of a compaction, after its response was lost. */
import { CompactedError } from "../../../client/library/index.js";
import type { Outcome, ResponseOf } from "../protocol.js";
import type { Context } from "./connection.js";
import type { Fields } from "./fields.js";
import { valueOfPut } from "./writes.js";

const versionsMax = 20;

/** The write was conditional, so it can only be the version that directly follows the expected one. */
export async function outcome({ values, read }: Context, fields: Fields): Promise<Outcome> {
  const [key, expected] = [fields.nonEmpty("key"), fields.integer("expected", 0)];
  // A member's local copy may lack the write.
  const entryAt = (revision?: number) => values.get(key, { signal: read.signal, revision });
  let entry = await entryAt();
  const revision = entry?.modRevision ?? 0;
  if (revision === expected) return { state: "unchanged", revision };
  if (!fields.has("content") && !fields.has("revision")) {
    if (entry === undefined) return { state: "applied", revision };
    return { state: entry.createRevision > expected ? "unknown" : "superseded", revision };
  }
  try {
    const value = fields.has("content") ? valueOfPut(fields) : (await entryAt(fields.integer("revision", 1)))?.value;
    for (let i = 0; entry !== undefined && value !== undefined && i < versionsMax; i++) {
      const previous = entry.version === 1 ? undefined : await entryAt(entry.modRevision - 1);
      if ((previous?.modRevision ?? 0) === expected) {
        const isOurs = Buffer.compare(entry.value, value) === 0;
        return isOurs ? { state: "applied", revision: entry.modRevision } : { state: "superseded", revision };
      }
      entry = previous;
    }
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error;
  }
  return { state: "unknown", revision };
}

/** A compaction has been applied if the revision before it can no longer be read. */
export async function compactOutcome({ values, read }: Context, fields: Fields): Promise<ResponseOf<"compactOutcome">> {
  const revision = fields.integer("revision", 1) - 1;
  // There is no history before the first revision.
  if (revision === 0) return { isApplied: true };
  try {
    await values.keys({ signal: read.signal, end: "\x01", limit: 1, revision }).toArray();
    return { isApplied: false };
  } catch (error) {
    if (error instanceof CompactedError) return { isApplied: true };
    throw error;
  }
}
