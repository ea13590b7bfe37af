/** Reads records that the key index refers to. */
import type { Backend, RecordView } from "./backend.js";
import { corruptionError } from "./checks.js";

/**
 * Points `into` at a record that the index refers to. If it is missing, the file is corrupt and the member must stop.
 */
export function readIndexed(backend: Pick<Backend, "readRecord">, main: number, sub: number, into: RecordView): void {
  if (!backend.readRecord(main, sub, false, into)) {
    throw corruptionError(`revision ${main}.${sub} is in the index but not in the backend`);
  }
}
