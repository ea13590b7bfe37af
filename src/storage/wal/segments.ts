/** Inspects the files of a WAL directory. */
import { readdirSync } from "node:fs";

/** Returns the number of segments, including the spare once it is zero-filled. */
export function countSegments(dir: string): number {
  return readdirSync(dir).filter((name) => name.endsWith(".seg")).length;
}
